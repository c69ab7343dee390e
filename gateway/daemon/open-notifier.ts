/** Sets up the delivery of bucket notifications in a gateway process. */
import { randomBytes } from "node:crypto";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { ClusterClient } from "../../cluster/client/cluster-client.ts";
import { counter, type Metrics } from "../../cluster/runtime/metrics.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { Job } from "../jobs/job-runner.ts";
import { SWEEP_INTERVAL_MS, sweepNotifications } from "../jobs/notification-sweep.ts";
import { Notifier } from "../jobs/notifier.ts";
import type { Buckets } from "../store/buckets.ts";
import type { IndexPool } from "../store/operation.ts";
import { MAX_WEBHOOKS } from "../webhooks/webhook.ts";
import { WebhookClient } from "../webhooks/webhook-client.ts";
import { WebhookStore } from "../webhooks/webhook-store.ts";

export const NOTIFICATIONS = counter<"webhook" | "result">({
  name: "s3_notifications_total",
  help: "Attempts to deliver a bucket notification, by result: delivered, failed or discarded.",
  labels: ["webhook", "result"],
  maxSeries: 3 * MAX_WEBHOOKS,
});

interface OpenNotifierOptions {
  readonly keyring: Keyring;
  readonly region: string;
  readonly log: Log;
  readonly shutdown: Shutdown;
}

export function openNotifier(
  { keyring, region, log, shutdown }: OpenNotifierOptions,
  indexPool: IndexPool,
  metrics: Metrics,
) {
  const secret = keyring.secret("userRecords");
  const webhooks = new WebhookStore(indexPool, secret, randomBytes);
  const { attempts } = metrics.add({ attempts: NOTIFICATIONS });
  const notifier = new Notifier({
    webhooks,
    sender: new WebhookClient(realClock),
    region,
    clock: realClock,
    log,
    observe: (webhook, result) => attempts.add(1, { webhook, result }),
  });
  shutdown.register({ name: "notifier", phase: "drain", close: () => notifier.stop() });
  /** `client` has no timeout: the job waits for an unavailable PG, as garbage collection does. */
  const createSweepJob = (client: ClusterClient, buckets: Buckets): Job => {
    const pool = { client, pool: indexPool.pool };
    const store = new WebhookStore(pool, secret, randomBytes);
    const options = { ...pool, clock: realClock, buckets, notifier, webhooks: store };
    return {
      name: "notifications",
      intervalMs: SWEEP_INTERVAL_MS,
      failureCode: "NOTIFICATIONS_DELAYED",
      async run(signal, alerts) {
        // An older controller could not decode the health code.
        if (client.map?.features.has("gateway-extensions") !== true) return;
        await sweepNotifications({ ...options, alerts }, signal);
      },
    };
  };
  return { webhooks, notifier, createSweepJob };
}
