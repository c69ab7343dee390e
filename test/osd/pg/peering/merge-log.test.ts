import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import {
  isSameVersion,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../../cluster/message/object-version.ts";
import { adoptLog } from "../../../../osd/pg/peering/merge-log.ts";
import type { LogEntry } from "../../../../osd/pg/state/log-entry.ts";
import { MissingSet } from "../../../../osd/pg/state/missing-set.ts";
import { PgLog } from "../../../../osd/pg/state/pg-log.ts";
import { entry, v } from "../entries.ts";

const { KELP_LONG } = process.env;

const everything = (): boolean => true;

describe("a write that nobody else followed is taken back", () => {
  test("by getting the object as it was before it", () => {
    const log = new PgLog(v("1'1"), [
      entry("2'2", { prior: v("1'1") }),
      entry("2'3", { prior: v("2'2") }),
    ]);
    const missing = new MissingSet();
    const { removed } = adoptLog({ log, missing }, { base: v("1'1"), entries: [] }, everything);
    expect(removed).toEqual([]);
    expect(missing.get("o")).toMatchObject({ need: v("1'1"), have: undefined });
  });

  test("by removing what it made", () => {
    const log = new PgLog(v("1'1"), [entry("2'2"), entry("2'3", { prior: v("2'2") })]);
    const missing = new MissingSet();
    const { removed } = adoptLog({ log, missing }, { base: v("1'1"), entries: [] }, everything);
    expect(removed.map(({ object }) => object)).toEqual(["o"]);
    expect(missing.size).toBe(0);
  });

  test("not at all where a backfill has not come to yet (O6)", () => {
    const log = new PgLog(v("1'1"), [entry("2'2", { prior: v("1'1") })]);
    const missing = new MissingSet();
    const adopted = { base: v("1'1"), entries: [entry("3'2", { object: "p" })] };
    const { removed, touched } = adoptLog({ log, missing }, adopted, () => false);
    expect([removed, [...touched], missing.size, log.head]).toEqual([[], [], 0, v("3'2")]);
  });
});

const OBJECTS = ["a", "b", "c"];

interface Write {
  readonly object: string;
  readonly kind: "whole" | "rows" | "removal";
}
const write: fc.Arbitrary<Write> = fc.record({
  object: fc.constantFrom(...OBJECTS),
  kind: fc.constantFrom("whole" as const, "rows" as const, "rows" as const, "removal" as const),
});
const writes = fc.array(write, { maxLength: 6 });

/** What an object is: the version that made it, and that of each of its rows. */
interface Content {
  readonly version: ObjectVersion;
  readonly whole: ObjectVersion;
  readonly rows: Readonly<Record<string, ObjectVersion>>;
}
type Objects = Map<string, Content>;

/** A copy of a PG and what is really on its disk. */
class ToyCopy {
  log = new PgLog();
  readonly missing = new MissingSet();
  readonly objects: Objects = new Map();

  /** As a primary carries out a write. */
  write({ object, kind }: Write, of: number): void {
    const before = this.objects.get(object);
    const version = v(`${of}'${this.log.head.number + 1}`);
    const row = `${version.number % 3}`;
    const isOfRows = kind === "rows" && before !== undefined;
    this.log.append(
      entry(`${of}'${version.number}`, {
        object,
        prior: before?.version ?? VERSION_ZERO,
        isRemoval: kind === "removal",
        rows: isOfRows ? [utf8(row)] : undefined,
      }),
    );
    if (kind === "removal") this.objects.delete(object);
    else if (isOfRows) {
      this.objects.set(object, { ...before, version, rows: { ...before.rows, [row]: version } });
    } else this.objects.set(object, { version, whole: version, rows: {} });
  }

  /** Takes over the log of another one, from the newest entry that both have. */
  adopt(other: ToyCopy): void {
    const common = [...other.log.after(VERSION_ZERO)]
      .reverse()
      .find(({ version }) => this.log.reaches(version));
    const base = common?.version ?? VERSION_ZERO;
    const adopted = { base, entries: other.log.after(base) };
    for (const { object } of adoptLog(this, adopted, everything).removed) {
      this.objects.delete(object);
    }
  }

  /** Gets some of what it misses, as recovery does: rows alone where that is said to be enough (O7). */
  recover(from: Objects, isWanted: (object: string) => boolean): void {
    for (const { object, need, have, rows } of [...this.missing]) {
      const source = from.get(object);
      if (!isWanted(object) || source === undefined || !isSameVersion(source.version, need))
        continue;
      const own = this.objects.get(object);
      if (have === undefined) this.objects.set(object, source);
      else {
        expect(own?.version).toEqual(have);
        const names = rows.map((row) => Buffer.from(row).toString());
        const got = Object.fromEntries(
          names.map((name) => [name, source.rows[name] as ObjectVersion]),
        );
        this.objects.set(object, {
          ...(own as Content),
          version: need,
          rows: { ...own?.rows, ...got },
        });
      }
      this.missing.delete(object);
    }
  }
}

/** What there is by the log alone. */
function told(entries: readonly LogEntry[]): Map<string, ObjectVersion> {
  const objects = new Map<string, ObjectVersion>();
  for (const { object, version, isRemoval } of entries) {
    if (isRemoval) objects.delete(object);
    else objects.set(object, version);
  }
  return objects;
}

function expectConsistent(copy: ToyCopy): void {
  const objects = told(copy.log.after(VERSION_ZERO));
  for (const object of OBJECTS) {
    const is = copy.missing.get(object)?.need ?? copy.objects.get(object)?.version;
    expect([object, is]).toEqual([object, objects.get(object)]);
  }
}

test("whatever logs parted, each copy ends with the log that counts, and has its objects or knows that it misses them", () => {
  const round = fc.record({
    common: writes,
    own: fc.tuple(writes, writes, writes),
    leader: fc.nat(2),
    recovered: fc.subarray(OBJECTS),
  });
  fc.assert(
    fc.property(fc.array(round, { maxLength: 4 }), (rounds) => {
      const copies = [new ToyCopy(), new ToyCopy(), new ToyCopy()];
      let now = 0;
      for (const { common, own, leader, recovered } of rounds) {
        now += 1;
        // A primary has what it writes to, so it recovers first; then it is the one whose log counts.
        const first = copies[leader] as ToyCopy;
        const sources = copies.filter((copy) => copy !== first);
        for (const { objects } of sources) first.recover(objects, everything);
        if (first.missing.size > 0) return;
        for (const each of common) first.write(each, now);
        for (const copy of sources) {
          copy.adopt(first);
          expect(copy.log.after(VERSION_ZERO)).toEqual(first.log.after(VERSION_ZERO));
          expectConsistent(copy);
          copy.recover(first.objects, (object) => recovered.includes(object));
          expectConsistent(copy);
        }
        // Then each goes on alone in an interval of its own, and nobody follows: those writes are to be taken back.
        for (const [index, copy] of copies.entries()) {
          now += 1;
          const isReady = ({ object }: Write): boolean => !copy.missing.has(object);
          for (const each of (own[index] ?? []).filter(isReady)) copy.write(each, now);
        }
      }
      const [first, ...others] = copies as [ToyCopy, ToyCopy, ToyCopy];
      if (first.missing.size > 0) return;
      for (const copy of others) {
        copy.adopt(first);
        copy.recover(first.objects, everything);
        expect(copy.missing.size).toBe(0);
        expect(copy.objects).toEqual(first.objects);
      }
    }),
    { numRuns: KELP_LONG ? 100_000 : 300 },
  );
});
