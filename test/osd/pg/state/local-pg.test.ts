import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { epoch, osdId, poolId } from "../../../../cluster/base/ids.ts";
import { MemoryStore } from "../../../../cluster/kv/memory-store.ts";
import type { Write } from "../../../../cluster/kv/store.ts";
import { VERSION_ZERO } from "../../../../cluster/message/object-version.ts";
import type { Duplicate } from "../../../../osd/pg/state/duplicates.ts";
import { loadCopies, PgCopy } from "../../../../osd/pg/state/local-pg.ts";
import type { LogEntry, RequestId } from "../../../../osd/pg/state/log-entry.ts";
import { NOTHING_BACKFILLED } from "../../../../osd/pg/state/pg-info.ts";
import { PG_ROWS } from "../../../../osd/pg/state/pg-rows.ts";
import { entry, hashOf, v } from "../entries.ts";

const PG = { pool: poolId(1), seed: 2 };

const request = (number: number, unanswered = 0): RequestId => ({
  client: "client.a",
  number,
  unanswered,
});

/** A primary's copy and what it has on its disk. */
class StoredCopy {
  readonly copy = new PgCopy(PG);
  readonly store = new MemoryStore();

  async write(...rows: readonly Write[]): Promise<void> {
    await this.store.batch(rows);
  }

  loaded(nowMs = 0): Promise<PgCopy[]> {
    return loadCopies(this.store.iterate(PG_ROWS), nowMs);
  }
}

function everythingOf({ info, log, missing, duplicates }: PgCopy) {
  return {
    info,
    entries: log.after(log.tail),
    missing: [...missing].sort((left, right) => (left.object < right.object ? -1 : 1)),
    answers: [...duplicates]
      .map((answer) => answer.version.number)
      .sort((left, right) => left - right),
  };
}

type Step =
  | { readonly type: "append"; readonly count: number }
  | { readonly type: "trim" | "adopt"; readonly count: number }
  | { readonly type: "miss" | "find" | "lose"; readonly object: string }
  | { readonly type: "reset" | "interval" };

const object = fc.constantFrom("a", "b", "c");
const count = fc.integer({ min: 1, max: 100 });
const step: fc.Arbitrary<Step> = fc.oneof(
  fc.record({ type: fc.constant("append" as const), count }),
  fc.record({ type: fc.constantFrom("trim" as const, "adopt" as const), count }),
  fc.record({ type: fc.constantFrom("miss" as const, "find" as const, "lose" as const), object }),
  fc.record({ type: fc.constantFrom("reset" as const, "interval" as const) }),
);

/** By a client that has most of its answers, behind that base. */
function write({ log }: PgCopy, of: number, number: number, base = log.head): LogEntry {
  const object = "abc"[number % 3] as string;
  const asked = request(number, Math.max(0, number - 20));
  const before = log
    .after(log.tail)
    .filter((each) => each.object === object && each.version.number <= base.number);
  const prior = before.at(-1)?.version ?? log.tail;
  return entry(`${of}'${number}`, { object, prior, request: asked, objects: 1, bytes: number });
}

/** A copy that is being filled misses nothing of what it does not have yet. */
function isHeld(copy: PgCopy, object: string): boolean {
  return copy.holds({ object, hash: hashOf(object) });
}

/** The rows of one step. */
function* rowsOf(copy: PgCopy, each: Step, index: number): Generator<readonly Write[]> {
  const { head, tail } = copy.log;
  switch (each.type) {
    case "append":
      for (let place = 1; place <= each.count; place++) {
        yield [copy.append(write(copy, head.epoch, head.number + place), index)];
      }
      return;
    case "trim":
      yield copy.trimTo(Math.min(head.number, tail.number + each.count), { nowMs: index });
      return;
    case "adopt": {
      const base = copy.log.after(tail).at(-each.count)?.version ?? tail;
      const entries = [1, 2].map((place) => write(copy, head.epoch + 1, base.number + place, base));
      const counts = { objects: 3, bytes: 4 };
      yield copy.adopt({ base, entries, counts, duplicates: [] }, index).rows;
      return;
    }
    case "miss": {
      if (!isHeld(copy, each.object)) return;
      const { epoch: of, number } = copy.log.newestOf(each.object) ?? tail;
      const rows = [utf8("r")];
      yield [copy.missed(entry(`${of}'${number}`, { object: each.object, prior: v("1'0"), rows }))];
      return;
    }
    case "find":
      yield copy.found(each.object);
      return;
    case "lose":
      if (!isHeld(copy, each.object)) return;
      yield [
        copy.lost(
          { object: each.object, hash: hashOf(each.object) },
          copy.log.newestOf(each.object) ?? tail,
        ),
      ];
      return;
    case "reset": {
      yield copy.reset({
        version: head,
        backfilledTo: NOTHING_BACKFILLED,
        counts: { objects: 1, bytes: 2 },
      });
      return;
    }
    case "interval":
      yield [copy.set({ since: epoch(index), backfilledTo: undefined })];
  }
}

test("an OSD that starts again has the copy as it was after the last write that its disk has", async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 12 }), async (steps) => {
      const { copy, store } = new StoredCopy();
      await store.batch([copy.infoRow()]);
      for (const [index, each] of steps.entries()) {
        for (const rows of rowsOf(copy, each, index)) await store.batch(rows);
        const [loaded] = await loadCopies(store.iterate(PG_ROWS), index);
        expect(everythingOf(loaded as PgCopy)).toEqual(everythingOf(copy));
      }
    }),
  );
});

describe("what was answered to a request is known", () => {
  const isKnown = ({ log, duplicates }: PgCopy, number: number): boolean =>
    (log.ofRequest(request(number)) ?? duplicates.get(request(number))) !== undefined;
  const written = (head: number): PgCopy => {
    const copy = new PgCopy(PG);
    for (let number = 1; number <= head; number++) {
      copy.append(entry(`1'${number}`, { request: request(number) }), 0);
    }
    return copy;
  };
  const logOf = (copy: PgCopy, base = copy.log.tail) => ({
    base,
    entries: copy.log.after(base),
    counts: copy.info.counts,
    duplicates: [...copy.duplicates] as Duplicate[],
  });

  test("after the log has forgotten it, also to a copy that was filled from nothing (O4)", () => {
    const primary = written(200);
    primary.trimTo(100, { nowMs: 0 });
    const target = new PgCopy(PG);
    target.reset({
      version: primary.log.tail,
      backfilledTo: NOTHING_BACKFILLED,
      counts: primary.info.counts,
    });
    target.adopt(logOf(primary), 0);
    expect([1, 100, 101, 200].filter((number) => !isKnown(target, number))).toEqual([]);
  });

  test("by a copy that has forgotten more than the one whose log it takes over", () => {
    const [primary, member] = [written(200), written(199)];
    member.trimTo(150, { nowMs: 0 });
    member.adopt(logOf(primary, v("1'199")), 0);
    expect([1, 149, 150, 200].filter((number) => !isKnown(member, number))).toEqual([]);
  });

  test("until its client has it, and no longer", async () => {
    const stored = new StoredCopy();
    const { copy } = stored;
    await stored.write(copy.infoRow());
    for (let number = 1; number <= 200; number++) {
      const answered = number === 200 ? 190 : 0;
      await stored.write(
        copy.append(entry(`1'${number}`, { request: request(number, answered) }), 0),
      );
      if (number === 100) await stored.write(...copy.trimTo(90, { nowMs: 0 }));
    }
    expect(copy.duplicates.size).toBe(90);
    await stored.write(...copy.trimTo(195, { nowMs: 0 }));
    expect(copy.duplicates.size).toBe(6);
    const [loaded] = await stored.loaded();
    expect(loaded?.duplicates.size).toBe(6);
  });
});

test("PGs are told apart, and one without a write is there, too", async () => {
  const store = new MemoryStore();
  const copies = [1, 2, 256].map((seed) => new PgCopy({ ...PG, seed }));
  for (const copy of copies) {
    copy.set({
      pastIntervals: [{ first: epoch(1), last: epoch(2), acting: [osdId(1)], primary: osdId(1) }],
    });
    await store.batch([copy.infoRow()]);
  }
  await store.batch([(copies[1] as PgCopy).append(entry("1'1"), 0)]);
  const loaded = await loadCopies(store.iterate(PG_ROWS), 0);
  expect(loaded.map(({ name, log }) => [name, log.size])).toEqual([
    ["1.1", 0],
    ["1.2", 1],
    ["1.100", 0],
  ]);
  expect(loaded.map(({ info }) => info.pastIntervals.length)).toEqual([1, 1, 1]);
  expect(loaded[0]?.log.head).toEqual(VERSION_ZERO);
});
