import { expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { NAMED_ROWS_MAX } from "../../../../osd/pg/state/log-entry.ts";
import { MissingSet } from "../../../../osd/pg/state/missing-set.ts";
import type { Position } from "../../../../osd/store/object-store.ts";
import { positionOf } from "../../../../osd/store/position.ts";
import { entry, hashOf, v } from "../entries.ts";

const rows = (...names: string[]): Uint8Array[] => names.map(utf8);
const many = (from: number, count: number): Uint8Array[] =>
  rows(...Array.from({ length: count }, (_, index) => `${1_000 + from + index}`));

test("entries that name their rows add up to those rows, since the version that is there (O7)", () => {
  const missing = new MissingSet();
  missing.missed(entry("1'5", { prior: v("1'2"), rows: rows("b", "a") }));
  missing.missed(entry("1'6", { prior: v("1'5"), rows: rows("c", "b") }));
  expect(missing.get("o")).toEqual({
    object: "o",
    hash: hashOf("o"),
    need: v("1'6"),
    have: v("1'2"),
    rows: rows("a", "b", "c"),
  });
});

test("those of a range of positions are told apart", () => {
  const missing = new MissingSet();
  for (const object of ["a", "b", "c"]) missing.missed(entry("1'5", { object, hash: 0 }));
  const [from, until] = ["b", "c"].map((name) => positionOf({ hash: 0, name })) as [
    Position,
    Position,
  ];
  expect(missing.within({ from, until }).map(({ object }) => object)).toEqual(["b"]);
});

test.each([
  ["was new", [entry("1'5", { rows: rows("a") })]],
  ["changed as a whole", [entry("1'5", { prior: v("1'2") })]],
  [
    "changed as a whole before",
    [entry("1'5", { prior: v("1'2") }), entry("1'6", { prior: v("1'5"), rows: rows("a") })],
  ],
  [
    "changed as a whole since",
    [entry("1'5", { prior: v("1'2"), rows: rows("a") }), entry("1'6", { prior: v("1'5") })],
  ],
  [
    "has too many other rows",
    [
      entry("1'5", { prior: v("1'2"), rows: many(0, NAMED_ROWS_MAX) }),
      entry("1'6", { prior: v("1'5"), rows: many(1, NAMED_ROWS_MAX) }),
    ],
  ],
])("an object that %s is missing as a whole", (_, entries) => {
  const missing = new MissingSet();
  for (const missed of entries) missing.missed(missed);
  const { have, rows: left, need } = missing.get("o") ?? {};
  expect({ have, left, need }).toEqual({
    have: undefined,
    left: [],
    need: entries.at(-1)?.version,
  });
});
