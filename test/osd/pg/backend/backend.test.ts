import { setImmediate as flushMicrotasks } from "node:timers/promises";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { epoch } from "../../../../cluster/base/ids.ts";
import { ObjectLocks } from "../../../../cluster/base/object-locks.ts";
import {
  countChunkObjects,
  MAX_CHUNK_BYTES,
  WriteBlocker,
} from "../../../../osd/pg/backend/chunk.ts";
import { Interval, IntervalEnded } from "../../../../osd/pg/backend/interval.ts";
import { PgWriter } from "../../../../osd/pg/backend/pg-writer.ts";
import { LocalPg } from "../../../../osd/pg/state/local-pg.ts";
import { loadLocalPgs } from "../../../../osd/pg/state/pg-loader.ts";
import type { ListedObject, ObjectStore, OpenObject } from "../../../../osd/store/object-store.ts";
import { positionOf } from "../../../../osd/store/position.ts";
import type { ObjectRef } from "../../../../osd/types/log-entry.ts";
import { virtualClock } from "../../../harness/virtual-clock.ts";
import { Scheduler } from "../../../sim/engine/scheduler.ts";
import { createMemoryObjectStore } from "../../store/memory-object-store.ts";
import { entry, hashOf, MAPPING, v } from "../entries.ts";
import { corruptStore, getObject, keyOf, POOL, putObject } from "../stored-objects.ts";

describe("PgWriter", () => {
  const PG = { pool: POOL, seed: 0 };
  const fail = (error: unknown): never => {
    throw error;
  };

  /** Wraps a store so that opening an object blocks until the test calls `open`. */
  function withDelayedOpen(store: ObjectStore) {
    let open = (): void => {};
    const opened = new Promise<void>((resolve) => {
      open = resolve;
    });
    const slow: Partial<ObjectStore> = {
      openNow: () => undefined,
      open: (key) => opened.then(() => store.open(key)),
      openForReplace: (key) => store.openForReplace(key),
      commit: (transaction) => store.commit(transaction),
    };
    return { store: slow as ObjectStore, open };
  }

  test("commits transactions in order even if the first one waits for its object", async () => {
    const { store, open } = withDelayedOpen(await createMemoryObjectStore());
    const local = new LocalPg(PG);
    const writer = new PgWriter(store, local, fail);
    const order: string[] = [];
    const first = writer
      .apply([keyOf("o")], () => ({ records: [] }))
      .then(() => order.push("first"));
    const second = writer.write([local.infoWrite()]).then(() => order.push("second"));
    open();
    await Promise.all([first, second]);
    expect(order).toEqual(["first", "second"]);
  });

  test("a queued info update matches the log after intervening client writes", async () => {
    const memory = await createMemoryObjectStore();
    const { store, open } = withDelayedOpen(memory);
    const local = new LocalPg(PG);
    const writer = new PgWriter(store, local, fail);
    await memory.commit({ sequencer: local.name, records: [local.infoWrite()] });
    const waiting = writer.apply([keyOf("o")], () => ({ records: [] }));
    const updated = writer.updateInfo({ lastIntervalStarted: epoch(7) });
    for (let number = 1; number <= 200; number++) {
      const records = [local.append(entry(`1'${number}`), 0), ...local.trimTo(number - 50, 0)];
      void memory.commit({ sequencer: local.name, records });
    }
    open();
    await Promise.all([waiting, updated]);
    const [loaded] = (await loadLocalPgs(memory, epoch(1), 0)).localPgs;
    expect(loaded?.info).toEqual(local.info);
    expect(loaded?.log.tail).toEqual(v("1'128"));
  });

  test("corruption is fatal only for a transaction that needs the old object", async () => {
    const memory = await createMemoryObjectStore();
    await putObject(memory, "o", { omapEntries: { a: "1" } });
    const store: Partial<ObjectStore> = {
      ...corruptStore(),
      openForReplace: (key) => memory.openForReplace(key),
      commit: (transaction) => memory.commit(transaction),
    };
    const failures: unknown[] = [];
    const writer = new PgWriter(store as ObjectStore, new LocalPg(PG), (error) =>
      failures.push(error),
    );
    const seen: (readonly OpenObject[])[] = [];
    await writer.apply([keyOf("o")], (objects) => ({ records: [], seen: seen.push(objects) }), {
      onCorrupt: () => {},
    });
    expect(seen[0]?.[0]?.head).toBeUndefined();
    await writer.remove([{ object: "o", hash: hashOf("o") }], []);
    expect(await getObject(memory, "o")).toBeUndefined();
    expect(failures).toEqual([]);
    await expect(writer.apply([keyOf("o")], () => ({}))).rejects.toThrow("checksum mismatch");
    expect(failures).toHaveLength(1);
  });
});

describe("an object lock", () => {
  test("is shared between readers and exclusive for a writer", async () => {
    const locks = new ObjectLocks();
    expect(locks.acquire("o", false)).toBeUndefined();
    expect(locks.acquire("o", false)).toBeUndefined();
    expect(locks.acquire("other", true)).toBeUndefined();
    const entered: string[] = [];
    void locks.acquire("o", true)?.then(() => entered.push("writer"));
    // A reader that arrives after a writer does not overtake it.
    void locks.acquire("o", false)?.then(() => entered.push("reader"));
    locks.release("o");
    await flushMicrotasks();
    expect(entered).toEqual([]);
    locks.release("o");
    await flushMicrotasks();
    expect(entered).toEqual(["writer"]);
    locks.release("o");
    await flushMicrotasks();
    expect(entered).toEqual(["writer", "reader"]);
  });

  test("throws if released when not held", () => {
    const locks = new ObjectLocks();
    expect(locks.acquire("o", true)).toBeUndefined();
    locks.release("o");
    expect(() => locks.release("o")).toThrow("held");
  });
});

test("ObjectLocks grants every request in FIFO order and keeps writers exclusive", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.boolean(), { maxLength: 20 }),
      fc.iterator(fc.nat(3)),
      async (kinds, pauses) => {
        const locks = new ObjectLocks();
        const order: number[] = [];
        const inside = { readers: 0, writers: 0 };
        const work = async (index: number, isExclusive: boolean): Promise<void> => {
          await locks.acquire("o", isExclusive);
          order.push(index);
          const kind = isExclusive ? "writers" : "readers";
          inside[kind] += 1;
          expect(inside.writers === 0 || (inside.writers === 1 && inside.readers === 0)).toBe(true);
          const { value: turns = 0 } = pauses.next();
          for (let turn = 0; turn < turns; turn++) await Promise.resolve();
          inside[kind] -= 1;
          locks.release("o");
        };
        await Promise.all(kinds.map((isExclusive, index) => work(index, isExclusive)));
        expect(order).toEqual(kinds.map((_, index) => index));
      },
    ),
  );
});

test.each([
  ["covers the rest of the range if few small objects remain", 31, 1, undefined],
  ["ends after 32 objects", 40, 1, 32],
  ["ends after the object that reaches the size limit", 10, MAX_CHUNK_BYTES / 2, 2],
])("a chunk %s", (_, length, size, count) => {
  const listed = Array.from({ length }, () => ({ size }) as ListedObject);
  expect(countChunkObjects(listed, () => true)).toBe(count);
});

const objectWithHash = (hash: number): ObjectRef => ({ object: "o", hash });
/** In position order, which sorts by the bit-reversed hash. */
const [first, second, last] = [objectWithHash(0), objectWithHash(2), objectWithHash(1)];
const at = ({ object, hash }: ObjectRef): Uint8Array => positionOf({ hash, name: object });

test("WriteBlocker blocks writes to a chunk and drains earlier writes before comparing it", async () => {
  const events: string[] = [];
  let commit = (): void => {};
  const committed = new Promise<void>((resolve) => {
    commit = resolve;
  });
  const writeBlocker = new WriteBlocker({ untilAllCommitted: () => committed });
  let finish = (): void => {};
  const compared = writeBlocker.withWritesBlocked({ from: at(second), until: at(last) }, () => {
    events.push("compares");
    return new Promise<void>((resolve) => {
      finish = resolve;
    });
  });
  const isBlocked = (object: ObjectRef) => writeBlocker.untilUnblocked(object) !== undefined;
  expect([first, second, last].map(isBlocked)).toEqual([false, true, false]);
  void writeBlocker.untilUnblocked(second)?.then(() => events.push("writes"));
  await flushMicrotasks();
  expect(events).toEqual([]);
  commit();
  await flushMicrotasks();
  expect(events).toEqual(["compares"]);
  finish();
  await compared;
  await flushMicrotasks();
  expect(events).toEqual(["compares", "writes"]);
  expect(writeBlocker.untilUnblocked(second)).toBeUndefined();
});

test("WriteBlocker blocks one chunk at a time and unblocks it after a failure", async () => {
  const writeBlocker = new WriteBlocker({ untilAllCommitted: () => Promise.resolve() });
  const events: string[] = [];
  const block = (name: string, outcome: () => Promise<void>): Promise<void> =>
    writeBlocker.withWritesBlocked({ from: at(first), until: undefined }, async () => {
      events.push(`${name} begins`);
      await outcome();
      events.push(`${name} ends`);
    });
  const failure = (): Promise<void> => Promise.reject(new Error("the replica is down"));
  const all = await Promise.allSettled([
    block("a", flushMicrotasks),
    block("b", failure),
    block("c", flushMicrotasks),
  ]);
  expect(all.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled"]);
  expect(events).toEqual(["a begins", "a ends", "b begins", "c begins", "c ends"]);
  expect(writeBlocker.untilUnblocked(first)).toBeUndefined();
});

function createInterval(): { readonly interval: Interval; readonly scheduler: Scheduler } {
  const scheduler = new Scheduler();
  return { interval: new Interval(epoch(5), MAPPING, virtualClock(scheduler)), scheduler };
}

describe("ending an interval", () => {
  test("rejects current and future waiters", async () => {
    const { interval } = createInterval();
    const never = new Promise<void>(() => {});
    const waiting = [interval.waitFor(never), interval.sleep(1_000)];
    interval.end();
    for (const each of [...waiting, interval.waitFor(never), interval.sleep(1)]) {
      await expect(each).rejects.toBeInstanceOf(IntervalEnded);
    }
    expect(() => interval.throwIfEnded()).toThrow(IntervalEnded);
    expect(interval.signal.reason).toBeInstanceOf(IntervalEnded);
  });

  test("calls each callback once and skips unregistered ones", () => {
    const { interval } = createInterval();
    const calls: string[] = [];
    interval.onEnd(() => calls.push("first"));
    interval.onEnd(() => calls.push("second"))();
    interval.end();
    interval.end();
    interval.onEnd(() => calls.push("late"));
    expect(calls).toEqual(["first", "late"]);
  });

  test("does not affect promises that have already settled", async () => {
    const { interval, scheduler } = createInterval();
    const results = Promise.all([interval.waitFor(Promise.resolve(7)), interval.sleep(10)]);
    await scheduler.run(() => false, 10);
    expect(await results).toEqual([7, undefined]);
    interval.end();
    await expect(interval.waitFor(Promise.reject(new Error("why")))).rejects.toThrow(IntervalEnded);
  });
});
