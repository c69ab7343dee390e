import type { DiskFixture } from "./disk-fixture.ts";

export interface CrashCase {
  /** The work that the power loss interrupts. */
  work(): Promise<unknown>;
  /** Runs after the power loss. `isDone` says whether the work had finished. */
  check(isDone: boolean): Promise<void>;
}

/** The first power loss at each point drops all unsynced changes, and the last keeps them all. */
const SURVIVAL_CHANCES = [0, 0.5, 1];

/** Cuts the power after each event of some work in turn, on a new disk each time. */
export async function cutPowerAtEachEvent<Host extends DiskFixture>(
  createHost: (seed: number) => Host,
  prepare: (host: Host) => Promise<CrashCase>,
  survivalChances: readonly number[] = SURVIVAL_CHANCES,
): Promise<void> {
  for (const [seed, chance] of survivalChances.entries()) {
    for (let events = 1, isDone = false; !isDone; events++) {
      const host = createHost(seed);
      const { work, check } = await host.waitFor(prepare(host));
      isDone = await host.runEvents(events, work());
      host.disk.crashProcess();
      host.disk.files.losePower(chance);
      await host.waitFor(check(isDone)).catch((cause: unknown) => {
        const trace = host.records.slice(-40).join("\n");
        throw new Error(`seed ${seed}, power loss after ${events} events:\n${trace}`, { cause });
      });
    }
  }
}
