import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { formatVersion } from "../../../../cluster/message/object-version.ts";
import {
  CLIENT_IDLE_TIMEOUT_MS,
  type Duplicate,
  DuplicateTable,
  MAX_DUPLICATES,
} from "../../../../osd/pg/state/duplicates.ts";
import { MissingSet } from "../../../../osd/pg/state/missing-set.ts";
import { PgLog } from "../../../../osd/pg/state/pg-log.ts";
import { positionOf } from "../../../../osd/store/position.ts";
import {
  type LogEntry,
  MAX_LOGGED_OMAP_KEYS,
  type RequestId,
} from "../../../../osd/types/log-entry.ts";
import { entry, hashOf, v } from "../entries.ts";

const versionsOf = (entries: readonly LogEntry[]): string[] =>
  entries.map(({ version }) => formatVersion(version));

describe("PgLog", () => {
  test("rejects gaps and decreasing epochs", () => {
    const log = new PgLog(v("1'1"), [entry("2'2")]);
    expect(() => log.append(entry("2'4"))).toThrow("gap");
    expect(() => log.append(entry("1'3"))).toThrow("earlier epoch");
  });

  test("finds the newest version at or before a given one, comparing epochs first", () => {
    const log = new PgLog(v("1'2"), [entry("1'3"), entry("3'4"), entry("3'5")]);
    const found = ["1'1", "1'2", "1'3", "2'9", "3'4", "9'1"].map((of) =>
      log.latestAtOrBefore(v(of)),
    );
    const formatted = found.map((version) => version && formatVersion(version));
    expect(formatted).toEqual([undefined, "1'2", "1'3", "1'3", "3'4", "3'5"]);
  });

  test("contains its entries and its tail, but not the same numbers from other epochs", () => {
    const log = new PgLog(v("1'2"), [entry("2'3")]);
    const reached = ["1'2", "2'3", "2'2", "1'3", "2'4"].filter((of) => log.contains(v(of)));
    expect(reached).toEqual(["1'2", "2'3"]);
    expect(() => log.rewindTo(v("1'3"))).toThrow("must contain the version");
  });

  test("returns an object's latest version", () => {
    const log = new PgLog(v("1'0"), [
      entry("1'1", { object: "a" }),
      entry("1'2", { object: "b" }),
      entry("1'3", { object: "a" }),
      entry("1'4", { object: "b", isRemoval: true }),
    ]);
    expect(log.latestVersionOf("a")).toEqual(v("1'3"));
    expect(log.latestVersionOf("b")).toBeUndefined();
    expect(log.latestVersionOf("c")).toBeUndefined();
  });
});

/** Reference model: a plain array. */
interface ModelLog {
  tail: number;
  entries: LogEntry[];
}

type Step = readonly ["append" | "trim" | "rewind", number];

const step: fc.Arbitrary<Step> = fc.tuple(
  fc.constantFrom("append" as const, "append" as const, "trim" as const, "rewind" as const),
  fc.nat(12),
);

test("PgLog matches the reference model under appends, trims and rewinds", async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const log = new PgLog();
      const model: ModelLog = { tail: 0, entries: [] };
      let now = 1;
      for (const [action, count] of steps) {
        const head = model.tail + model.entries.length;
        if (action === "append") {
          // Request numbers are reused after a rewind, as when a client retries.
          const request = { client: "client.a", sequence: head + 1, oldestInFlight: 0 };
          const added = entry(`${now}'${head + 1}`, { request });
          log.append(added);
          model.entries.push(added);
        } else if (action === "trim") {
          const removed = model.entries.splice(0, count);
          model.tail += removed.length;
          expect(log.trimTo(log.tail.number + count)).toEqual(removed);
        } else {
          now += 1;
          const kept = Math.max(0, model.entries.length - count);
          const to = kept === 0 ? log.tail : (model.entries[kept - 1] as LogEntry).version;
          expect(log.rewindTo(to)).toEqual(model.entries.splice(kept));
        }
        expect([log.tail.number, log.size]).toEqual([model.tail, model.entries.length]);
        expect(versionsOf(log.after(log.tail))).toEqual(versionsOf(model.entries));
        expect(log.at(model.tail + 1)?.version).toBe(model.entries[0]?.version);
        expect(log.at(model.tail)).toBeUndefined();
        for (let number = 0; number <= model.tail + model.entries.length + 1; number++) {
          const known = model.entries.find(({ version }) => version.number === number);
          expect(log.findByRequest({ client: "client.a", sequence: number })).toEqual(known);
        }
      }
    }),
  );
});

const request = (sequence: number, oldestInFlight = 1, client = "client.a"): RequestId => ({
  client,
  sequence,
  oldestInFlight,
});
const numbersOf = (results: Iterable<Duplicate>): number[] =>
  Array.from(results, (result) => result.request.sequence);

describe("the request result kept for a trimmed log entry", () => {
  test("is kept until the client confirms that it received the response", () => {
    const duplicates = new DuplicateTable();
    duplicates.noteRequest(request(3), 0);
    const [first, second] = [
      entry("1'1", { request: request(1) }),
      entry("1'2", { request: request(2) }),
    ];
    expect(numbersOf(duplicates.retain([first, second]))).toEqual([1, 2]);
    expect(duplicates.get(request(1))?.version).toEqual(v("1'1"));

    duplicates.noteRequest(request(4, 2), 1);
    expect(numbersOf(duplicates.expire(1))).toEqual([1]);
    expect(duplicates.get(request(1))).toBeUndefined();
    expect(duplicates.get(request(2))?.version).toEqual(v("1'2"));
  });

  test("records whether the object was removed", () => {
    const duplicates = new DuplicateTable();
    duplicates.noteRequest(request(3), 0);
    const removal = entry("1'2", { request: request(2), isRemoval: true });
    duplicates.retain([entry("1'1", { request: request(1) }), removal]);
    expect(duplicates.get(request(1))?.isRemoval).toBe(false);
    expect(duplicates.get(request(2))?.isRemoval).toBe(true);
  });

  test("is not kept if the client has already confirmed it", () => {
    const duplicates = new DuplicateTable();
    duplicates.noteRequest(request(3, 2), 0);
    expect(numbersOf(duplicates.retain([entry("1'1", { request: request(1) })]))).toEqual([]);
  });

  test("survives a restart and expires after the client has been inactive for a long time", () => {
    const before = new DuplicateTable();
    before.noteRequest(request(1), 0);
    before.retain([entry("1'1", { request: request(1) })]);
    // The monotonic clock starts over in the new process.
    const after = new DuplicateTable(before, 5);
    expect(numbersOf(after.expire(4 + CLIENT_IDLE_TIMEOUT_MS))).toEqual([]);
    after.noteRequest(request(7, 7, "client.b"), 4 + CLIENT_IDLE_TIMEOUT_MS);
    expect(numbersOf(after.expire(5 + CLIENT_IDLE_TIMEOUT_MS))).toEqual([1]);
    expect(after.size).toBe(0);
  });
});

test("the oldest results are dropped beyond the limit", () => {
  const duplicates = new DuplicateTable();
  duplicates.noteRequest(request(0, 0), 0);
  const entries = Array.from({ length: MAX_DUPLICATES + 2 }, (_, index) =>
    entry(`1'${index + 1}`, { request: request(index, 0) }),
  );
  duplicates.retain(entries);
  expect(numbersOf(duplicates.expire(0))).toEqual([0, 1]);
});

describe("MissingSet", () => {
  const omapKeys = (...names: string[]): Uint8Array[] => names.map(utf8);
  const many = (from: number, count: number): Uint8Array[] =>
    omapKeys(...Array.from({ length: count }, (_, index) => `${1_000 + from + index}`));

  test("accumulates the omap keys changed since the stored version (O7)", () => {
    const missing = new MissingSet();
    missing.addEntry(entry("1'5", { prior: v("1'2"), omapKeys: omapKeys("b", "a") }));
    missing.addEntry(entry("1'6", { prior: v("1'5"), omapKeys: omapKeys("c", "b") }));
    expect(missing.get("o")).toEqual({
      object: "o",
      hash: hashOf("o"),
      need: v("1'6"),
      have: v("1'2"),
      omapKeys: omapKeys("a", "b", "c"),
    });
  });

  test("selects the missing objects in a position range", () => {
    const missing = new MissingSet();
    for (const object of ["a", "b", "c"]) missing.addEntry(entry("1'5", { object, hash: 0 }));
    const from = positionOf({ hash: 0, name: "b" });
    const until = positionOf({ hash: 0, name: "c" });
    expect(missing.within({ from, until }).map(({ object }) => object)).toEqual(["b"]);
  });

  test.each([
    ["is new", [entry("1'5", { omapKeys: omapKeys("a") })]],
    ["had a data write", [entry("1'5", { prior: v("1'2") })]],
    [
      "had a data write before an omap write",
      [
        entry("1'5", { prior: v("1'2") }),
        entry("1'6", { prior: v("1'5"), omapKeys: omapKeys("a") }),
      ],
    ],
    [
      "had a data write after an omap write",
      [
        entry("1'5", { prior: v("1'2"), omapKeys: omapKeys("a") }),
        entry("1'6", { prior: v("1'5") }),
      ],
    ],
    [
      "has too many changed omap keys",
      [
        entry("1'5", { prior: v("1'2"), omapKeys: many(0, MAX_LOGGED_OMAP_KEYS) }),
        entry("1'6", { prior: v("1'5"), omapKeys: many(1, MAX_LOGGED_OMAP_KEYS) }),
      ],
    ],
  ])("an object that %s needs a full copy", (_, entries) => {
    const missing = new MissingSet();
    for (const missed of entries) missing.addEntry(missed);
    const need = entries.at(-1)?.version;
    expect(missing.get("o")).toMatchObject({ need, have: undefined, omapKeys: [] });
  });
});
