import { expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { verifyMembers } from "../../../monitor/daemon/stored-members.ts";
import { IDENTITY_KEY, type Identity, readIdentity } from "../../../monitor/paxos/keys.ts";
import { DEFAULT_SETTINGS } from "../../../monitor/tree/settings.ts";

/** Version 1 record of mon.3, an acceptor. */
const V1 = readIdentity(Buffer.from("0102010000000000000300000002", "hex"));
const CONFIG = utf8("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nversion=0");
const MEMBER = { ...V1, members: [1, 2, 3] };

/** Returns the identity that was written, if any. */
async function verify(identity: Identity | undefined, members: number[], forceStandalone = false) {
  const store = new MemoryStore();
  const settings = { ...DEFAULT_SETTINGS, config: CONFIG };
  await verifyMembers(identity, settings, { store, members, forceStandalone });
  const written = await store.get(IDENTITY_KEY);
  return written && readIdentity(written);
}

test("a version 1 store takes its members from /zookeeper/config", async () => {
  await expect(verify(V1, [3])).rejects.toThrow("members 1, 2, 3, but zoo.cfg lists 3");
  expect(await verify(V1, [1, 2, 3])).toEqual(MEMBER);
});

test("--force-standalone records the monitor as the only member", async () => {
  expect(await verify(MEMBER, [3], true)).toEqual({ ...V1, members: [3] });
});

test.each<[string, Identity | undefined, number[]]>([
  ["several members", MEMBER, [2, 3]],
  ["an empty store", undefined, [3]],
  ["a store that has not caught up", { ...MEMBER, standing: "rejoining" }, [3]],
])("--force-standalone is refused with %s", async (_, identity, members) => {
  await expect(verify(identity, members, true)).rejects.toThrow("--force-standalone needs");
});
