import { expect, test } from "vitest";
import {
  UsageSurvey,
  updateForecast,
  usageHistory,
} from "../../../admin/incidents/capacity-checks.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import type { ClusterStatus } from "../../../cluster/message/query.ts";
import { decode, encode, type TypeOf } from "../../../cluster/wire/codec.ts";
import { healthInput } from "../../controller/health/health-fixture.ts";

const DAY_MS = 86_400_000;

interface Day {
  readonly stored: number;
  readonly free?: number;
  readonly skewDays?: number;
  readonly isMoving?: boolean;
}

/** Returns the forecast of each day. */
function forecast(days: number, describe: (day: number) => Day) {
  let history: TypeOf<typeof usageHistory> = { samples: [] };
  return Array.from({ length: days }, (_, day) => {
    const { stored, free = 1_000 - stored, skewDays = 0, isMoving } = describe(day);
    const pgStates = [{ state: pgState("active", isMoving ? "backfilling" : "clean"), count: 1 }];
    const status = {
      storedBytes: stored,
      usable: { bytes: free },
      tolerance: {},
      pgCount: 1,
      pgStates,
    };
    const next = updateForecast(
      history,
      status as unknown as ClusterStatus,
      (day + skewDays) * DAY_MS,
    );
    history = decode(usageHistory, encode(usageHistory, next));
    return history.daysLeft;
  });
}

test("steady growth warns 30 days ahead", () => {
  const days = forecast(89, (day) => ({ stored: 10 * day }));
  expect([days[69], days[70], days[88]]).toEqual([undefined, 30, 12]);
});

test("the warning ends only when there is clearly more space", () => {
  const days = forecast(10, (day) => ({ stored: day, free: [30, 40, 50][day - 7] ?? 99 }));
  expect(days.slice(7)).toEqual([30, 40, undefined]);
});

test.each<[string, (day: number) => Day]>([
  ["the first days' import", (day) => ({ stored: 300 * Math.min(day, 3) })],
  ["one large upload", (day) => ({ stored: day + (day >= 10 ? 800 : 0) })],
  ["rebalancing", (day) => ({ stored: day, ...(day > 10 && { free: 5, isMoving: true }) })],
  ["a weekly cleanup", (day) => ({ stored: 50 * (day % 7), free: 900 })],
  ["a clock that steps forward", (day) => ({ stored: 10 * day, skewDays: day > 10 ? 400 : 0 })],
  ["a clock that steps back", (day) => ({ stored: 10 * day, skewDays: day > 15 ? -8 : 0 })],
])("%s causes no warning", (_, describe) => {
  expect(forecast(30, describe).filter(Boolean)).toEqual([]);
});

test("the usage survey is withdrawn after an admin's operation, until it is repeated", async () => {
  const { map, pgStats: pgs } = healthInput();
  const health = { checks: [{ code: "OSD_FULL" }] };
  const leader = { health, pgs, pipeline: { published: map }, auditCount: 0 };
  const survey = new UsageSurvey({ clock: { nowMs: () => 0 } } as never);
  await survey.update(leader as never);
  expect(survey.read(leader as never)).not.toEqual([]);
  leader.auditCount += 1;
  expect(survey.read(leader as never)).toEqual([]);
  await survey.update(leader as never);
  expect(survey.read(leader as never)).not.toEqual([]);
});
