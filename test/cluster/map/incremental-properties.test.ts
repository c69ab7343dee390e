/**
 * Publishes chains of random edits as encoded records and compares the result with the edited maps.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { applyRecord, type EpochRecord, epochRecord } from "../../../cluster/map/epoch-record.ts";
import {
  applyIncremental,
  computeDigest,
  diffMaps,
  incrementalEntries,
  mapEntries,
  mapFromEntries,
  toIncremental,
} from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { SECTIONS } from "../../../cluster/map/osd-map-sections.ts";
import type { MapEntry } from "../../../cluster/map/section.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { applyStep, EDIT_NAMES, type Step, startMap } from "./random-edits.ts";

const steps: fc.Arbitrary<Step[]> = fc.array(
  fc.record({ edit: fc.constantFrom(...EDIT_NAMES), seed: fc.nat() }),
  { maxLength: 24, size: "max" },
);

function recordOf(map: OsdMap, entries: EpochRecord["entries"]): EpochRecord {
  const { epoch, digest } = map;
  const causes = [{ author: "admin", what: "change something" }];
  return {
    epoch,
    wallMs: 1,
    controller: "controller.a",
    causes,
    requests: ["r1"],
    entries,
    digest,
  };
}

interface Published {
  readonly before: OsdMap;
  readonly after: OsdMap;
  readonly bytes: Uint8Array;
}

/** Returns one epoch per step that changes the map. */
function publish(given: readonly Step[]): Published[] {
  const epochs: Published[] = [];
  let before = startMap();
  for (const step of given) {
    const edit = diffMaps(before, applyStep(before, step));
    if (edit === undefined) continue;
    const { map: after, changes } = edit;
    const bytes = encode(epochRecord, recordOf(after, toIncremental(changes)));
    epochs.push({ before, after, bytes });
    before = after;
  }
  return epochs;
}

function viaCheckpoint(map: OsdMap): OsdMap {
  const entries = decode(incrementalEntries, encode(incrementalEntries, [...mapEntries(map)]));
  return mapFromEntries(map.epoch, entries as readonly MapEntry[]);
}

test("applying the records reproduces the map at every epoch", async () => {
  await fc.assert(
    fc.property(steps, (given) => {
      let follower = viaCheckpoint(startMap());
      for (const { after, bytes } of publish(given)) {
        follower = applyRecord(follower, decode(epochRecord, bytes));
        expect(follower).toEqual(after);
      }
    }),
    { numRuns: 150 },
  );
});

test("an incremental contains exactly the map entries that changed", async () => {
  const entryTexts = (map: OsdMap): Map<string, string> => {
    const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");
    return new Map(
      [...mapEntries(map)].map((entry) => [`${entry.section} ${hex(entry.key)}`, hex(entry.value)]),
    );
  };
  await fc.assert(
    fc.property(steps, (given) => {
      let map = startMap();
      for (const step of given) {
        const pending = applyStep(map, step);
        const edit = diffMaps(map, pending);
        const [before, after] = [entryTexts(map), entryTexts(pending)];
        const keys = new Set([...before.keys(), ...after.keys()]);
        const differing = [...keys].filter((key) => before.get(key) !== after.get(key));
        expect(edit?.changes.length ?? 0).toBe(differing.length);
        map = edit?.map ?? map;
      }
    }),
    { numRuns: 50 },
  );
});

test("incremental and checkpoint digests equal a full recomputation", async () => {
  await fc.assert(
    fc.property(steps, (given) => {
      for (const { after } of publish(given)) {
        expect(computeDigest(after)).toBe(after.digest);
        expect(viaCheckpoint(after).digest).toBe(after.digest);
      }
    }),
    { numRuns: 60 },
  );
});

test("a map round-trips through its encoded entries", async () => {
  await fc.assert(
    fc.property(steps, (given) => {
      const last = publish(given).at(-1)?.after ?? startMap();
      expect(viaCheckpoint(last)).toEqual(last);
    }),
    { numRuns: 100 },
  );
});

test("a corrupt record is rejected or gives the same map, and never mutates its input", async () => {
  await fc.assert(
    fc.property(steps, fc.nat(), fc.integer({ min: 1, max: 255 }), (given, at, flip) => {
      for (const { before, after, bytes } of publish(given.slice(0, 6))) {
        const corrupt = Uint8Array.from(bytes);
        const offset = at % corrupt.length;
        corrupt[offset] = (corrupt[offset] ?? 0) ^ flip;
        const result = resultOf(before, corrupt);
        if (result !== undefined) expect(computeDigest(result)).toBe(after.digest);
        expect(resultOf(before, bytes.subarray(0, offset))).toBeUndefined();
        expect(computeDigest(before)).toBe(before.digest);
      }
    }),
    { numRuns: 150 },
  );
});

/** Returns undefined if the record is rejected or is for another epoch. */
function resultOf(map: OsdMap, bytes: Uint8Array): OsdMap | undefined {
  try {
    const record = decode(epochRecord, bytes);
    return record.epoch === map.epoch + 1 ? applyRecord(map, record) : undefined;
  } catch (error) {
    expect(error).toBeInstanceOf(CodecError);
    return undefined;
  }
}

test("random encoded entries give a map or a CodecError", async () => {
  const entry = fc.record({
    section: fc.constantFrom(...SECTIONS.map(({ id }) => id)),
    key: fc.uint8Array({ maxLength: 16 }),
    value: fc.option(fc.uint8Array({ maxLength: 100 }), { nil: undefined }),
  });
  const map = startMap();
  await fc.assert(
    fc.property(fc.array(entry, { minLength: 1, maxLength: 3 }), (entries) => {
      try {
        expect(applyIncremental(map, entries).epoch).toBe(map.epoch + 1);
      } catch (error) {
        expect(error).toBeInstanceOf(CodecError);
      }
      expect(map.epoch).toBe(1);
    }),
    { numRuns: 2000 },
  );
});
