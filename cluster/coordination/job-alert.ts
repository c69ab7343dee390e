/** Publishes one health alert as an ephemeral znode while it is raised. Needs the cluster key. */
import { isClusterError } from "../base/error.ts";
import type { Log } from "../base/log.ts";
import { type JobAlert, jobReport } from "../message/job-report.ts";
import { encode } from "../wire/codec.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { delayRetry, ignoreError } from "../zookeeper/recipe/retry.ts";
import { Registration } from "../zookeeper/recipe/service-registry.ts";
import { ALERTS_PATH } from "./paths.ts";

export interface AlertReporterOptions {
  readonly client: ZooKeeperClient;
  /** The name of the report's znode. */
  readonly name: string;
  readonly log: Log;
}

export class AlertReporter {
  readonly #options: AlertReporterOptions;
  #registration: Registration | undefined;

  constructor(options: AlertReporterOptions) {
    this.#options = options;
  }

  raise(alert: JobAlert): void {
    const { client, name, log } = this.#options;
    const data = encode(jobReport, { alerts: [alert] });
    const onFailure = (error: unknown) => log.warn(`cannot raise ${alert.code}`, { error });
    this.#registration ??= new Registration({ client, path: ALERTS_PATH, name, data, onFailure });
    this.#registration.update(data);
  }

  clear(): void {
    if (this.#registration) this.#withdraw(this.#registration);
    this.#registration = undefined;
  }

  /** Retries the deletion, because ephemeral znodes survive a loss of quorum. */
  #withdraw(registration: Registration): void {
    const { client, name, log } = this.#options;
    ignoreError("SESSIONEXPIRED", registration.stop()).catch(async (error: unknown) => {
      if (!isClusterError(error, "UNREACHABLE"))
        return log.warn(`cannot clear alert ${name}`, { error });
      await delayRetry(client, error);
      if (this.#registration === undefined) this.#withdraw(registration);
    });
  }
}
