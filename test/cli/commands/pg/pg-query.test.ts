import { expect, test } from "vitest";
import {
  type DescribedPg,
  inconsistencyLines,
  pgQueryLines,
} from "../../../../cli/commands/pg/pg-query.ts";

const CLEAN: DescribedPg = {
  pg: "1.2f",
  state: "active+clean",
  up: [2, 0, 1],
  acting: [2, 0, 1],
  intervalSince: 31,
  lastClean: 31,
  objects: 1234,
  bytes: 5 << 20,
  log: { from: "31'100", to: "33'1100" },
  waitsFor: [],
  missing: 0,
  members: [
    { osd: 0, isFilled: true, missing: 0 },
    { osd: 1, isFilled: true, missing: 0 },
  ],
  unfound: [],
  inconsistent: [],
};

test("a PG that is well needs few lines", () => {
  expect(pgQueryLines(CLEAN).join("")).toBe(`pg             1.2f
state          active+clean
led by         osd.2
with           osd.0, osd.1
belongs on     osd.2, osd.0, osd.1
objects        1,234, 5.0 MiB
log            31'100 to 33'1100
members since  epoch 31
clean since    epoch 31
`);
});

test("one in trouble says what it waits for, who lacks what, and what is lost", () => {
  const lines = pgQueryLines({
    ...CLEAN,
    state: "down",
    acting: [],
    lastClean: 0,
    waitsFor: ["osd.4"],
    missing: 3,
    members: [
      { osd: 0, isFilled: false, missing: 0 },
      { osd: 1, isFilled: true, missing: 7 },
    ],
    unfound: Array.from({ length: 12 }, (_, index) => `o${index}`),
    inconsistent: [{ object: "x", copies: [] }],
  }).join("");
  expect(lines).toMatch(/^led by +nobody$/m);
  expect(lines).toMatch(/^waits for +osd.4$/m);
  expect(lines).toMatch(/^osd.0 +is being filled$/m);
  expect(lines).toMatch(/^osd.1 lacks +7 objects$/m);
  expect(lines.match(/^not found/gm)).toHaveLength(10);
  expect(lines).toContain("and 2 more: --json has all");
  expect(lines).toContain("kelp pg inconsistent 1.2f");
});

test("copies that differ stand below each other", () => {
  const object = {
    object: "photo.jpg",
    copies: [
      { osd: 0, state: "there", version: "31'5", size: 4096, digest: "ab12cd34ef", data: "1" },
      { osd: 1, state: "damaged" },
      { osd: 2, state: "absent" },
    ],
  } as const;
  expect(
    inconsistencyLines("1.0", [object]).join(""),
  ).toBe(`OBJECT     OSD    VERSION     SIZE  ROWS      DATA
photo.jpg  osd.0  31'5     4.0 KiB  ab12cd34  1
           osd.1  damaged
           osd.2  absent
`);
  expect(inconsistencyLines("1.0", [])).toEqual([
    "the last scrub of PG 1.0 found no copies that differ\n",
  ]);
});
