import { expect, test } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { MAX_DELAY_MS, SpaceReclaimer } from "../../../osd/daemon/space-reclaimer.ts";
import type { ReclaimOptions } from "../../../osd/store/object-store.ts";

/** A reclaimer whose rounds never end. */
function start() {
  const rounds: ReclaimOptions[] = [];
  const admitted: number[] = [];
  const reclaimer = new SpaceReclaimer({
    store: { reclaim: (options) => new Promise(() => rounds.push(options)) },
    scheduler: { admit: async (_, bytes) => void admitted.push(bytes) },
    log: SILENT_LOG,
    fail: () => {},
  });
  return { reclaimer, rounds, admitted };
}

test.each([
  { isBusy: false, isUrgent: false, seconds: 3 },
  { isBusy: true, isUrgent: false, seconds: MAX_DELAY_MS / 1_000 },
  { isBusy: true, isUrgent: true, seconds: 3 },
])("starts one round after $seconds s (busy: $isBusy, urgent: $isUrgent)", (given) => {
  const { isBusy, isUrgent, seconds } = given;
  const { reclaimer, rounds } = start();
  for (let second = 1; second <= 3 * seconds; second++) {
    reclaimer.tick(1_000, { commits: isBusy ? second : 0, isUrgent });
    expect(rounds).toMatchObject(second < seconds ? [] : [{ isUrgent, isIdle: !isBusy }]);
  }
});

test("charges all compaction I/O to the background scheduler", async () => {
  const { reclaimer, rounds, admitted } = start();
  reclaimer.tick(MAX_DELAY_MS, { commits: 0, isUrgent: false });
  await rounds[0]?.throttle(9 << 20);
  expect(admitted).toEqual([4 << 20, 4 << 20, 1 << 20]);
});
