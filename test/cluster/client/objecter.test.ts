import { beforeEach, describe, expect, test } from "vitest";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import { MAX_PENDING_OPERATIONS, Objecter } from "../../../cluster/client/objecter.ts";
import type { Operation } from "../../../cluster/client/pg-queue.ts";
import { locate } from "../../../cluster/client/routing.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { updatePgTable } from "../../../cluster/map/pg-table.ts";
import type { ClientMessage, Operate } from "../../../cluster/message/osd-op.ts";
import { published } from "../map/osd-map-fixture.ts";
import { withOsdUp } from "./fake-osds.ts";
import { flagged, MAP, POOL, withoutPool } from "./object-maps.ts";

const DONE = { type: "operated", version: undefined, results: [] } as const;
const LOST = new ClusterError("CONNECTION_LOST", "connection reset");

/** Sent requests as "osd.1 #3 e2": destination, request number and epoch. */
let sent: string[];
let messages: Operate[];
let outcomes: string[];
let objecter: Objecter;

beforeEach(() => {
  [sent, messages, outcomes] = [[], [], []];
  objecter = new Objecter(1, (osd, message) => {
    messages.push(message);
    sent.push(`osd.${osd} #${message.number} e${message.epoch}`);
  });
});

function call(object = "a", { pool = POOL, deadlineMs = 1e9 } = {}): Operation {
  const operation = objecter.operate({
    pool,
    object,
    steps: [],
    payload: undefined,
    bytes: 1,
    deadlineMs,
    signal: undefined,
    resolve: ({ type }) => outcomes.push(type),
    reject: (error) => outcomes.push(error.message),
  });
  return operation as Operation;
}

/** Flushes the objecter and returns the requests that it sent. */
function flush(): string[] {
  sent = [];
  objecter.flush();
  return sent;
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

/** Returns a map in which pg_temp makes `osd` the primary of object "a". */
function moved(map: OsdMap, osd: number | undefined): OsdMap {
  const { pg } = locate(map, POOL, "a") ?? { pg: { pool: POOL, seed: 0 } };
  const acting = osd === undefined ? undefined : [osdId(osd)];
  return published(map, { ...map, pgTemp: updatePgTable(map.pgTemp, [[pg, acting]]) });
}

describe("an operation", () => {
  test("waits for a map, goes to its PG's primary, and completes once", () => {
    const operation = call();
    expect(flush()).toEqual([]);
    objecter.onMap(MAP, false);
    expect(objecter.needsFlush).toBe(true);
    expect(flush()).toEqual([`osd.${primary} #1 e1`]);
    respond(operation);
    respond(operation);
    expect(outcomes).toEqual(["done"]);
    expect(objecter.isIdle).toBe(true);
  });

  test("carries the lowest pending request number", () => {
    objecter.onMap(MAP, false);
    const [first, second, third] = [call(), call(), call()];
    objecter.flush();
    respond(second);
    call();
    objecter.flush();
    respond(first);
    call();
    objecter.flush();
    respond(third);
    call();
    objecter.flush();
    expect(messages.map(({ unanswered }) => unanswered)).toEqual([1, 1, 1, 1, 3, 4]);
  });

  test("is resent, along with later operations, at the first tick after its connection is lost", () => {
    objecter.onMap(MAP, false);
    const [first, second] = [call(), call()];
    objecter.flush();
    objecter.onError(first, 1, LOST);
    call();
    expect(flush()).toEqual([]);
    objecter.onError(second, 1, LOST);
    objecter.tick(100);
    expect(flush()).toEqual([1, 2, 3].map((number) => `osd.${primary} #${number} e1`));
  });

  test("ignores a response to an earlier attempt", () => {
    objecter.onMap(MAP, false);
    const operation = call();
    objecter.flush();
    objecter.onError(operation, 1, LOST);
    objecter.tick(100);
    objecter.flush();
    respond(operation, { type: "failed", code: "MISMATCH", step: 0, detail: "" }, 1);
    expect(outcomes).toEqual([]);
    respond(operation);
    expect(outcomes).toEqual(["done"]);
  });

  test("that gets a retarget response waits for the OSD's epoch, or for a tick if the client already has it", () => {
    objecter.onMap(MAP, false);
    const operation = call();
    objecter.flush();
    respond(operation, { type: "retarget", epoch: epoch(2) });
    objecter.tick(100);
    expect(flush()).toEqual([]);
    const next = moved(MAP, other);
    objecter.onMap(next, true);
    expect(flush()).toEqual([`osd.${other} #1 e2`]);
    respond(operation, { type: "retarget", epoch: epoch(2) });
    expect(flush()).toEqual([]);
    objecter.tick(200);
    expect(flush()).toEqual([`osd.${other} #1 e2`]);
  });

  test("that times out reports the reason", () => {
    const never = 'operation on "a" in pool 1 timed out; it was never sent';
    call("a", { deadlineMs: 50 });
    objecter.tick(100);
    expect(outcomes).toEqual([]);
    objecter.tick(200);
    expect(outcomes.splice(0)).toEqual([`${never}: no cluster map received yet`]);
    objecter.onMap(MAP, false);
    const operation = call("a", { deadlineMs: 250 });
    objecter.flush();
    objecter.onError(operation, 1, LOST);
    objecter.tick(300);
    objecter.tick(400);
    expect(outcomes.splice(0)).toEqual([
      'operation on "a" in pool 1 timed out; its outcome is unknown: connection reset',
    ]);
    objecter.onMap(flagged(MAP, "pause"), true);
    call("a", { deadlineMs: 450 });
    objecter.tick(500);
    objecter.tick(600);
    expect(outcomes).toEqual([`${never}: client I/O is paused (the pause flag is set)`]);
  });

  test("fails if the response lacks the data that it read", () => {
    objecter.onMap(MAP, false);
    const operation = call();
    objecter.flush();
    respond(operation, { ...DONE, results: [{ type: "data", length: 5 }] });
    expect(outcomes).toEqual([expect.stringContaining("was lost; read it again")]);
  });

  test("fails on a permanent error or an unexpected response", () => {
    objecter.onMap(MAP, false);
    const operation = call();
    objecter.flush();
    objecter.onError(operation, 1, new ClusterError("STORE_CORRUPT", "osd.1: corrupt"));
    const strange = call();
    objecter.flush();
    respond(strange, { type: "retarget", epoch: epoch(0) });
    objecter.tick(100);
    objecter.flush();
    respond(strange, { type: "listed", objects: [], cursor: undefined });
    expect(outcomes).toEqual(["osd.1: corrupt", "unexpected listed response from OSD"]);
  });
});

describe("a new map", () => {
  test("does not resend operations whose PG is unchanged", () => {
    objecter.onMap(MAP, false);
    call();
    objecter.flush();
    objecter.onMap(flagged(MAP, "noout"), true);
    expect(flush()).toEqual([]);
  });

  test("resends a PG's operations if its mapping changed or epochs were skipped", () => {
    objecter.onMap(MAP, false);
    call();
    call();
    objecter.flush();
    const away = moved(MAP, other);
    objecter.onMap(away, true);
    expect(flush()).toEqual([`osd.${other} #1 e2`, `osd.${other} #2 e2`]);
    const back = moved(away, undefined);
    objecter.onMap(back, true);
    expect(flush()).toEqual([`osd.${primary} #1 e3`, `osd.${primary} #2 e3`]);
    objecter.onMap(moved(moved(back, other), undefined), false);
    expect(flush()).toEqual([`osd.${primary} #1 e5`, `osd.${primary} #2 e5`]);
  });

  test("holds operations while their PG has no primary", () => {
    let map = MAP;
    for (const osd of [0, 1, 2]) map = published(map, withOsdUp(map, osd, false));
    objecter.onMap(map, false);
    call();
    expect(flush()).toEqual([]);
    objecter.onMap(published(map, withOsdUp(map, 1, true)), true);
    expect(flush()).toEqual(["osd.1 #1 e5"]);
  });

  test("fails operations on a deleted pool and sends those that waited for a new one", () => {
    objecter.onMap(MAP, false);
    call();
    call("a", { pool: poolId(2) });
    objecter.flush();
    objecter.onMap(withoutPool(MAP), true);
    call();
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
  for (let count = 0; count < MAX_PENDING_OPERATIONS; count++) call();
  expect(call()).toBeUndefined();
  expect(outcomes).toEqual([
    "too many pending operations (10000); this one was not sent, retry later",
  ]);
  objecter.failAll(new ClusterError("INTERRUPTED", "over"));
  expect(new Set(outcomes.slice(1))).toEqual(new Set(["over"]));
  expect(objecter.isIdle).toBe(true);
});
