/** The controller's part in certificate management: renewal, and the warning before expiry. */

import { ClusterError } from "../../cluster/base/error.ts";
import { formatTime } from "../../cluster/base/format.ts";
import { describePrincipal } from "../../cluster/base/principal.ts";
import {
  type CredentialRecord,
  type CredentialStore,
  credentialRecord,
} from "../../cluster/coordination/credential-store.ts";
import { CREDENTIALS_PATH } from "../../cluster/coordination/paths.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import type { JobRunner } from "../../cluster/jobs/job-runner.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import type { TransportHandler } from "../../cluster/net/transport.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import { MemberList } from "../../cluster/zookeeper/recipe/service-registry.ts";

const CHECK_INTERVAL_MS = 2_000;
/** Warn when this fraction of the lifetime remains. Renewal starts at one half. */
const WARNING_FRACTION = 0.25;

/**
 * Serves renewals in front of the controller's state machine, which does no I/O. Renewals run one
 * at a time per credential, so one holder cannot occupy the controller with signatures.
 */
export function withRenewals(
  handler: TransportHandler<ControllerMessage>,
  store: CredentialStore,
): TransportHandler<ControllerMessage> {
  const inProgress = new Set<string>();
  return {
    ...handler,
    async handleRequest(received, context) {
      const { message, principal } = received;
      if (message.type !== "renewCertificate" || principal === undefined) {
        return await handler.handleRequest(received, context);
      }
      const { name } = principal;
      if (inProgress.has(name))
        throw new ClusterError("OVERLOADED", `credential "${name}" is already being renewed`);
      inProgress.add(name);
      try {
        const { raw } = await store.renew(principal, message.willSave);
        return { message: { type: "certificate", der: raw } };
      } catch (error) {
        if (!isZooKeeperError(error)) throw error;
        return { message: { type: "notController" } }; // The client retries.
      } finally {
        inProgress.delete(name);
      }
    },
  };
}

/** Raises CERTIFICATE_EXPIRING, as a job report, for credentials that were not renewed in time. */
export class ExpiryWatch {
  records: readonly (CredentialRecord & { readonly name: string })[] = [];
  readonly stop: () => void;

  constructor(client: ZooKeeperClient, jobs: JobRunner, fail: (error: unknown) => void) {
    const job = jobs.start({
      name: "certificate check",
      deletesData: false,
      intervalMs: () => (this.records.length > 0 ? CHECK_INTERVAL_MS : Infinity),
      run: async (_, alerts) => this.#check(client.clock.wallMs(), alerts),
    });
    const onChange = (): void => {
      this.records = [...list.members].flatMap(([name, data]) => {
        const record = tryDecode(credentialRecord, data);
        return record === undefined ? [] : [{ ...record, name }];
      });
      job.wake();
    };
    const list = new MemberList({ client, path: CREDENTIALS_PATH, onChange, onFailure: fail });
    this.stop = () => void list.stop().catch(fail);
  }

  #check(nowMs: number, alerts: JobAlerts): void {
    for (const record of this.records) {
      if (record.expiresAtMs - nowMs >= WARNING_FRACTION * record.lifetimeMs) continue;
      const verb = record.expiresAtMs < nowMs ? "expired" : "expires";
      const time = formatTime(record.expiresAtMs);
      alerts.raise("CERTIFICATE_EXPIRING", `${describePrincipal(record)} ${verb} at ${time} UTC`);
    }
  }
}
