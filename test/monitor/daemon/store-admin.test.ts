import { mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { setStoreAside } from "../../../monitor/daemon/store-admin.ts";
import { verifyMembers } from "../../../monitor/daemon/stored-members.ts";
import { IDENTITY_KEY, type Identity, readIdentity } from "../../../monitor/paxos/keys.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const MEMBER: Identity = { ensembleId: 258, node: 3, memberState: "acceptor", members: [1, 2, 3] };

/** Returns the identity that was written, if any. */
async function verify(identity: Identity | undefined, members: number[], forceStandalone = false) {
  const store = new MemoryStore();
  const recovered = { identity, promise: undefined, entries: [], applied: 0 };
  await verifyMembers(recovered, {
    store,
    members,
    forceStandalone,
    randomNumber: () => 5,
  });
  const written = await store.get(IDENTITY_KEY);
  return written && readIdentity(written);
}

test("the members in zoo.cfg must match the store", async () => {
  await expect(verify(MEMBER, [3])).rejects.toMatchObject({
    code: "CONFIG_INVALID",
    message: expect.stringMatching(/1, 2, 3\b.*zoo\.cfg.* 3\b/),
  });
  expect(await verify(MEMBER, [1, 2, 3])).toBeUndefined();
});

test("--force-standalone records the monitor as the only member of a new ensemble", async () => {
  expect(await verify(MEMBER, [3], true)).toEqual({ ...MEMBER, ensembleId: 5, members: [3] });
});

test.each<[string, Identity | undefined, number[]]>([
  ["several members", MEMBER, [2, 3]],
  ["an empty store", undefined, [3]],
  ["a store that has not caught up", { ...MEMBER, memberState: "rejoining" }, [3]],
])("--force-standalone is refused with %s", async (_, identity, members) => {
  await expect(verify(identity, members, true)).rejects.toThrow("--force-standalone needs");
});

let parent: string;
let directory: string;
beforeEach(() => {
  parent = temporaryDirectory();
  directory = join(parent, "kelp");
});

test("setting a store aside renames its directory and keeps all its data", async () => {
  const store = await openLevelStore({ create: true, directory });
  const put = { type: "put", key: Uint8Array.of(1), value: Uint8Array.of(2) } as const;
  await store.batch([put], { durable: true });
  await store.close();
  const newPath = await setStoreAside(`${directory}/`);
  expect(newPath).toBe(`${directory}.set-aside-1`);
  expect(await readdir(parent)).toEqual(["kelp.set-aside-1"]);
  const reopened = await openLevelStore({ create: true, directory: `${directory}.set-aside-1` });
  expect([...((await reopened.get(Uint8Array.of(1))) ?? [])]).toEqual([2]);
  await reopened.close();
});

test("setting aside does not overwrite an earlier store", async () => {
  await mkdir(`${directory}.set-aside-1`);
  await mkdir(directory);
  expect(await setStoreAside(directory)).toBe(`${directory}.set-aside-2`);
});

test("setting aside a missing store does nothing", async () => {
  expect(await setStoreAside(directory)).toBeUndefined();
  expect(await readdir(parent)).toEqual([]);
});

test("a store in use is not set aside", async () => {
  const store = await openLevelStore({ create: true, directory });
  await expect(setStoreAside(directory)).rejects.toMatchObject({ code: "STORE_LOCKED" });
  await store.close();
  expect(await readdir(parent)).toEqual(["kelp"]);
});

test("a corrupt store can be set aside", async () => {
  await mkdir(directory);
  await writeFile(join(directory, "CURRENT"), "nonsense");
  const newPath = await setStoreAside(directory);
  expect(await readFile(join(newPath ?? "", "CURRENT"), "utf8")).toBe("nonsense");
});
