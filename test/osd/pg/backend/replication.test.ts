import { setImmediate as flushMicrotasks } from "node:timers/promises";
import * as fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { EMPTY_BYTES } from "../../../../cluster/base/bytes.ts";
import { epoch, type OsdId, osdId } from "../../../../cluster/base/ids.ts";
import { Interval, IntervalEnded } from "../../../../osd/pg/backend/interval.ts";
import type { PgHost } from "../../../../osd/pg/backend/pg-host.ts";
import { PgPeer } from "../../../../osd/pg/backend/pg-peer.ts";
import {
  type ReplicaAck,
  ReplicaStream,
  type ReplicatedWrite,
  Replication,
} from "../../../../osd/pg/backend/replication.ts";
import { MAX_BATCH_WRITES } from "../../../../osd/pg/message/peer-messages.ts";
import { LocalPg } from "../../../../osd/pg/state/local-pg.ts";
import { NOTHING_BACKFILLED } from "../../../../osd/pg/state/pg-info.ts";
import type { OpenObject } from "../../../../osd/store/object-store.ts";
import type { ObjectChange } from "../../../../osd/types/object-change.ts";
import { virtualClock } from "../../../harness/virtual-clock.ts";
import { Scheduler } from "../../../sim/engine/scheduler.ts";
import { entry, MAPPING } from "../entries.ts";
import { changeOf, POOL } from "../stored-objects.ts";

const [REPLICA, TARGET] = [osdId(1), osdId(2)];

let scheduler: Scheduler;
let replication: Replication;
let interval: Interval;
let local: LocalPg;
/** Callbacks that complete the primary's own commits, in write order. */
let syncs: (() => void)[];
/** For each write sent, its recipient and whether it carried data as well as the entry. */
let sent: [osd: number, isWithData: boolean][];
let committed: string[];
/** Reports the object of the latest write as corrupt on the primary. */
let reportCorruption: () => void;
let repair: () => void;

beforeEach(() => {
  scheduler = new Scheduler();
  const clock = virtualClock(scheduler);
  [syncs, sent, committed] = [[], [], []];
  const host: Partial<PgHost> = {
    clock,
    recordCommit: () => {},
    settings: { pgLogEntries: 50 } as PgHost["settings"],
    sender: { nonce: 1, epoch: epoch(1) },
    store: {
      commit: ({ onCorrupt = () => {} }) => {
        reportCorruption = onCorrupt;
        return new Promise<void>((resolve) => syncs.push(resolve));
      },
    } as Partial<PgHost["store"]> as PgHost["store"],
    send: (osd, message) => {
      if (message.type !== "replicate") return true;
      for (const { change } of message.writes) sent.push([osd, change !== undefined]);
      return true;
    },
  };
  interval = new Interval(epoch(1), MAPPING, clock);
  const peers = [new PgPeer(REPLICA, undefined), new PgPeer(TARGET, NOTHING_BACKFILLED)];
  local = new LocalPg({ pool: POOL, seed: 0 });
  const startRepair = () =>
    new Promise<void>((resolve) => {
      repair = resolve;
    });
  replication = new Replication(host as PgHost, local, interval, peers, startRepair);
});

function ackFrom(osd: OsdId, number: number): void {
  replication.handleAck(osd, ack(number));
}

function write(number: number, name = "o"): void {
  const planned = {
    object: {} as OpenObject,
    entry: entry(`1'${number}`, { object: name }),
    change: changeOf({}),
    payload: [EMPTY_BYTES],
  };
  replication.submit(planned).then(
    () => committed.push(`${number}`),
    (error: unknown) =>
      committed.push(error instanceof IntervalEnded ? `${number} unknown` : "unexpected error"),
  );
}

test("a write commits once it is durable on every replica and backfill target", async () => {
  for (const number of [1, 2]) write(number);
  await scheduler.run(() => false, 1);
  expect(sent).toEqual([
    [REPLICA, true],
    [REPLICA, true],
    [TARGET, false],
    [TARGET, false],
  ]);
  for (const sync of syncs) sync();
  ackFrom(REPLICA, 2);
  await flushMicrotasks();
  expect(committed).toEqual([]);
  ackFrom(TARGET, 1);
  await flushMicrotasks();
  expect(committed).toEqual(["1"]);
  ackFrom(TARGET, 2);
  await flushMicrotasks();
  expect(committed).toEqual(["1", "2"]);
});

test("a write commits even if its local sync completes before an earlier one", async () => {
  for (const number of [1, 2]) write(number);
  syncs[1]?.();
  await flushMicrotasks();
  syncs[0]?.();
  await flushMicrotasks();
  for (const osd of [REPLICA, TARGET]) ackFrom(osd, 2);
  await flushMicrotasks();
  expect(committed).toEqual(["1", "2"]);
});

test("a write to an object that is corrupt on the primary commits after the repair", async () => {
  write(1);
  reportCorruption();
  write(2, "another");
  for (const sync of syncs) sync();
  for (const osd of [REPLICA, TARGET]) ackFrom(osd, 2);
  await flushMicrotasks();
  expect(committed).toEqual([]);
  repair();
  await flushMicrotasks();
  expect(committed).toEqual(["1", "2"]);
});

test("a read waits only for in-flight writes to its own object (O3)", async () => {
  write(1, "a");
  write(2, "b");
  const read = replication.untilObjectCommitted("a")?.then(() => committed.push("read"));
  expect(replication.untilObjectCommitted("c")).toBeUndefined();
  for (const sync of syncs) sync();
  for (const osd of [REPLICA, TARGET]) ackFrom(osd, 1);
  await read;
  expect(committed).toEqual(["1", "read"]);
  expect(replication.untilObjectCommitted("a")).toBeUndefined();
  expect(replication.untilObjectCommitted("b")).toBeDefined();
});

test("in-flight writes have an unknown outcome when the interval ends", async () => {
  write(1);
  interval.end();
  for (const sync of syncs) sync();
  for (const osd of [REPLICA, TARGET]) ackFrom(osd, 1);
  await flushMicrotasks();
  expect(committed).toEqual(["1 unknown"]);
  await expect(replication.untilAllCommitted()).rejects.toBeInstanceOf(IntervalEnded);
});

test("a write is not committed until the primary's own disk has it", async () => {
  write(1);
  for (const osd of [REPLICA, TARGET]) ackFrom(osd, 1);
  await flushMicrotasks();
  expect(committed).toEqual([]);
  syncs[0]?.();
  await flushMicrotasks();
  expect(committed).toEqual(["1"]);
});

test("a read waits for the second write to an object after the first has committed", async () => {
  for (const number of [1, 2]) write(number);
  for (const sync of syncs) sync();
  for (const osd of [REPLICA, TARGET]) ackFrom(osd, 1);
  await flushMicrotasks();
  const read = replication.untilObjectCommitted("o")?.then(() => committed.push("read"));
  for (const osd of [REPLICA, TARGET]) ackFrom(osd, 2);
  await read;
  expect(committed).toEqual(["1", "2", "read"]);
});

test("the PG log keeps uncommitted entries beyond its configured length", () => {
  for (let number = 1; number <= 200; number++) write(number);
  // Peering needs these entries to roll back the writes if they turn out to be divergent.
  expect(local.log.at(1)).toBeDefined();
});

const MIB = 1 << 20;

function replicatedWrite(number: number, size = 0): ReplicatedWrite {
  const payload = new Uint8Array(size);
  return { entry: entry(`1'${number}`), change: undefined, payload, trimTo: 0 };
}

function ack(appliedUpTo: number, hasGap = false, loggedUpTo = appliedUpTo): ReplicaAck {
  return { appliedUpTo, loggedUpTo, hasGap };
}

/** Creates a stream with three queued writes of `size` bytes. `sent` lists what it has sent. */
function streamWithWrites(size: number, requestAck = (_: number) => {}) {
  const sent: number[] = [];
  const stream = new ReplicaStream(
    0,
    ([
      {
        entry: { version },
      },
    ]) => sent.push(version.number) > 0,
    requestAck,
  );
  for (const number of [1, 2, 3]) stream.push(replicatedWrite(number, size), 0);
  stream.flush();
  return { stream, sent };
}

describe("ReplicaStream", () => {
  test("sends immediately until the window is full", () => {
    const { stream, sent } = streamWithWrites(10 * MIB);
    expect(sent).toEqual([1]);
    stream.handleAck(ack(1), 5);
    expect(sent).toEqual([1, 2]);
    stream.handleAck(ack(3), 6);
    expect(stream.ackedNumber).toBe(3);
  });

  test("keeps sending while logged writes wait for a repair", () => {
    const { stream, sent } = streamWithWrites(10 * MIB);
    stream.handleAck(ack(0, false, 1), 5);
    stream.handleAck(ack(0, false, 2), 6);
    expect([sent, stream.ackedNumber]).toEqual([[1, 2, 3], 0]);
  });

  test("requests an ack once a second instead of resending", () => {
    const requested: number[] = [];
    const { stream, sent } = streamWithWrites(6 * MIB, (number) => void requested.push(number));
    for (const nowMs of [999, 1_000, 1_999, 2_000]) stream.tick(nowMs);
    expect({ sent, requested }).toEqual({ sent: [1, 2], requested: [2, 2] });
  });

  test("resends from the last ack after a gap", () => {
    const { stream, sent } = streamWithWrites(0);
    stream.handleAck(ack(1, true), 10);
    expect(sent).toEqual([1, 2, 3, 2, 3]);
  });

  test("resends once for a gap that several queued requests report", () => {
    const { stream, sent } = streamWithWrites(0);
    for (const nowMs of [1_000, 2_000, 3_000]) stream.tick(nowMs);
    for (const nowMs of [3_500, 4_500, 5_500]) {
      stream.tick(nowMs);
      stream.handleAck(ack(1, true), nowMs);
    }
    expect(sent.splice(0)).toEqual([1, 2, 3, 2, 3]);
    // This answers a request that followed the resend, which was therefore lost too.
    stream.handleAck(ack(1, true), 6_000);
    expect(sent).toEqual([2, 3]);
  });

  test("lost requests do not delay the resend after a later gap", () => {
    const { stream, sent } = streamWithWrites(0);
    for (const nowMs of [1_000, 2_000, 3_000]) stream.tick(nowMs);
    for (const each of [ack(1, true), ack(2), ack(2, true)]) stream.handleAck(each, 3_000);
    expect(sent).toEqual([1, 2, 3, 2, 3, 3]);
  });

  test("retries on the next tick if the transport rejects a write", () => {
    const sent: number[] = [];
    let isOpen = false;
    const stream = new ReplicaStream(
      0,
      ([
        {
          entry: { version },
        },
      ]) => isOpen && sent.push(version.number) > 0,
      () => {},
    );
    stream.push(replicatedWrite(1), 0);
    stream.flush();
    isOpen = true;
    stream.tick(100);
    expect(sent).toEqual([1]);
  });
});

describe("batching", () => {
  let stream: ReplicaStream;
  /** The write numbers in each message. */
  let batches: number[][];
  let count: number;
  beforeEach(() => {
    [batches, count] = [[], 0];
    const deliver = (batch: readonly ReplicatedWrite[]) =>
      batches.push(batch.map((write) => write.entry.version.number)) > 0;
    stream = new ReplicaStream(0, deliver, () => {});
  });

  interface Overrides {
    readonly entry?: Partial<ReplicatedWrite["entry"]>;
    readonly change?: Partial<ObjectChange>;
  }

  /** Queues writes that set an omap entry of an existing object. */
  function push(writes: number, overrides: Overrides = {}): void {
    const change = {
      ...changeOf({ omapEntries: { k: "v" } }),
      resetsObject: false,
      ...overrides.change,
    };
    const fields = { omapKeys: [], sizeDelta: 2, ...overrides.entry };
    for (let index = 0; index < writes; index++) {
      stream.push(
        { entry: entry(`1'${++count}`, fields), change, payload: EMPTY_BYTES, trimTo: 0 },
        0,
      );
    }
  }

  const recordOfSize = (size: number): Overrides => ({
    change: { omapEntries: [{ key: EMPTY_BYTES, value: new Uint8Array(size) }] },
  });

  test.each([
    ["the ack", () => stream.handleAck(ack(2), 1)],
    ["the next tick", () => stream.tick(1)],
  ])("writes behind an unacknowledged batch accumulate until %s", (_, release) => {
    for (const writes of [2, 1, 1]) {
      push(writes);
      stream.flush();
    }
    expect(batches.splice(0)).toEqual([[1, 2]]);
    release();
    expect(batches).toEqual([[3, 4]]);
  });

  test.each<[string, Overrides]>([
    ["changes another object", { entry: { object: "other" } }],
    ["changes more than xattrs and omap entries", { entry: { omapKeys: undefined } }],
  ])("a write that %s is sent alone", (_, overrides) => {
    push(2);
    push(1, overrides);
    push(2);
    stream.tick(1);
    expect(batches).toEqual([[1, 2], [3], [4, 5]]);
  });

  test.each([
    ["count", 2 * MAX_BATCH_WRITES, 0, [MAX_BATCH_WRITES, MAX_BATCH_WRITES]],
    ["size", 5, 100 << 10, [2, 2]],
    ["size with one write", 2, MIB, [1, 1]],
  ])("a batch that is full by %s does not wait for an ack", (_, writes, size, expected) => {
    push(writes, recordOfSize(size));
    stream.flush();
    expect(batches.map(({ length }) => length)).toEqual(expected);
  });
});

type Event = "push" | "arrive" | "swap" | "lose" | "repeat" | "ack" | "loseAck";
const event = fc.constantFrom<Event>(
  "push",
  "push",
  "arrive",
  "arrive",
  "swap",
  "lose",
  "repeat",
  "ack",
  "loseAck",
);

test("a replica receives all writes in order despite loss, duplication and reordering", async () => {
  await fc.assert(
    fc.property(fc.array(event, { maxLength: 80 }), (events) => {
      const inFlight: number[] = [];
      const acks: { readonly number: number; readonly hasGap: boolean }[] = [];
      const stream = new ReplicaStream(
        0,
        ([
          {
            entry: { version },
          },
        ]) => inFlight.push(version.number) > 0,
        (sentUpTo) => void acks.push({ number: applied, hasGap: sentUpTo > applied }),
      );
      let [pushed, applied, nowMs] = [0, 0, 0];
      /** Models a replica: it accepts only the next write and acks its position. */
      const arrive = (): void => {
        const number = inFlight.shift();
        if (number === undefined) return;
        const hasGap = number > applied + 1;
        if (number === applied + 1) applied += 1;
        acks.push({ number: applied, hasGap });
      };
      const deliverAck = (): void => {
        const next = acks.shift();
        if (next !== undefined) stream.handleAck(ack(next.number, next.hasGap), nowMs);
        expect(stream.ackedNumber).toBeLessThanOrEqual(applied);
      };
      const act: Record<Event, () => void> = {
        push: () => stream.push(replicatedWrite(++pushed), nowMs),
        arrive,
        swap: () => inFlight.push(...inFlight.splice(0, 1)),
        lose: () => inFlight.shift(),
        repeat: () => inFlight.push(...inFlight.slice(0, 1)),
        ack: deliverAck,
        loseAck: () => acks.shift(),
      };
      for (const each of events) {
        nowMs += 10;
        act[each]();
        stream.tick(nowMs);
      }
      // The network recovers.
      for (let round = 0; round < 3 && stream.ackedNumber < pushed; round++) {
        nowMs += 1_000;
        stream.tick(nowMs);
        while (inFlight.length > 0) arrive();
        while (acks.length > 0) deliverAck();
      }
      expect([applied, stream.ackedNumber]).toEqual([pushed, pushed]);
    }),
    { numRuns: 500 },
  );
});
