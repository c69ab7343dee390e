import { expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import {
  readEnsembleConfig,
  reconfiguredServers,
} from "../../../cluster/zookeeper/client/ensemble-config.ts";
import {
  editServers,
  formatEnsembleConfig,
  MAX_SERVERS,
  parseEnsembleConfig,
  type ServerEdits,
} from "../../../monitor/config/ensemble-config.ts";

const CURRENT = parseEnsembleConfig("server.1=a:1:2;a:3\nserver.2=b:1:2;3\nversion=0");

function edit(edits: ServerEdits): string {
  const result = editServers(CURRENT, edits);
  return "problem" in result ? result.problem : formatEnsembleConfig(result, 0x1f);
}

test.each<[ServerEdits, string[]]>([
  [
    { joiningServers: "server.3=[::1]:1:2:observer;3, 1=c:1:2;c:3", leavingServers: "2,9" },
    ["server.1=c:1:2:participant;c:3", "server.3=[::1]:1:2:observer;0.0.0.0:3"],
  ],
  [
    { newMembers: "server.5=e:1:2\nserver.4=d:1:2\nversion=7", leavingServers: "4" },
    ["server.4=d:1:2:participant", "server.5=e:1:2:participant"],
  ],
  [
    { joiningServers: "server.2=0.0.0.0:1:2:observer;0.0.0.0:3" },
    ["server.1=a:1:2:participant;a:3", "server.2=0.0.0.0:1:2:observer;0.0.0.0:3"],
  ],
])("applies %j", (edits, lines) => {
  expect(edit(edits)).toBe([...lines, "version=1f"].join("\n"));
});

test.each<[ServerEdits, string]>([
  [{ leavingServers: "two" }, 'invalid server id "two"'],
  [{ leavingServers: "1,2" }, "cannot remove the last participant"],
  [{ newMembers: "" }, "cannot remove the last participant"],
  [{ joiningServers: "c:1:2;3" }, "invalid server line"],
  [{ joiningServers: `server.3=${"c".repeat(2_000)}:1:2;3` }, "invalid server line"],
  [{ joiningServers: "server.3=c:1;3" }, "does not have two ports"],
  [{ joiningServers: "server.3=c:1:2" }, "has no client port"],
  [{ joiningServers: "server.3=a:1:5;4" }, "server.1 and server.3 both use a:1"],
  [{ joiningServers: "server.3=b:5:6;3" }, "server.2 and server.3 both use b:3"],
  [{ joiningServers: "server.3=0.0.0.0:1:2;3" }, 'invalid host "0.0.0.0"'],
  [{ joiningServers: "server.3=c d:1:2;3" }, 'invalid host "c d"'],
  [
    { newMembers: Array.from({ length: MAX_SERVERS + 1 }, (_, id) => `${id}=h${id}:1:2`).join() },
    "exceed the limit",
  ],
])("refuses change %#", (edits, problem) => {
  expect(edit(edits)).toContain(problem);
});

test("a client finds each server's address", () => {
  const config = edit({ joiningServers: "server.3=[::1]:1:2:observer;4" });
  expect(reconfiguredServers(readEnsembleConfig(utf8(config)))).toEqual([
    { id: 1, isObserver: false, address: "a:3" },
    { id: 2, isObserver: false, address: "b:3" },
    { id: 3, isObserver: true, address: "[::1]:4" },
  ]);
});

test.each([
  "server.1=a:1:2;a:3\nversion=0",
  "server.1=a:1:2;a:3\nserver.2=b:1:2\nversion=1",
  "server.1=a:1:2;a:99999\nversion=1",
  "server.1=;0.0.0.0:3\nversion=1",
  "\0=;\nversion=1",
])("a client keeps its own server list for %j", (config) => {
  expect(reconfiguredServers(readEnsembleConfig(utf8(config)))).toBeUndefined();
});
