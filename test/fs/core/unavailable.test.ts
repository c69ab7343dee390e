/** An unavailable PG delays only the calls that need it (invariant F6). */

import { beforeEach, expect, test } from "vitest";
import { ClusterError, PgUnavailableError } from "../../../cluster/base/error.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { encodeKey, journalAddress, ROOT_INO, shardAddress } from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { LAYOUT, MemoryStorage, ROOT, skipToNextShard } from "./fixture.ts";

/** /a is in shard 0 and data object 0. /b is in shard 1 and data object 2. */
const A = 2;
const B = 4_096;
const TIMEOUT = { code: "TIMEOUT" };

let storage: MemoryStorage;
let client: FakeClient;
let fs: FileSystem;
let down: { readonly object: string; readonly hangs?: true; readonly refuses?: true } | undefined;
/** Each function executes a request that was sent to the unavailable object. */
let late: (() => Promise<unknown>)[];

const at = (name: string) => ({ directory: ROOT_INO, name });
const write = (ino: number, text: string) => fs.write(ROOT, ino, 0, Buffer.from(text));
const read = async (ino: number) =>
  Buffer.concat((await fs.read(ROOT, ino, { offset: 0, length: 9 })).parts).toString();
const create = async (name: string) =>
  (await fs.create(ROOT, at(name), { type: "file", attributes: {} })).value;
const listData = () => storage.cluster.namesIn(LAYOUT.dataPool);
const deliverLate = () => Promise.all(late.map((deliver) => deliver()));

const operate: FakeClient["operate"] = (address, ...rest) => {
  const deliver = () => client.operate(address, ...rest);
  if (address.object !== down?.object) return deliver();
  if (down.refuses && rest[1]?.failFast)
    return Promise.reject(new PgUnavailableError("down", async () => {}));
  late.push(deliver);
  return down.hangs ? new Promise(() => {}) : Promise.reject(new ClusterError("TIMEOUT", "down"));
};

async function open(): Promise<void> {
  fs = await storage.open({ client: { operate } });
}

async function advance(seconds: number): Promise<void> {
  for (let step = 0; step < seconds * 10; step++) {
    storage.clock.advance(100);
    await new Promise(setImmediate);
  }
}

beforeEach(async () => {
  storage = new MemoryStorage();
  client = new FakeClient(storage.cluster);
  down = undefined;
  late = [];
  for (const name of ["a", "b"]) {
    if (name === "b") await skipToNextShard(client, LAYOUT);
    await open();
    await write(await create(name), name);
    await fs.close();
  }
  await open();
});

test.each(["test.data.2", "test.shard.1"])("a timed-out read of %s fails alone", async (object) => {
  down = { object };
  await expect(read(B)).rejects.toMatchObject(TIMEOUT);
  expect(await read(A)).toBe("a");
  down = undefined;
  expect(await read(B)).toBe("b");
  expect(storage.damage).toEqual([]);
});

test("a timed-out write cannot overwrite a later one", async () => {
  for (const text of ["first", "second"]) {
    down = { object: "test.data.0" };
    await expect(write(A, "late")).rejects.toMatchObject(TIMEOUT);
    await write(B, text);
    down = undefined;
    await write(A, text);
    await deliverLate();
    expect(await read(A)).toBe(text);
  }
  await fs.close();
});

test("a timed-out creation prevents a clean release, and does not leak", async () => {
  const ino = await create("c");
  down = { object: "test.data.4" };
  await expect(write(ino, "c")).rejects.toMatchObject(TIMEOUT);
  await write(ino, "c");
  down = undefined;
  await advance(3);
  await deliverLate();
  await expect(fs.close()).rejects.toMatchObject(TIMEOUT);
  await open();
  await advance(3);
  expect(listData()).toEqual(["test.data.0", "test.data.2", "test.data.5"]);
});

test("a refused write avoids the PG if it can, and otherwise can be repeated", async () => {
  down = { object: "test.data.4", refuses: true };
  await write(await create("c"), "c");
  down = { object: "test.data.0", refuses: true };
  const overwrite = () => fs.write({ callId: "1", ...ROOT }, A, 0, Buffer.from("x"));
  await expect(overwrite()).rejects.toBeInstanceOf(PgUnavailableError);
  down = undefined;
  await overwrite();
  expect(await read(A)).toBe("x");
  await fs.close();
});

test("changes to an unavailable shard are refused once its backlog is large", async () => {
  down = { object: "test.shard.1", refuses: true };
  const link = { type: "symlink", target: "x".repeat(4_000), attributes: {} } as const;
  await Promise.all(
    Array.from({ length: 300 }, (_, index) => fs.create(ROOT, at(`${index}`), link)),
  );
  await advance(6);
  await expect(create("c")).rejects.toBeInstanceOf(PgUnavailableError);
  await write(A, "x");
  down = undefined;
  await advance(6);
  await create("c");
});

test.each([{}, { hangs: true } as const])("a stalled deletion delays no other: %j", async (how) => {
  down = { object: "test.data.0", ...how };
  for (const name of ["a", "b"]) {
    await fs.remove(ROOT, at(name));
    await advance(4);
  }
  expect(listData()).toEqual(["test.data.0"]);
  down = undefined;
  await advance(12);
  expect(listData()).toEqual([]);
});

test("checkpoints continue without a shard, whose items stay in the journal", async () => {
  await fs.setAttributes(ROOT, B, { mode: 1 });
  down = { object: "test.shard.1", hangs: true };
  await advance(8);
  // These changes exceed the journal's limit of 4 MiB.
  for (let round = 0; round < 10; round++)
    await Promise.all(Array.from({ length: 2_000 }, () => fs.setAttributes(ROOT, A, { mode: 2 })));
  fs.abort(undefined);
  down = undefined;
  await open();
  expect(await fs.getAttributes(B)).toMatchObject({ mode: 1 });
});

test("a timed-out checkpoint cannot overwrite a later one", async () => {
  await fs.setAttributes(ROOT, B, { mode: 1 });
  down = { object: "test.shard.1" };
  await advance(6);
  down = undefined;
  await fs.setAttributes(ROOT, B, { mode: 2 });
  await fs.close();
  expect(await deliverLate()).toMatchObject([{ type: "failed" }]);
  await open();
  expect(await fs.getAttributes(B)).toMatchObject({ mode: 2 });
});

test("a journal without a shard list gets one, but not while a shard is unavailable", async () => {
  await fs.close();
  await client.operate(journalAddress(LAYOUT), [
    { type: "removeAttributes", names: ["hasShardList"] },
    { type: "removeRange", from: encodeKey(3, 0) },
  ]);
  down = { object: "test.shard.1" };
  await expect(open()).rejects.toMatchObject(TIMEOUT);
  down = undefined;
  await open();
  fs.abort(undefined);
  await client.operate(shardAddress(LAYOUT, 1), [{ type: "remove" }]);
  await open();
  await expect(read(B)).rejects.toMatchObject({ code: "IO" });
  expect(await read(A)).toBe("a");
});
