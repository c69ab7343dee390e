import { expect, test } from "vitest";
import { ALL_FEATURES } from "../../../cluster/map/features.ts";
import {
  applyIncremental,
  diffMaps,
  EMPTY_MAP,
  toIncremental,
} from "../../../cluster/map/incremental.ts";
import { selectUndoEntries } from "../../../cluster/map/undo.ts";
import { encode, str } from "../../../cluster/wire/codec.ts";

const SECTION = 14;
const changes = diffMaps(EMPTY_MAP, { ...EMPTY_MAP, features: ALL_FEATURES })?.changes ?? [];
const enabled = applyIncremental(EMPTY_MAP, toIncremental(changes));

test("an incremental enables features", () => {
  expect(enabled.features).toEqual(ALL_FEATURES);
});

test("a feature cannot be undone or deleted", () => {
  expect(selectUndoEntries(changes)).toEqual([]);
  const deletion = { section: SECTION, key: encode(str, "pg-split"), value: undefined };
  expect(() => applyIncremental(enabled, [deletion])).toThrow("feature cannot be deleted");
});

test.each([
  ["teleport", 'this build does not support the cluster feature "teleport"'],
  ["\u001b[2J", "invalid feature name"],
])("rejects the feature %j", (name, message) => {
  const entry = { section: SECTION, key: encode(str, name), value: new Uint8Array() };
  expect(() => applyIncremental(enabled, [entry])).toThrow(message);
});
