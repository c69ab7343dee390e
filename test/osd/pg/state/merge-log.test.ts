import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import {
  isSameVersion,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../../cluster/message/object-version.ts";
import { mergeLog } from "../../../../osd/pg/state/merge-log.ts";
import { MissingSet } from "../../../../osd/pg/state/missing-set.ts";
import { PgLog } from "../../../../osd/pg/state/pg-log.ts";
import type { LogEntry } from "../../../../osd/types/log-entry.ts";
import { entry, v } from "../entries.ts";

const { KELP_LONG } = process.env;

const everything = (): boolean => true;

describe("a divergent entry", () => {
  test("makes the object's prior version missing", () => {
    const log = new PgLog(v("1'1"), [
      entry("2'2", { prior: v("1'1") }),
      entry("2'3", { prior: v("2'2") }),
    ]);
    const missing = new MissingSet();
    const { removed } = mergeLog({ log, missing }, { base: v("1'1"), entries: [] }, everything);
    expect(removed).toEqual([]);
    expect(missing.get("o")).toMatchObject({ need: v("1'1"), have: undefined });
  });

  test("that created the object removes it", () => {
    const log = new PgLog(v("1'1"), [entry("2'2"), entry("2'3", { prior: v("2'2") })]);
    const missing = new MissingSet();
    const { removed } = mergeLog({ log, missing }, { base: v("1'1"), entries: [] }, everything);
    expect(removed.map(({ object }) => object)).toEqual(["o"]);
    expect(missing.size).toBe(0);
  });

  test("beyond lastBackfill is only dropped from the log (O6)", () => {
    const log = new PgLog(v("1'1"), [entry("2'2", { prior: v("1'1") })]);
    const missing = new MissingSet();
    const authoritative = { base: v("1'1"), entries: [entry("3'2", { object: "p" })] };
    const { removed, affectedObjects } = mergeLog({ log, missing }, authoritative, () => false);
    expect([removed, [...affectedObjects], missing.size, log.head]).toEqual([[], [], 0, v("3'2")]);
  });
});

const OBJECTS = ["a", "b", "c"];

interface Write {
  readonly object: string;
  readonly kind: "full" | "entries" | "removal";
}
const write: fc.Arbitrary<Write> = fc.record({
  object: fc.constantFrom(...OBJECTS),
  kind: fc.constantFrom(
    "full" as const,
    "entries" as const,
    "entries" as const,
    "removal" as const,
  ),
});
const writes = fc.array(write, { maxLength: 6 });

/** An object's version, the version of its last full write, and the version of each omap entry. */
interface Content {
  readonly version: ObjectVersion;
  readonly fullWrite: ObjectVersion;
  readonly omapEntries: Readonly<Record<string, ObjectVersion>>;
}
type Objects = Map<string, Content>;

/** A PG's log and missing set, with a model of the objects on its disk. */
class ModelPg {
  log = new PgLog();
  readonly missing = new MissingSet();
  readonly objects: Objects = new Map();

  /** Executes a write as the primary. */
  write({ object, kind }: Write, epochNumber: number): void {
    const before = this.objects.get(object);
    const version = v(`${epochNumber}'${this.log.head.number + 1}`);
    const omapEntry = `${version.number % 3}`;
    const isOmapOnly = kind === "entries" && before !== undefined;
    this.log.append(
      entry(`${epochNumber}'${version.number}`, {
        object,
        prior: before?.version ?? VERSION_ZERO,
        isRemoval: kind === "removal",
        omapKeys: isOmapOnly ? [utf8(omapEntry)] : undefined,
      }),
    );
    if (kind === "removal") this.objects.delete(object);
    else if (isOmapOnly) {
      this.objects.set(object, {
        ...before,
        version,
        omapEntries: { ...before.omapEntries, [omapEntry]: version },
      });
    } else this.objects.set(object, { version, fullWrite: version, omapEntries: {} });
  }

  /** Merges another PG's log from the newest shared entry. */
  mergeFrom(other: ModelPg): void {
    const common = [...other.log.after(VERSION_ZERO)]
      .reverse()
      .find(({ version }) => this.log.contains(version));
    const base = common?.version ?? VERSION_ZERO;
    const authoritative = { base, entries: other.log.after(base) };
    for (const { object } of mergeLog(this, authoritative, everything).removed) {
      this.objects.delete(object);
    }
  }

  /**
   * Recovers some missing objects, copying only omap entries where the missing set allows it (O7).
   */
  recover(from: Objects, isWanted: (object: string) => boolean): void {
    for (const { object, need, have, omapKeys } of [...this.missing]) {
      const source = from.get(object);
      if (!isWanted(object) || source === undefined || !isSameVersion(source.version, need))
        continue;
      const local = this.objects.get(object);
      if (have === undefined) this.objects.set(object, source);
      else {
        expect(local?.version).toEqual(have);
        const names = omapKeys.map((entry) => Buffer.from(entry).toString());
        const pulled = Object.fromEntries(
          names.map((name) => [name, source.omapEntries[name] as ObjectVersion]),
        );
        this.objects.set(object, {
          ...(local as Content),
          version: need,
          omapEntries: { ...local?.omapEntries, ...pulled },
        });
      }
      this.missing.delete(object);
    }
  }
}

/** Returns the object versions that the log implies. */
function versionsInLog(entries: readonly LogEntry[]): Map<string, ObjectVersion> {
  const objects = new Map<string, ObjectVersion>();
  for (const { object, version, isRemoval } of entries) {
    if (isRemoval) objects.delete(object);
    else objects.set(object, version);
  }
  return objects;
}

function expectConsistent(pg: ModelPg): void {
  const objects = versionsInLog(pg.log.after(VERSION_ZERO));
  for (const object of OBJECTS) {
    const actual = pg.missing.get(object)?.need ?? pg.objects.get(object)?.version;
    expect([object, actual]).toEqual([object, objects.get(object)]);
  }
}

test("after any divergence, merging yields the authoritative log and an accurate missing set", async () => {
  const round = fc.record({
    common: writes,
    local: fc.tuple(writes, writes, writes),
    primary: fc.nat(2),
    recovered: fc.subarray(OBJECTS),
  });
  await fc.assert(
    fc.property(fc.array(round, { maxLength: 4 }), (rounds) => {
      const pgs = [new ModelPg(), new ModelPg(), new ModelPg()];
      let now = 0;
      for (const { common, local, primary, recovered } of rounds) {
        now += 1;
        // The primary recovers before it writes. Its log is authoritative.
        const first = pgs[primary] as ModelPg;
        const sources = pgs.filter((pg) => pg !== first);
        for (const { objects } of sources) first.recover(objects, everything);
        if (first.missing.size > 0) return;
        for (const each of common) first.write(each, now);
        for (const pg of sources) {
          pg.mergeFrom(first);
          expect(pg.log.after(VERSION_ZERO)).toEqual(first.log.after(VERSION_ZERO));
          expectConsistent(pg);
          pg.recover(first.objects, (object) => recovered.includes(object));
          expectConsistent(pg);
        }
        // Each OSD then writes alone in an interval of its own, which creates divergent entries.
        for (const [index, pg] of pgs.entries()) {
          now += 1;
          const isReady = ({ object }: Write): boolean => !pg.missing.has(object);
          for (const each of (local[index] ?? []).filter(isReady)) pg.write(each, now);
        }
      }
      const [first, ...others] = pgs as [ModelPg, ModelPg, ModelPg];
      if (first.missing.size > 0) return;
      for (const pg of others) {
        pg.mergeFrom(first);
        pg.recover(first.objects, everything);
        expect(pg.missing.size).toBe(0);
        expect(pg.objects).toEqual(first.objects);
      }
    }),
    { numRuns: KELP_LONG ? 100_000 : 300 },
  );
});
