import { describe, expect, test } from "vitest";
import { present } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { call } from "../../../cluster/client/class/class-method.ts";
import { VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { removalAt } from "../../../osd/pg/backend/pg-writer.ts";
import {
  AUTHORIZED,
  BUCKET,
  CURRENT,
  HEADER,
  inline,
  NO_DETAILS,
  shown,
} from "../class/bucket-index/index-world.ts";
import { PgWorld, READ, type Three } from "./pg-world.ts";

const APPEND = [{ type: "append", length: 1 }] as const;
const CREATE = [{ type: "create", isExclusive: true }] as const;

test("operations on an object happen in the order in which they came, and each sees those before it", async () => {
  const world = await PgWorld.start({ osds: 3 });
  const startMs = world.scheduler.nowMs;
  const letters = "abcdefghij";
  const all = Array.from(letters, (data, index) =>
    world.operate("a", APPEND, { data, number: index + 1 }),
  );
  const read = world.operate("a", READ);
  await world.result(Promise.all(all));
  expect((await world.result(read)).text).toBe(letters);
  // They share syncs and ways: one after the other they would take ten times as long.
  expect(world.scheduler.nowMs - startMs).toBeLessThan(20);
});

describe("a request that comes again is answered and not carried out again (O4)", () => {
  const asked = { data: "x", client: "client.b", number: 5 };

  test("while the first is under way, and after it", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const both = [world.operate("a", APPEND, asked), world.operate("a", APPEND, asked)];
    const [first, second] = await world.result(Promise.all(both));
    expect(second).toEqual(first);
    expect(await world.result(world.operate("a", APPEND, asked))).toEqual(first);
    expect(await world.get("a")).toBe("x");
  });

  test("by the next primary, which has the log", async () => {
    const world = await PgWorld.start({ osds: 3 });
    await world.result(world.operate("a", APPEND, asked));
    world.stop((world.acting as Three)[0]);
    await world.result(world.operate("a", APPEND, asked));
    expect(await world.get("a")).toBe("x");
  });
});

describe("nobody is told", () => {
  test("of a write that could still vanish, by a condition that fails because of it (O3)", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const [first] = world.acting as Three;
    world.loses = ({ type }) => type === "replicate";
    void world.ask(first, "a", CREATE, { number: 1 });
    const second = world.ask(first, "a", CREATE, { number: 2, client: "client.b" });
    await world.pass(100);
    world.stop(first);
    world.loses = () => false;
    expect(await world.result(second)).toBeUndefined();
    // The write has vanished, so it can be made again.
    expect((await world.result(world.operate("a", CREATE))).type).toBe("operated");
  });

  test("of anything by a primary whose members do not let it read (O2)", async () => {
    const world = await PgWorld.start({ osds: 3 });
    await world.put("a", "one");
    const [first] = world.acting as Three;
    await world.pass(200);
    world.loses = ({ type }) => type === "lease";
    await world.pass(1_000);
    expect((await world.result(world.ask(first, "a", READ)))?.text).toBe("one");
    await world.pass(1_500);
    expect(await world.result(world.ask(first, "a", READ))).toBeUndefined();
    world.loses = () => false;
    expect(await world.get("a")).toBe("one");
  });
});

test("a write that waits for a scrub changes what the scrub has made of its object", async () => {
  const world = await PgWorld.start({ osds: 3 });
  await world.put("a", "one,");
  const [first] = world.acting as Three;
  const { store } = present(world.osds.get(first), "the primary");
  const object = await world.result(store.open(world.keyOf("a")));
  const lost = { object, change: removalAt(VERSION_ZERO), payload: EMPTY_BYTES };
  await world.result(store.commit({ lane: "a disk that forgets", changes: [lost] }));
  object.close();
  let isComparing = false;
  world.loses = ({ type }) => {
    isComparing ||= type === "scrub";
    return false;
  };
  await world.result(present(world.leader, "a leader").order("scrub"));
  await world.until("a scrub", () => isComparing);
  await world.result(world.operate("a", [{ type: "append", length: 4 }], { data: "two," }));
  const copies = world.acting.map((osd) => world.dataOn(osd, "a"));
  expect(await Promise.all(copies)).toEqual(Array(3).fill("one,two,"));
});

test("a full OSD takes only what frees space", async () => {
  const world = await PgWorld.start({ osds: 3 });
  await world.put("a", "one");
  const [, second] = world.acting as Three;
  world.setFullness(second, "full");
  await world.pass(10);
  const refused = await world.result(world.operate("a", APPEND, { data: "x" }));
  expect(refused).toMatchObject({ type: "failed", code: "FULL" });
  expect((await world.result(world.operate("a", [{ type: "remove" }]))).type).toBe("operated");
});

test("a full OSD lets entries of a bucket go, which is written down first", async () => {
  const world = await PgWorld.start({ osds: 3 });
  const at = { ...AUTHORIZED, bucket: BUCKET, key: "a" };
  const operate = (step: ObjectStep) => world.result(world.operate("index", [step]));
  const data = inline("1");
  const put = { ...at, shown: shown("e", 1), details: NO_DETAILS, data, condition: undefined };
  await operate(call(indexClass.create, { header: HEADER }));
  expect((await operate(call(indexClass.put, put))).type).toBe("operated");
  world.setFullness((world.acting as Three)[0], "full");
  await world.pass(10);
  expect(await operate(call(indexClass.put, put))).toMatchObject({ code: "FULL" });
  const remove = { ...at, which: CURRENT, condition: undefined, owner: "alice" };
  expect((await operate(call(indexClass.remove, remove))).type).toBe("operated");
});

test("a page of a list waits for no object behind it", async () => {
  const world = await PgWorld.start({ osds: 3 });
  for (const name of ["a", "b", "c"]) await world.put(name, "one");
  const range = { from: new Uint8Array(0), until: undefined };
  const list = (limit: number) =>
    world.result(present(world.leader, "a leader").list(range, limit));
  const { objects } = await list(3);
  const [first] = world.acting as Three;
  world.stop(first);
  for (const { name } of objects) await world.put(name, "four");
  world.loses = (message) => message.type === "pull" && message.object === objects[2]?.name;
  await world.restart(first);
  const isBack = () => world.acting[0] === first && world.leader?.phase === "active";
  await world.until("the first again", isBack);
  const page = await list(2);
  expect(page.objects).toEqual(objects.slice(0, 2).map(({ name }) => ({ name, size: 4 })));
  expect(page.cursor).toBeDefined();
});

test("a list has every object that was written, also those that its OSD missed", async () => {
  const world = await PgWorld.start({ osds: 3 });
  const [first] = world.acting as Three;
  world.stop(first);
  for (const name of ["a", "b", "c"]) await world.put(name, "one");
  await world.restart(first);
  await world.until(
    "the first again",
    () => world.acting[0] === first && world.leader?.phase === "active",
  );
  const { leader } = world;
  const range = { from: new Uint8Array(0), until: undefined };
  const page = await world.result(leader?.list(range, 2) ?? Promise.reject(new Error("no leader")));
  const rest = await world.result(
    leader?.list({ ...range, from: page.cursor as Uint8Array }, 2) ??
      Promise.reject(new Error("no leader")),
  );
  expect([...page.objects, ...rest.objects].map(({ name }) => name).sort()).toEqual([
    "a",
    "b",
    "c",
  ]);
  expect(rest.cursor).toBeUndefined();
});

test("a client that is blocked while its write waits changes nothing any more", async () => {
  const world = await PgWorld.start({ osds: 3 });
  const [, , third] = world.acting as Three;
  await world.put("a", "one");
  world.stop(third);
  await world.put("a", "two");
  world.loses = ({ type }) => type === "push";
  await world.restart(third);
  await world.until("a member", () => world.leader?.members.length === 2);
  await world.pass(50);
  const write = [{ type: "writeFull", length: 3 }] as const;
  const waiting = world.operate("a", write, { client: "client.b", data: "bad" });
  await world.pass(50);
  world.publish((map) => ({
    ...map,
    blocklist: new Map([[peerName("client.b"), Number.MAX_SAFE_INTEGER]]),
  }));
  await world.pass(50);
  world.loses = () => false;
  expect(await world.result(waiting)).toMatchObject({ type: "failed", code: "BLOCKED" });
  expect(await world.get("a")).toBe("two");
});
