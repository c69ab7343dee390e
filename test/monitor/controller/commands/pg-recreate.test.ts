import { expect, test } from "vitest";
import { nextEpoch } from "../../../../cluster/map/osd-map-delta.ts";
import { pgState } from "../../../../cluster/map/pg-state.ts";
import { pgEntry } from "../../../../cluster/map/pg-table.ts";
import { already, cleanReports, done, MAP, pg, refusal } from "./fixture.ts";

const PG = pg(1, 3);
const ORDER = { type: "pgRecreate", pg: PG, confirm: true } as const;

test("a PG that nobody has is created anew, once", () => {
  expect(refusal(MAP, { ...ORDER, confirm: false }).code).toBe("UNCONFIRMED");
  const { map, what } = done(MAP, ORDER);
  expect(what).toBe("create PG 1.3 anew");
  expect([...map.creating].map(([pool]) => pool)).toEqual([1]);
  expect(pgEntry(map.creating, PG)).toBe(nextEpoch(MAP));
  expect(already(map, ORDER)).toBe("PG 1.3 is being created already");
  expect(refusal(MAP, { ...ORDER, pg: pg(1, 8) }).code).toBe("NOT_FOUND");
});

test("a PG that somebody has is not, unless what was said of it is stale", () => {
  const isStale = pgState("active", "stale");
  const stats = (state?: number) => ({
    stats: {
      movedAt: MAP.epoch,
      reports: () =>
        cleanReports(MAP, ({ pg: { seed } }) => (state && seed === 3 ? { state } : {})),
    },
  });
  const { code, message } = refusal(MAP, ORDER, stats());
  expect(code).toBe("IN_USE");
  expect(message).toMatch(/^osd\.\d has PG 1\.3; "kelp pg query 1\.3" says/);
  expect(done(MAP, ORDER, stats(isStale)).map).not.toBe(MAP);
});
