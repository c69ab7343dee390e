import fc from "fast-check";
import { expect, test } from "vitest";
import { compareBytes } from "../../../../cluster/base/bytes.ts";
import { poolId } from "../../../../cluster/base/ids.ts";
import { PG_ROW_KINDS, PG_ROWS, PgKeys, parsePgKey } from "../../../../osd/pg/state/pg-rows.ts";

const isWithin = (key: Uint8Array, { gte, lt }: PgKeys["range"]): boolean =>
  compareBytes(key, gte as Uint8Array) >= 0 && compareBytes(key, lt as Uint8Array) < 0;

test("every row of a PG lies in its range and says whose it is, and no other PG's does", () => {
  const id = fc.record({
    pool: fc.integer({ min: 1, max: 2 ** 40 }).map(poolId),
    seed: fc.integer({ min: 0, max: 2 ** 32 - 1 }),
  });
  fc.assert(
    fc.property(id, id, fc.string(), fc.nat(), (pg, other, name, number) => {
      const keys = new PgKeys(pg);
      const rows = [
        [keys.info, PG_ROW_KINDS.info],
        [keys.entry(number), PG_ROW_KINDS.entry],
        [keys.missing(name), PG_ROW_KINDS.missing],
        [keys.duplicate({ client: name, number, unanswered: 0 }), PG_ROW_KINDS.duplicate],
      ] as const;
      const isOther = other.pool !== pg.pool || other.seed !== pg.seed;
      for (const [key, kind] of rows) {
        expect(parsePgKey(key)).toEqual({ pg, kind });
        expect(isWithin(key, keys.range) && isWithin(key, PG_ROWS)).toBe(true);
        if (isOther) expect(isWithin(key, new PgKeys(other).range)).toBe(false);
      }
    }),
  );
});

test("a scan gives the entries of a log in order, and the info before them", () => {
  const keys = new PgKeys({ pool: poolId(1), seed: 0 });
  const numbers = [1, 2, 255, 256, 65_536, 2 ** 40];
  const rows = [keys.info, ...numbers.map((number) => keys.entry(number))];
  expect([...rows].reverse().sort(compareBytes)).toEqual(rows);
});
