/** Membership changes on whole monitors, driven by `reconfig` requests. */
import { afterEach, describe, expect, test } from "vitest";
import { decodeUtf8 } from "../../../cluster/base/bytes.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import type { ServerEdits } from "../../../monitor/config/ensemble-config.ts";
import { type FixtureOptions, MonitorFixture } from "../monitor/fixture.ts";
import { SUPER_USER, serverLineOf } from "../monitor/member.ts";

let fixture: MonitorFixture;
let admin: ZooKeeperClient;

afterEach(() => {
  expect([...fixture.violations, ...fixture.exits]).toEqual([]);
});

async function start(size: number, options: FixtureOptions): Promise<void> {
  fixture = await MonitorFixture.start(size, { isReconfigEnabled: true, ...options });
  ({ client: admin } = await fixture.client("client.0", fixture.nodes));
  await fixture.waitFor(admin.addAuth("digest", SUPER_USER));
  await fixture.run(1_000);
}

/** Returns the error code of the request. */
function reconfigure(
  edits: ServerEdits & { curConfigId?: number },
  client = admin,
): Promise<string> {
  const none = { joiningServers: undefined, leavingServers: undefined, newMembers: undefined };
  const result = client.reconfigure({ ...none, curConfigId: -1, ...edits }).then(
    () => "OK",
    (error: unknown) => (isZooKeeperError(error) ? error.code : String(error)),
  );
  return fixture.waitFor(result);
}

function joining(...nodes: number[]): ServerEdits {
  return { joiningServers: nodes.map((node) => serverLineOf(node)).join() };
}

const votersAt = (node: number) => fixture.member(node).state.replica.consensus.membership.voters;
const isServing = (node: number) => fixture.member(node).state.isServing;

describe("M10: membership changes", () => {
  test("grows from 1 to 3 to 5 and shrinks to 3 with write pauses under a second", async () => {
    await start(1, { spares: [2, 3, 4, 5] });
    const { client: writer } = await fixture.client("client.1", [1]);
    const changes = [joining(2, 3), joining(4, 5), { leavingServers: "2,3" }];
    for (const [index, change] of changes.entries()) {
      expect(await reconfigure(change)).toBe("OK");
      await fixture.waitFor(writer.create(`/after-${index}`), 999);
      await fixture.run(300);
    }
    expect([1, 4, 5].map(votersAt)).toEqual(Array(3).fill([1, 4, 5]));
    await fixture.until(() => !isServing(2) && !isServing(3) && isServing(4) && isServing(5));
  });

  test("publishes the change at its zxid, and keeps it under a leader with a stale zoo.cfg", async () => {
    await start(3, { spares: [4] });
    const request = {
      ...joining(4),
      leavingServers: undefined,
      newMembers: undefined,
      curConfigId: 0,
    };
    const { data, stat } = await fixture.waitFor(admin.reconfigure(request));
    const lines = [1, 2, 3, 4].map((node) => serverLineOf(node));
    expect(decodeUtf8(data)).toBe([...lines, `version=${stat.mzxid.toString(16)}`].join("\n"));
    for (const node of [1, 2, 3, 4]) fixture.process(node).crash("reset");
    for (const node of [1, 2, 3]) fixture.process(node).start();
    await fixture.run(3_000);
    expect(decodeUtf8(await fixture.waitFor(admin.getConfig()))).toBe(decodeUtf8(data));
    expect(votersAt(1)).toEqual([1, 2, 3, 4]);
  });

  test("refuses a change that would lose quorum, and replaces the dead member", async () => {
    await start(3, { spares: [4] });
    const [leader = 0, dead = 0, other = 0] = fixture.membersLeaderFirst();
    for (const node of [dead, 4]) fixture.process(node).crash("reset");
    fixture.process(4).disk.wipe();
    await fixture.run(1_000);
    expect(await reconfigure({ leavingServers: `${other}` })).toBe("NEWCONFIGNOQUORUM");
    const replacement = { ...joining(4), leavingServers: `${dead}` };
    expect(await reconfigure(replacement)).toBe("NEWCONFIGNOQUORUM");
    fixture.process(4).start();
    await fixture.run(1_000);
    expect(await reconfigure(replacement)).toBe("OK");
    await fixture.run(300);
    fixture.process(leader).crash("reset");
    const { client } = await fixture.client("client.1", [4]);
    await fixture.waitFor(client.create("/with-the-replacement"));
  });

  test("a voter that missed every change learns them from a snapshot of an unknown leader", async () => {
    await start(3, { spares: [4, 5], logSlotsKept: 1 });
    const [leader = 0, absent = 0] = fixture.membersLeaderFirst();
    admin.followEnsemble();
    fixture.process(absent).crash("reset");
    await fixture.run(1_000);
    const newMembers = [absent, 4, 5].map((node) => serverLineOf(node)).join();
    expect(await reconfigure({ newMembers })).toBe("OK");
    await fixture.run(300);
    for (const node of fixture.nodes) fixture.process(node).crash("reset");
    // The client was given only the addresses of the stopped monitors.
    await fixture.run(1_000);
    for (const path of ["/a", "/b", "/c"]) await fixture.waitFor(admin.create(path));
    await fixture.run(300);
    fixture.process(absent).start();
    await fixture.run(100);
    await fixture.until(() => isServing(absent));
    expect(votersAt(absent)).toEqual([absent, 4, 5]);
    expect(votersAt(absent)).not.toContain(leader);
  });

  test("returns ZooKeeper's error codes", async () => {
    await start(3, { spares: [4] });
    const { client: stranger } = await fixture.client("client.1", [1]);
    expect([
      await reconfigure(joining(4), stranger),
      await reconfigure({ ...joining(4), curConfigId: 7 }),
      await reconfigure({ leavingServers: "1,2,3" }),
      await reconfigure({ joiningServers: "server.4=mistyped:2888:3888;2181" }),
    ]).toEqual(["NOAUTH", "BADVERSION", "BADARGUMENTS", "NEWCONFIGNOQUORUM"]);
    expect(votersAt(1)).toEqual([1, 2, 3]);
  });

  test("refuses to give a voter an address at which it does not listen", async () => {
    await start(3, { spares: [4] });
    const joiningServers = serverLineOf(4).replace("server.4", "server.2");
    expect(await reconfigure({ joiningServers })).toBe("NEWCONFIGNOQUORUM");
  });

  test("an observer serves reads and writes, but does not count towards a quorum", async () => {
    await start(3, { observers: [4] });
    const { client } = await fixture.client("client.1", [4]);
    await fixture.waitFor(client.create("/through-the-observer"));
    const [leader = 0, ...followers] = fixture.membersLeaderFirst();
    for (const node of followers) fixture.process(node).crash("reset");
    await fixture.until(() => !isServing(leader) && !isServing(4), 2_000);
  });
});
