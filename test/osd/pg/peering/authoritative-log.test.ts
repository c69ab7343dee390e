import { describe, expect, test } from "vitest";
import { epoch, type OsdId, osdId } from "../../../../cluster/base/ids.ts";
import type { PgSituation } from "../../../../cluster/map/pg-interval.ts";
import {
  chooseRoster,
  findAuthority,
  findRemains,
  settledActing,
} from "../../../../osd/pg/peering/authoritative-log.ts";
import { NEW_PG, NOTHING_BACKFILLED, type PgInfo } from "../../../../osd/pg/state/pg-info.ts";
import { osdIds } from "../../../cluster/map/world.ts";
import { v } from "../entries.ts";

interface Copy {
  /** Newest and oldest of its log, and the last interval that it agreed with. */
  readonly log?: readonly [tail: string, head: string];
  readonly started?: number;
  readonly heardOf?: number;
  readonly isFilled?: boolean;
}

const EMPTY: Copy = { isFilled: false, log: ["0'0", "0'0"] };

function infosOf(copies: Readonly<Record<number, Copy>>): Map<OsdId, PgInfo> {
  return new Map(
    Object.entries(copies).map(([osd, copy]) => {
      const { log = ["1'0", "1'5"], started = 5, heardOf = started, isFilled = true } = copy;
      const info: PgInfo = {
        ...NEW_PG,
        logTail: v(log[0]),
        lastUpdate: v(log[1]),
        started: epoch(started),
        history: { started: epoch(heardOf), clean: epoch(0) },
        backfilledTo: isFilled ? undefined : NOTHING_BACKFILLED,
      };
      return [osdId(Number(osd)), info] as const;
    }),
  );
}

test.each<readonly [string, Readonly<Record<number, Copy>>, number | undefined]>([
  [
    "of the newest interval, though another goes further",
    { 1: { started: 4, log: ["1'0", "4'9"] }, 2: {} },
    2,
  ],
  ["that goes furthest", { 1: {}, 2: { log: ["1'0", "1'6"] } }, 2],
  [
    "whose last write is of the latest epoch",
    { 1: { log: ["1'0", "1'9"] }, 2: { log: ["1'0", "2'6"] } },
    2,
  ],
  ["with the longest log, if they are equal", { 0: { log: ["1'3", "1'5"] }, 2: {} }, 2],
  ["of the primary itself, if all is equal", { 0: {}, 1: {}, 2: {} }, 0],
  ["that is whole (O6)", { 1: { isFilled: false, log: ["1'0", "1'9"] }, 2: {} }, 2],
  [
    "of nobody, if somebody heard of a newer interval",
    { 1: { isFilled: false, heardOf: 6 }, 2: {} },
    undefined,
  ],
  ["of nobody, if none is whole", { 1: { isFilled: false } }, undefined],
])("the log counts %s", (_, copies, authority) => {
  expect(findAuthority(infosOf(copies), osdId(0))).toBe(authority);
});

test.each<readonly [string, Readonly<Record<number, Copy>>, number]>([
  [
    "that goes furthest and brings a whole copy up to date",
    { 1: { isFilled: false, log: ["1'4", "1'9"] }, 2: { started: 4 } },
    1,
  ],
  [
    "of a whole copy, if none that goes further reaches one",
    { 1: { isFilled: false, log: ["1'7", "1'9"] }, 2: { started: 4 } },
    2,
  ],
  ["that goes furthest, if no copy is whole", { 1: { isFilled: false }, 0: EMPTY }, 1],
])("when copies were given up, the log counts %s", (_, copies, remains) => {
  expect(findRemains(infosOf(copies), osdId(0))).toBe(remains);
});

function situation(up: readonly number[], acting: readonly number[], primary = up[0]): PgSituation {
  return {
    up: { osds: osdIds(up), primary: primary === undefined ? undefined : osdId(primary) },
    acting: {
      osds: osdIds(acting),
      primary: acting[0] === undefined ? undefined : osdId(acting[0]),
    },
    size: 3,
    minSize: 2,
    pgNum: 8,
    upFrom: [],
  };
}

describe("a PG is served", () => {
  const roster = (copies: Readonly<Record<number, Copy>>, authority: number, where: PgSituation) =>
    chooseRoster(infosOf(copies), osdId(authority), where);

  test("by the up set where logs bring its copies up to date", () => {
    const copies = { 1: {}, 2: { log: ["1'0", "1'2"] as const }, 3: {} };
    expect(roster(copies, 1, situation([2, 1, 3], [1, 2, 3]))).toEqual({
      acting: [2, 1, 3],
      targets: [],
    });
  });

  test("by who has it, while the up set is filled", () => {
    const old = { log: ["1'0", "1'1"] as const };
    const copies = {
      1: { log: ["1'2", "1'5"] as const },
      2: old,
      4: { isFilled: false },
      5: {},
      6: {},
    };
    const where = situation([4, 2, 3], [4, 2, 3]);
    expect(roster(copies, 1, where)).toEqual({ acting: [1, 5, 6], targets: [4, 2, 3] });
  });

  test("by whom the log of the primary reaches, which may begin later than the one that counts", () => {
    const copies = {
      1: { log: ["1'4", "1'6"] as const },
      2: { log: ["1'1", "1'7"] as const },
      3: { log: ["1'1", "1'3"] as const },
    };
    const where = situation([1, 2, 3], [1, 2, 3]);
    expect(roster(copies, 2, where)).toEqual({ acting: [1, 2], targets: [3] });
  });

  test("by no more than the pool wants, those first who serve now", () => {
    const copies = { 1: {}, 5: {}, 6: {}, 7: {} };
    expect(roster(copies, 5, situation([3, 1], [7, 6, 5]))).toEqual({
      acting: [7, 1, 6],
      targets: [3],
    });
  });
});

/** More are refused, and the PG would ask for them for ever. */
test("a PG is served by no more than the pool wants, though all of the up set can and another one leads", () => {
  const old = { log: ["1'2", "1'2"] as const };
  const copies = {
    0: { log: ["1'3", "1'3"] as const },
    1: { log: ["1'2", "1'3"] as const },
    4: old,
    5: old,
  };
  const roster = chooseRoster(infosOf(copies), osdId(0), situation([4, 5, 0], [1]));
  expect(roster).toEqual({ acting: [1, 4, 5], targets: [] });
});

test.each<readonly [string, PgSituation, readonly number[] | undefined]>([
  ["the up set, which serves", situation([1, 2, 3], [1, 2, 3]), undefined],
  ["the up set, which has been filled", situation([1, 2, 3], [4, 2, 3]), []],
  ["the up set in its own order", situation([1, 2, 3], [2, 1, 3]), []],
  ["a small up set with a helper, who serve", situation([2, 1], [2, 1, 3]), undefined],
  ["a small up set with a helper in place of another", situation([2, 1], [4, 3, 5]), [2, 1, 4]],
  ["a small up set that nobody can help", situation([2, 1], [2, 1]), undefined],
  ["a small up set whose own primary leads", situation([2, 1], [2, 1, 3], 1), [1, 2, 3]],
])("when every copy is whole, those are to serve: %s", (_, where, wanted) => {
  expect(settledActing(where)).toEqual(wanted);
});
