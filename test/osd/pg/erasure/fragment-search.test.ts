import { expect, test } from "vitest";
import { epoch, osdId } from "../../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../../cluster/map/osd-info.ts";
import { classifyCreate } from "../../../../osd/pg/erasure/fragment-search.ts";
import { EMPTY_PG_INFO } from "../../../../osd/pg/state/pg-info.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { osdIds } from "../../../cluster/map/placement-fixture.ts";

interface Scenario {
  readonly unwritten: readonly number[];
  readonly silent?: number;
  readonly osds?: Readonly<Record<number, Partial<OsdInfo>>>;
  readonly createdIn?: number;
}

const intervals = [
  { first: epoch(5), last: epoch(9), acting: osdIds([0, 1, 2]), primary: osdId(0) },
  { first: epoch(10), last: epoch(12), acting: osdIds([1, 2, 3]), primary: osdId(1) },
];

test.each<readonly [string, string | undefined, Scenario]>([
  ["every interval has a member that never stored it", "abandoned", { unwritten: [0, 3] }],
  ["its own interval may have acknowledged it", undefined, { unwritten: [3] }],
  ["a later interval may have adopted it", undefined, { unwritten: [0] }],
  [
    "the only proof comes from a new store",
    undefined,
    { unwritten: [1], osds: { 1: { born: epoch(10) } } },
  ],
  ["it is older than the known intervals", undefined, { unwritten: [1], createdIn: 4 }],
  ["a member is down", "retained", { unwritten: [1], silent: 0, osds: { 0: { up: false } } }],
  ["a member came up during the search", "retained", { unwritten: [1], silent: 0 }],
  [
    "the silent member is lost",
    "abandoned",
    { unwritten: [1], silent: 0, osds: { 0: { up: false, lostAt: epoch(11) } } },
  ],
])("E4: if %s, a create is %s", (_, expected, { unwritten, silent, osds, createdIn = 6 }) => {
  const map = buildOsdMap({ racks: 1, hosts: 4, osds: 1 }, { osd: (id) => osds?.[id] ?? {} });
  const responders = osdIds([0, 1, 2, 3]).filter((osd) => osd !== silent);
  const responses = new Map(responders.map((osd) => [osd, unwritten.includes(osd)]));
  const { history } = EMPTY_PG_INFO;
  expect(classifyCreate({ map, history, intervals }, epoch(createdIn), responses)).toBe(expected);
});
