/**
 * Publishes a daemon's alerts, as one ephemeral znode `<daemon>.<code>` for each raised code. The
 * controller reads the code from that name. A build that predates the code shows GC_FAILED.
 */
import { isClusterError } from "../base/error.ts";
import type { Log } from "../base/log.ts";
import { ENCODED_CODES, type JobAlert, jobReport } from "../message/job-report.ts";
import { MAX_HEALTH_DETAILS } from "../message/query.ts";
import { encode } from "../wire/codec.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { delayRetry, ignoreError } from "../zookeeper/recipe/retry.ts";
import { Registration } from "../zookeeper/recipe/service-registry.ts";
import { ALERTS_PATH } from "./paths.ts";

export function createAlertPublisher(
  { client, log }: { readonly client: ZooKeeperClient; readonly log: Log },
  daemon: string,
  path = ALERTS_PATH,
): (alerts: readonly JobAlert[]) => void {
  const raised = new Map<string, Registration>();
  const onFailure = (error: unknown) => log.warn("cannot update a health alert", { error });
  // The deletion is retried, because ephemeral znodes survive a loss of quorum.
  const withdraw = (code: string, registration: Registration): void => {
    raised.delete(code);
    ignoreError("SESSIONEXPIRED", registration.stop()).catch(async (error: unknown) => {
      if (!isClusterError(error, "UNREACHABLE")) return onFailure(error);
      await delayRetry(client, error);
      if (!raised.has(code)) withdraw(code, registration);
    });
  };
  return (alerts) => {
    const codes = new Set<string>(alerts.map(({ code }) => code));
    for (const [code, registration] of raised) if (!codes.has(code)) withdraw(code, registration);
    for (const code of codes) {
      const name = `${daemon}.${code}`;
      const data = encodeReport(code, alerts);
      if (raised.has(code)) raised.get(code)?.update(data);
      else raised.set(code, new Registration({ client, path, name, data, onFailure }));
    }
  };
}

function encodeReport(wanted: string, all: readonly JobAlert[]): Uint8Array {
  const alerts = all.filter(({ code }) => code === wanted);
  const code = ENCODED_CODES.find((each) => each === wanted) ?? "GC_FAILED";
  const count = alerts.reduce((sum, alert) => sum + alert.count, 0);
  const details = alerts.flatMap((alert) => alert.details).slice(0, MAX_HEALTH_DETAILS);
  return encode(jobReport, { alerts: [{ code, count, details }] });
}
