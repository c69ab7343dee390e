import { beforeEach, expect, test, vi } from "vitest";
import type { OsdSettings } from "../../../../osd/daemon/osd-config.ts";
import type { PgHost } from "../../../../osd/pg/backend/pg-host.ts";
import type { CopyWriter } from "../../../../osd/pg/backend/pg-writer.ts";
import { Scrub } from "../../../../osd/pg/scrub/scrub.ts";
import { Scrubbing, type ScrubbingParts } from "../../../../osd/pg/scrub/scrub-scheduler.ts";
import { PgCopy } from "../../../../osd/pg/state/local-pg.ts";
import { POOL } from "../stored-objects.ts";

const HOUR_MS = 3_600_000;

const run = vi.spyOn(Scrub.prototype, "run");
beforeEach(() => void run.mockReset().mockResolvedValue(undefined));

/** How the PG is scrubbed at that time; undefined if it is not. */
async function dueAt(
  nowMs: number,
  scrubbed: { shallowMs: number; deepMs: number },
  flags: readonly string[] = [],
) {
  const copy = new PgCopy({ pool: POOL, seed: 0 });
  copy.set({ scrubbed });
  const settings = {
    scrubInterval: 24 * HOUR_MS,
    deepScrubInterval: 7 * 24 * HOUR_MS,
  } as OsdSettings;
  const host: Partial<PgHost> = {
    clock: { wallMs: () => nowMs } as PgHost["clock"],
    settings,
    map: { flags: new Set(flags) } as Partial<PgHost["map"]> as PgHost["map"],
    reserve: async () => () => {},
  };
  const writer = { set: async (changes: object) => void copy.set(changes) } as Partial<CopyWriter>;
  const parts: object = { host, copy, writer, members: [] };
  const scrubbing = new Scrubbing(parts as ScrubbingParts);
  await scrubbing.runDue();
  return { order: run.mock.lastCall?.[0], scrubbed: copy.info.scrubbed };
}

test.each([
  ["a PG that was scrubbed lately is let be", 10, 10, [], undefined],
  ["one that was not looked at for more than a day is", 40, 40, [], false],
  ["one whose data was not read for more than a week is", 10, 24 * 9, [], true],
  ["unless people do not want it", 40, 24 * 9, ["noscrub"], undefined],
  ["or only not that its data is read", 10, 24 * 9, ["nodeep-scrub"], undefined],
  ["a clock that was ahead puts nothing off", -24 * 365, 10, [], false],
])("%s", async (_, shallowHours, deepHours, flags, isDeep) => {
  const nowMs = 24 * 365 * HOUR_MS;
  const scrubbed = {
    shallowMs: nowMs - shallowHours * HOUR_MS,
    deepMs: nowMs - deepHours * HOUR_MS,
  };
  expect((await dueAt(nowMs, scrubbed, flags)).order?.isDeep).toBe(isDeep);
});

test("a PG that was just made counts as scrubbed", async () => {
  const { order, scrubbed } = await dueAt(5 * HOUR_MS, { shallowMs: 0, deepMs: 0 });
  expect([order, scrubbed]).toEqual([undefined, { shallowMs: 5 * HOUR_MS, deepMs: 5 * HOUR_MS }]);
});
