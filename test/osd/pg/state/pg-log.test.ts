import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { formatVersion } from "../../../../cluster/message/object-version.ts";
import type { LogEntry } from "../../../../osd/pg/state/log-entry.ts";
import { PgLog } from "../../../../osd/pg/state/pg-log.ts";
import { entry, v } from "../entries.ts";

const versionsOf = (entries: readonly LogEntry[]): string[] =>
  entries.map(({ version }) => formatVersion(version));

describe("a log", () => {
  test("has no gap and does not go back to an earlier epoch", () => {
    const log = new PgLog(v("1'1"), [entry("2'2")]);
    expect(() => log.append(entry("2'4"))).toThrow("gap");
    expect(() => log.append(entry("1'3"))).toThrow("earlier epoch");
  });

  test("finds the newest version that is not after another one, whatever its number is", () => {
    const log = new PgLog(v("1'2"), [entry("1'3"), entry("3'4"), entry("3'5")]);
    const found = ["1'1", "1'2", "1'3", "2'9", "3'4", "9'1"].map((of) => log.newestUpTo(v(of)));
    const shown = found.map((version) => version && formatVersion(version));
    expect(shown).toEqual([undefined, "1'2", "1'3", "1'3", "3'4", "3'5"]);
  });

  test("reaches what it has and where it begins, and no other version with such a number", () => {
    const log = new PgLog(v("1'2"), [entry("2'3")]);
    const reached = ["1'2", "2'3", "2'2", "1'3", "2'4"].filter((of) => log.reaches(v(of)));
    expect(reached).toEqual(["1'2", "2'3"]);
    expect(() => log.rewindTo(v("1'3"))).toThrow("a version that it has");
  });

  test("says of an object what was written last", () => {
    const log = new PgLog(v("1'0"), [
      entry("1'1", { object: "a" }),
      entry("1'2", { object: "b" }),
      entry("1'3", { object: "a" }),
      entry("1'4", { object: "b", isRemoval: true }),
    ]);
    expect(log.newestOf("a")).toEqual(v("1'3"));
    expect(log.newestOf("b")).toBeUndefined();
    expect(log.newestOf("c")).toBeUndefined();
  });
});

/** A list that keeps everything. */
interface Twin {
  tail: number;
  entries: LogEntry[];
}

type Step = readonly ["append" | "trim" | "rewind", number];

const step: fc.Arbitrary<Step> = fc.tuple(
  fc.constantFrom("append" as const, "append" as const, "trim" as const, "rewind" as const),
  fc.nat(12),
);

test("whatever is appended, trimmed and taken back, it is like a list", () => {
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const log = new PgLog();
      const twin: Twin = { tail: 0, entries: [] };
      let now = 1;
      for (const [what, count] of steps) {
        const head = twin.tail + twin.entries.length;
        if (what === "append") {
          // One that was taken back is asked for again.
          const request = { client: "client.a", number: head + 1, unanswered: 0 };
          const added = entry(`${now}'${head + 1}`, { request });
          log.append(added);
          twin.entries.push(added);
        } else if (what === "trim") {
          const removed = twin.entries.splice(0, count);
          twin.tail += removed.length;
          expect(log.trimTo(log.tail.number + count)).toEqual(removed);
        } else {
          now += 1;
          const kept = Math.max(0, twin.entries.length - count);
          const to = kept === 0 ? log.tail : (twin.entries[kept - 1] as LogEntry).version;
          expect(log.rewindTo(to)).toEqual(twin.entries.splice(kept));
        }
        expect([log.tail.number, log.size]).toEqual([twin.tail, twin.entries.length]);
        expect(versionsOf(log.after(log.tail))).toEqual(versionsOf(twin.entries));
        expect(log.at(twin.tail + 1)).toBe(twin.entries[0]);
        expect(log.at(twin.tail)).toBeUndefined();
        for (let number = 0; number <= twin.tail + twin.entries.length + 1; number++) {
          const known = twin.entries.find(({ version }) => version.number === number);
          expect(log.ofRequest({ client: "client.a", number })).toBe(known);
        }
      }
    }),
  );
});
