import { advanceClock, NEW_CLOCK } from "../../../cluster/coordination/history-clock.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { expireHistory } from "../../../gateway/history/expiry.ts";
import {
  BucketRestore,
  type KeyResult,
  type RestoreRequest,
} from "../../../gateway/history/restore.ts";
import { changeHistory } from "../../../gateway/history/retention.ts";
import {
  DAY_MS,
  type GatewayFixture,
  runUntilDone,
  startBucket,
} from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "../store/fake-cluster.ts";

export const PERIOD_MS = 7 * DAY_MS;

/** Turns history on for the bucket "bucket". */
export async function startHistory(started?: GatewayFixture) {
  const fixture = started ?? (await startBucket());
  const { clock, gateway } = fixture;
  const store = { ...gateway, pool: INDEX_POOL };
  const open = (name = "bucket") => gateway.buckets.get({ tenant: "", name });
  const enable = async (name: string, periodMs = PERIOD_MS) =>
    changeHistory(store, await open(name), () => ({ periodMs }));
  await enable("bucket");
  const [startMs, first] = [clock.nowMs(), advanceClock(NEW_CLOCK, 0, clock.wallMs())];
  return {
    fixture,
    store,
    alice: fixture.caller(),
    open,
    enable,
    /** Returns a time between the previous and the next request. */
    mark(): number {
      clock.advance(2_000);
      return clock.wallMs() - 1_000;
    },
    async restore(atMs: number, options: Partial<RestoreRequest> = {}) {
      const results: Record<string, KeyResult["outcome"]> = {};
      const { source = await open(), path = "" } = options;
      const restore = new BucketRestore(store, {
        ...{
          source,
          path,
          atMs,
          target: source,
          targetPath: path,
          deletesNewer: false,
          isDryRun: false,
        },
        onKey: ({ key, outcome }) => Object.assign(results, { [key]: outcome }),
        ...options,
      });
      await restore.survey();
      await runUntilDone(fixture, restore.run());
      return results;
    },
    /** Runs expiry and garbage collection until they are done. Returns the alerts. */
    async expireAfter(delayMs: number) {
      const alerts = new JobAlerts();
      clock.advance(delayMs);
      for (let pass = 0; pass < 6; pass++) {
        const historyClock = advanceClock(first, clock.nowMs() - startMs, clock.wallMs());
        await expireHistory({ ...store, historyClock, alerts }, new AbortController().signal);
        await fixture.collectAfter(15 * 60_000);
      }
      return alerts.all;
    },
  };
}
