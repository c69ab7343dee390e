import { beforeEach, describe, expect, test, vi } from "vitest";
import { MAX_PENDING_OPERATIONS, Objecter } from "../../client/objecter.ts";
import {
  MAX_IN_FLIGHT_BYTES_PER_OSD,
  MAX_IN_FLIGHT_PER_OSD,
  MAX_IN_FLIGHT_PER_PG,
  Operation,
  OsdWindow,
  PgQueue,
  PgQueues,
  type Request,
} from "../../client/pg-queue.ts";
import { locate } from "../../client/routing.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { ClusterError, PgUnavailableError } from "../../cluster/base/error.ts";
import { epoch, osdId, poolId } from "../../cluster/base/ids.ts";
import { withLostPgs } from "../../cluster/map/lost-pgs.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { updatePgTable } from "../../cluster/map/pg-table.ts";
import type { ClientMessage, Operate } from "../../cluster/message/osd-op.ts";
import { published } from "../cluster/map/osd-map-fixture.ts";
import { fakeRequest, MAP, POOL, withFlags, withOsdUp, withoutPool } from "./fake-osds.ts";

const DONE = { type: "operationResult", version: undefined, results: [] } as const;
const LOST = new ClusterError("CONNECTION_LOST", "connection reset");

/** Sent requests as "osd.1 #3 e2": destination, sequence number and epoch. */
let sent: string[];
let messages: Operate[];
let outcomes: string[];
let objecter: Objecter;

beforeEach(() => {
  [sent, messages, outcomes] = [[], [], []];
  objecter = new Objecter(
    1,
    (osd, message) => {
      messages.push(message);
      sent.push(`osd.${osd} #${message.sequence} e${message.epoch}`);
    },
    () => {},
  );
});

function operate(object = "a", overrides: Partial<Request> = {}): Operation {
  const operation = objecter.operate({
    ...fakeRequest({ pool: POOL, object, deadlineMs: 1e9 }),
    resolve: ({ type }) => outcomes.push(type),
    reject: (error) => outcomes.push(error.message),
    ...overrides,
  });
  return operation as Operation;
}

/** Flushes the objecter and returns the requests that it sent. */
function flush(): string[] {
  sent = [];
  objecter.flush();
  return sent;
}

/** Supplies the first map and sends one operation. */
function sendFirst(): Operation {
  objecter.onMap(MAP, false);
  const operation = operate();
  objecter.flush();
  return operation;
}

function respond(
  operation: Operation,
  message: ClientMessage = DONE,
  attempt = operation.attempt,
): void {
  objecter.onResponse(operation, attempt, message, EMPTY_BYTES);
}

const primary = locate(MAP, POOL, "a")?.acting.primary;
const other = [0, 1, 2].find((osd) => osd !== primary) ?? 0;

const NAMES = Array.from({ length: 200 }, (_, index) => `${index}`).filter(
  (name) => locate(MAP, POOL, name)?.acting.primary === primary,
);
const seedOf = (name: string) => locate(MAP, POOL, name)?.pg.seed;
/** Objects that have the same primary as "a". */
const SAME_PG = NAMES.find((name) => seedOf(name) === seedOf("a"));
const OTHER_PG = NAMES.find((name) => seedOf(name) !== seedOf("a"));

/** Returns a map in which pg_temp makes `osd` the primary of object "a". */
function withPrimary(map: OsdMap, osd: number | undefined): OsdMap {
  const { pg } = locate(map, POOL, "a") ?? { pg: { pool: POOL, seed: 0 } };
  const acting = osd === undefined ? undefined : [osdId(osd)];
  return published(map, { ...map, pgTemp: updatePgTable(map.pgTemp, [[pg, acting]]) });
}

describe("an operation", () => {
  test("waits for a map, goes to its PG's primary, and completes once", () => {
    const operation = operate();
    expect(flush()).toEqual([]);
    objecter.onMap(MAP, false);
    expect(objecter.needsFlush).toBe(true);
    expect(flush()).toEqual([`osd.${primary} #1 e1`]);
    respond(operation);
    respond(operation);
    expect(outcomes).toEqual(["done"]);
    expect(objecter.isIdle).toBe(true);
  });

  test("carries the lowest pending sequence number", () => {
    objecter.onMap(MAP, false);
    const [first, second, third] = [operate(), operate(), operate()];
    first.queue?.markActive();
    objecter.flush();
    respond(second);
    operate();
    objecter.flush();
    respond(first);
    operate();
    objecter.flush();
    respond(third);
    operate();
    objecter.flush();
    expect(messages.map(({ oldestInFlight }) => oldestInFlight)).toEqual([1, 1, 1, 1, 3, 4]);
  });

  test("is resent, along with later operations, at the first tick after its connection is lost", () => {
    objecter.onMap(MAP, false);
    const [first, second] = [operate(), operate()];
    first.queue?.markActive();
    objecter.flush();
    objecter.onError(first, 1, LOST);
    operate();
    expect(flush()).toEqual([]);
    objecter.onError(second, 1, LOST);
    objecter.tick(100);
    expect(flush()).toEqual([1, 2, 3].map((number) => `osd.${primary} #${number} e1`));
  });

  test("ignores a response to an earlier attempt", () => {
    const operation = sendFirst();
    objecter.onError(operation, 1, LOST);
    objecter.tick(100);
    objecter.flush();
    respond(operation, { type: "failed", code: "MISMATCH", step: 0, detail: "" }, 1);
    expect(outcomes).toEqual([]);
    respond(operation);
    expect(outcomes).toEqual(["done"]);
  });

  test("that gets a retarget response waits for a newer map, or for a tick if its map is current", () => {
    const operation = sendFirst();
    respond(operation, { type: "retarget", epoch: epoch(2) });
    objecter.tick(100);
    expect(flush()).toEqual([]);
    const next = withPrimary(MAP, other);
    objecter.onMap(next, true);
    expect(flush()).toEqual([`osd.${other} #1 e2`]);
    respond(operation, { type: "retarget", epoch: epoch(2) });
    expect(flush()).toEqual([]);
    objecter.tick(200);
    expect(flush()).toEqual([`osd.${other} #1 e2`]);
  });

  test("that times out reports the reason", () => {
    const unsentMessage = 'operation on "a" in pool 1 timed out; it was never sent';
    operate("a", { deadlineMs: 50 });
    objecter.tick(100);
    expect(outcomes).toEqual([]);
    objecter.tick(200);
    expect(outcomes.splice(0)).toEqual([`${unsentMessage}: no cluster map received yet`]);
    objecter.onMap(MAP, false);
    const operation = operate("a", { deadlineMs: 250 });
    objecter.flush();
    objecter.onError(operation, 1, LOST);
    objecter.tick(300);
    objecter.tick(400);
    expect(outcomes.splice(0)).toEqual([
      'operation on "a" in pool 1 timed out; its outcome is unknown: connection reset',
    ]);
    objecter.onMap(withFlags(MAP, "pause"), true);
    operate("a", { deadlineMs: 450 });
    objecter.tick(500);
    objecter.tick(600);
    expect(outcomes).toEqual([`${unsentMessage}: client I/O is paused (the pause flag is set)`]);
  });

  test("is resent before later ones when its pool loses a PG", () => {
    sendFirst();
    objecter.onMap(published(MAP, withLostPgs(MAP, [{ pool: POOL, seed: 0 }])), true);
    operate();
    objecter.flush();
    expect(messages[1]).toMatchObject({ sequence: 1, epoch: MAP.epoch + 1 });
  });

  test("fails if the response lacks the data that it read", () => {
    const operation = sendFirst();
    respond(operation, { ...DONE, results: [{ type: "data", length: 5 }] });
    expect(outcomes).toEqual([expect.stringContaining("was lost; read it again")]);
  });

  test.each(["STORE_CORRUPT", "STORE_FAILED"] as const)("is resent after an OSD's %s", (code) => {
    const operation = sendFirst();
    objecter.onError(operation, 1, new ClusterError(code, "osd.1: bad block"));
    objecter.tick(100);
    objecter.flush();
    expect(outcomes).toEqual([]);
    expect(operation.attempt).toBe(2);
  });

  test("fails on a permanent error or an unexpected response", () => {
    const operation = sendFirst();
    objecter.onError(operation, 1, new ClusterError("FORBIDDEN", "osd.1: no access"));
    const second = operate();
    objecter.flush();
    respond(second, { type: "retarget", epoch: epoch(0) });
    objecter.tick(100);
    objecter.flush();
    respond(second, { type: "objectList", objects: [], cursor: undefined });
    expect(outcomes).toEqual(["osd.1: no access", "unexpected objectList response from OSD"]);
  });
});

describe("an inactive PG", () => {
  const UNAVAILABLE = { type: "backoff", isUnavailable: true } as const;
  const activate = ({ queue }: Operation) =>
    objecter.onPgStatus(queue as PgQueue, { type: "pgActive" });

  test("cannot reorder the operations on an object by activating between them", () => {
    const first = sendFirst();
    operate();
    expect(flush()).toEqual([]);
    respond(first, { type: "backoff", isUnavailable: false });
    objecter.tick(100);
    expect(flush()).toEqual([]);
    activate(first);
    expect(flush()).toEqual([`osd.${primary} #1 e1`, `osd.${primary} #2 e1`]);
  });

  test.each([1, 4 << 20])(
    "leaves the window and the pending limits to other PGs (%i bytes)",
    (bytes) => {
      respond(sendFirst(), UNAVAILABLE);
      while (outcomes.length === 0) operate("a", { bytes });
      operate(OTHER_PG, { bytes: MAX_IN_FLIGHT_BYTES_PER_OSD });
      objecter.flush();
      expect(messages.map(({ object }) => object)).toEqual(["a", OTHER_PG]);
    },
  );

  test("fails a failFast operation, and reports when to try again", async () => {
    objecter.onMap(MAP, false);
    const [reject, onAvailable] = [vi.fn(), vi.fn()];
    const first = operate("a", { failFast: true, steps: [{ type: "remove" }], reject });
    objecter.flush();
    respond(first, UNAVAILABLE);
    const available = reject.mock.lastCall?.[0].untilAvailable().then(onAvailable);
    objecter.onMap(withFlags(MAP, "noout"), true);
    operate("a", { failFast: true, reject });
    expect(reject.mock.calls.flat()).toEqual(Array(2).fill(expect.any(PgUnavailableError)));
    await new Promise(setImmediate);
    expect(onAvailable).not.toHaveBeenCalled();
    activate(first);
    await available;
  });

  test("does not fail a write that may have executed", () => {
    objecter.onMap(MAP, false);
    const write = operate("a", { failFast: true, steps: [{ type: "remove" }] });
    objecter.flush();
    objecter.onError(write, 1, LOST);
    objecter.tick(100);
    objecter.flush();
    respond(write, UNAVAILABLE);
    expect(outcomes).toEqual([]);
  });
});

describe("a new map", () => {
  test("does not resend operations whose PG is unchanged", () => {
    objecter.onMap(MAP, false);
    operate();
    objecter.flush();
    objecter.onMap(withFlags(MAP, "noout"), true);
    expect(flush()).toEqual([]);
  });

  test("resends a PG's operations if its mapping changed or epochs were skipped", () => {
    objecter.onMap(MAP, false);
    operate();
    operate(SAME_PG);
    objecter.flush();
    const away = withPrimary(MAP, other);
    objecter.onMap(away, true);
    expect(flush()).toEqual([`osd.${other} #1 e2`, `osd.${other} #2 e2`]);
    const back = withPrimary(away, undefined);
    objecter.onMap(back, true);
    expect(flush()).toEqual([`osd.${primary} #1 e3`, `osd.${primary} #2 e3`]);
    objecter.onMap(withPrimary(withPrimary(back, other), undefined), false);
    expect(flush()).toEqual([`osd.${primary} #1 e5`, `osd.${primary} #2 e5`]);
  });

  test("holds operations while their PG has no primary", () => {
    let map = MAP;
    for (const osd of [0, 1, 2]) map = published(map, withOsdUp(map, osd, false));
    objecter.onMap(map, false);
    operate();
    expect(flush()).toEqual([]);
    objecter.onMap(published(map, withOsdUp(map, 1, true)), true);
    expect(flush()).toEqual(["osd.1 #1 e5"]);
  });

  test("fails operations on a deleted pool and sends those that waited for a new one", () => {
    objecter.onMap(MAP, false);
    operate();
    operate("a", { pool: poolId(2) });
    objecter.flush();
    objecter.onMap(withoutPool(MAP), true);
    operate();
    expect(outcomes).toEqual(["pool 1 was deleted", "pool 1 was deleted"]);
    const settings = MAP.poolSettings.get(POOL);
    const poolInfo = MAP.pools.get(POOL);
    if (settings === undefined || poolInfo === undefined) throw new Error("no pool");
    const second = poolId(2);
    const map = published(MAP, {
      ...MAP,
      pools: new Map([[second, poolInfo]]),
      poolSettings: new Map([[second, { ...settings, name: "second" }]]),
      poolIdMax: 2,
    });
    objecter.onMap(map, false);
    expect(flush()).toHaveLength(1);
  });
});

test("rejects operations beyond the pending limit", () => {
  for (let count = 0; count < MAX_PENDING_OPERATIONS; count++) operate();
  expect(operate()).toBeUndefined();
  expect(outcomes).toEqual([expect.stringMatching(/pending.*\b10000\b/)]);
  objecter.failAll(new ClusterError("INTERRUPTED", "closed"));
  expect(new Set(outcomes.slice(1))).toEqual(new Set(["closed"]));
  expect(objecter.isIdle).toBe(true);
});

describe("PG queues", () => {
  let sequence: number;
  let wakeCount: number;
  let window: OsdWindow;
  beforeEach(() => {
    [sequence, wakeCount] = [0, 0];
    window = new OsdWindow(osdId(1), () => {
      wakeCount += 1;
    });
  });

  function queueOf(seed: number): PgQueue {
    return new PgQueue({ pg: { pool: POOL, seed }, mapping: undefined, window, stallReason: "" });
  }

  function push(queue: PgQueue, bytes = 1): Operation {
    sequence += 1;
    const operation = new Operation(sequence, fakeRequest({ bytes, object: `${sequence}` }));
    queue.push(operation);
    return operation;
  }

  /** Takes every operation that can be sent now, and returns their sequence numbers. */
  function takeAll(): number[] {
    const numbers: number[] = [];
    for (let next = window.take(); next !== undefined; next = window.take())
      numbers.push(next.sequence);
    return numbers;
  }

  test("PGs are served round-robin", () => {
    const [first, second] = [queueOf(0), queueOf(1)];
    for (const queue of [first, first, first, second, second]) push(queue);
    expect(takeAll()).toEqual([1, 4, 2, 5, 3]);
  });

  test("operations in flight are limited per PG and per OSD", () => {
    const [slow, ...others] = Array.from({ length: 10 }, (_, seed) => queueOf(seed));
    if (slow === undefined) throw new Error("no queue");
    const operations = Array.from({ length: MAX_IN_FLIGHT_PER_PG + 1 }, () => push(slow));
    expect(takeAll()).toHaveLength(MAX_IN_FLIGHT_PER_PG);
    slow.remove(operations[5] as Operation);
    expect(takeAll()).toEqual([MAX_IN_FLIGHT_PER_PG + 1]);
    for (const queue of others)
      for (let count = 0; count < MAX_IN_FLIGHT_PER_PG; count++) push(queue);
    expect(takeAll()).toHaveLength(MAX_IN_FLIGHT_PER_OSD - MAX_IN_FLIGHT_PER_PG);
    wakeCount = 0;
    slow.remove(operations[6] as Operation);
    expect(wakeCount).toBe(1);
    expect(takeAll()).toHaveLength(1);
  });

  test("a PG that does not respond leaves room for a stripe of another", () => {
    const slow = queueOf(0);
    for (let count = 0; count < 8; count++) push(slow, 4 << 20);
    takeAll();
    push(queueOf(1), 4 << 20);
    expect(takeAll()).toEqual([9]);
  });

  test("an operation larger than the in-flight byte limit is sent alone and is not overtaken", () => {
    const queue = queueOf(0);
    const small = push(queue);
    const large = push(queue, MAX_IN_FLIGHT_BYTES_PER_OSD + 1);
    push(queue);
    expect(takeAll()).toEqual([1]);
    queue.remove(small);
    expect(takeAll()).toEqual([2]);
    queue.remove(large);
    expect(takeAll()).toEqual([3]);
  });

  test("after a pause, the remaining operations are resent from the front", () => {
    const queue = queueOf(0);
    const [, second] = [push(queue), push(queue)];
    takeAll();
    const last = push(queue);
    queue.pause("tick", "lost");
    push(queue);
    expect(takeAll()).toEqual([]);
    expect(queue.stallReason).toBe("lost");
    queue.remove(second);
    queue.remove(last);
    queue.resume();
    expect(takeAll()).toEqual([1, 4]);
    queue.pause("map", "stale map");
    queue.resume();
    expect(takeAll()).toEqual([]);
    expect(queue.drain().map((operation) => operation.sequence)).toEqual([1, 4]);
    expect(queue.isEmpty).toBe(true);
  });

  test("an object maps to its PG's queue and its primary's in-flight window", () => {
    const queues = new PgQueues(() => {});
    expect(queues.queueFor(POOL, "a")?.window).toBeUndefined();
    queues.onMap(MAP, false);
    const queue = queues.queueFor(POOL, "a");
    const { pg, acting } = locate(MAP, POOL, "a") ?? {};
    expect(queue?.pg).toEqual(pg);
    expect(queue?.window?.osd).toBe(acting?.primary);
    expect(queues.queueFor(POOL, "a")).toBe(queue);
  });

  test("a deleted pool has no queue, and an unknown pool waits for a map", () => {
    const queues = new PgQueues(() => {});
    queues.onMap(withoutPool(MAP), false);
    expect(queues.queueFor(POOL, "a")).toBeUndefined();
    expect(queues.queueFor(poolId(2), "a")?.stallReason).toBe("pool does not exist in map epoch 2");
  });

  test("an empty queue is replaced with each new map", () => {
    const queues = new PgQueues(() => {});
    queues.onMap(MAP, false);
    const queue = queues.queueFor(POOL, "a");
    expect(queues.onMap(withFlags(MAP, "noout"), true)).toEqual([]);
    expect(queues.queueFor(POOL, "a")).not.toBe(queue);
  });
});
