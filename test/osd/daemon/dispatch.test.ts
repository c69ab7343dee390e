import { describe, expect, test } from "vitest";
import { present } from "../../../cluster/base/assert.ts";
import { epoch, type OsdId, peerName } from "../../../cluster/base/ids.ts";
import { call } from "../../../cluster/client/class/class-method.ts";
import { counterClass } from "../../../cluster/client/class/counter.ts";
import { PgWorld } from "../pg/pg-world.ts";

const CREATE = [{ type: "create", isExclusive: false }] as const;
const CLIENT = peerName("client.a");
const NOTHING = new Uint8Array(0);

describe("an operation", () => {
  test("is sent back by who does not lead its PG, or not since the client's map", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const [first, second] = world.acting as [OsdId, OsdId];
    world.stop(second);
    await world.restart(second);
    await world.untilClean();
    expect(await world.result(world.ask(second, "a", CREATE))).toMatchObject({
      type: "retarget",
      epoch: world.map.epoch,
    });
    const message = {
      type: "operate",
      pg: world.pg,
      epoch: epoch(1),
      object: "a",
      number: 1,
      unanswered: 1,
      steps: CREATE,
    } as const;
    const answer = await world.result(
      world.request(CLIENT, first, { message, payload: NOTHING }, 1_000),
    );
    expect(answer?.message.type).toBe("retarget");
  });

  test("of a newer map waits for that map", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const [first] = world.acting as [OsdId];
    const { epoch: next } = world.map;
    const message = {
      type: "operate",
      pg: world.pg,
      epoch: epoch(next + 1),
      object: "a",
      number: 1,
      unanswered: 1,
      steps: CREATE,
    } as const;
    let isOver = false;
    const answer = world.request(CLIENT, first, { message, payload: NOTHING }, 5_000);
    void answer.then(() => {
      isOver = true;
    });
    await world.pass(500);
    expect(isOver).toBe(false);
    world.publish((map) => ({ ...map, flags: new Set(["noout"]) }));
    expect((await world.result(answer))?.message.type).toBe("operated");
  });

  test("is counted with what the methods of classes take and give", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const { work } = present(world.osds.get(world.acting[0] as OsdId), "the primary");
    const add = call(counterClass.add, { changes: [{ name: "n", by: 7 }] });
    const get = call(counterClass.get, { names: ["n"] });
    await world.result(world.operate("a", [add]));
    const read = await world.result(world.operate("a", [get]));
    const [output] = read.type === "operated" ? read.results : [];
    expect(work.counts).toMatchObject({
      writtenBytes: add.input.byteLength,
      readBytes: output?.type === "output" ? output.output.byteLength : 0,
    });
  });

  test("is refused where it makes no sense, and to who is locked out", async () => {
    const world = await PgWorld.start({ osds: 3, pgNum: 8 });
    const pg = world.pgOf("a");
    const wrong = { ...pg, seed: (pg.seed + 1) % 8 };
    await world.pass(10);
    const [first] = [...world.osds.keys()] as [OsdId];
    const message = {
      type: "operate",
      pg: wrong,
      epoch: world.map.epoch,
      object: "a",
      number: 1,
      unanswered: 1,
      steps: CREATE,
    } as const;
    const answer = await world.result(
      world.request(CLIENT, first, { message, payload: NOTHING }, 1_000),
    );
    expect(answer?.message).toMatchObject({ type: "failed", code: "INVALID" });
    world.publish((map) => ({ ...map, blocklist: new Map([[CLIENT, 1]]) }));
    await world.pass(10);
    expect(await world.result(world.operate("a", CREATE))).toMatchObject({
      type: "failed",
      code: "BLOCKED",
    });
  });

  test("that nobody waits for any more holds nothing of its connection, though its PG may be down for days", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const [first, second, third] = world.acting as [OsdId, OsdId, OsdId];
    world.stop(second);
    world.stop(third);
    await world.until("a PG that waits", () => world.leader?.phase === "peered");
    const pg = world.pg;
    const message = {
      type: "operate",
      pg,
      epoch: world.map.epoch,
      object: "a",
      number: 1,
      unanswered: 1,
      steps: CREATE,
    } as const;
    const controller = new AbortController();
    const context = { signal: controller.signal, deadlineMs: Number.POSITIVE_INFINITY };
    let isOver = false;
    const { dispatch } = world.osds.get(first) ?? {};
    void dispatch?.answer({ from: CLIENT, message, payload: NOTHING }, context).then(() => {
      isOver = true;
    });
    await world.pass(5_000);
    expect(isOver).toBe(false);
    controller.abort();
    await world.pass(10);
    expect(isOver).toBe(true);
  });
});

test("an operation of a map that does not come goes with its connection, and is not carried out", async () => {
  const world = await PgWorld.start({ osds: 3 });
  const [first] = world.acting as [OsdId];
  const message = {
    type: "operate",
    pg: world.pg,
    epoch: epoch(world.map.epoch + 1),
    object: "a",
    number: 1,
    unanswered: 1,
    steps: CREATE,
  } as const;
  const controller = new AbortController();
  const context = { signal: controller.signal, deadlineMs: Number.POSITIVE_INFINITY };
  const { dispatch } = present(world.osds.get(first), "an OSD that runs");
  const answer = dispatch.answer({ from: CLIENT, message, payload: NOTHING }, context);
  await world.pass(1_000);
  controller.abort();
  await expect(world.result(answer)).rejects.toMatchObject({ code: "CANCELLED" });
  world.publish((map) => ({ ...map, flags: new Set(["noout"]) }));
  expect(await world.get("a")).toBe("NOT_FOUND");
});

test("an OSD that starts lets nobody read before the map shows it up (C5)", async () => {
  const world = await PgWorld.start({ osds: 3 });
  const [first, second] = world.acting as [OsdId, OsdId];
  const { peers } = present(world.osds.get(first), "an OSD that runs");
  const lease = async () => {
    await world.pass(10);
    const { sender } = peers;
    const request = { message: { type: "lease", sender } as const, payload: NOTHING };
    const answer = world.request(peerName(`osd.${first}`), second, request, 1_000);
    return (await world.result(answer))?.message.type;
  };
  expect(await lease()).toBe("leased");
  const before = world.map.osds.get(second)?.nonce ?? 0;
  world.stop(second);
  await world.restart(second);
  world.markUp(second, { nonce: before });
  expect(await lease()).toBe("over");
  world.markUp(second);
  expect(await lease()).toBe("leased");
});

test("an OSD without a PG does not make others wait for what it could have of it", async () => {
  const world = await PgWorld.start({ osds: 4 });
  const other = [...world.osds.keys()].find((osd) => !world.acting.includes(osd)) as OsdId;
  const [first] = world.acting as [OsdId];
  const sender = world.osds.get(first)?.peers.sender ?? { nonce: 0, epoch: epoch(0) };
  const about = { sender, pg: world.pg, since: epoch(1) };
  const ask = async (from: string) => {
    const message = { type: "askInfo", ...about } as const;
    return (
      await world.result(world.request(peerName(from), other, { message, payload: NOTHING }, 1_000))
    )?.message;
  };
  expect(await ask(`osd.${first}`)).toEqual({ type: "info", info: undefined, leaseLeftMs: 0 });
  expect(await ask("client.a")).toMatchObject({ type: "over" });
});
