/** The controller's part in certificate management: renewal, and the warning before expiry. */

import type { Timer } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { formatTime } from "../../cluster/base/format.ts";
import type { PeerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { describePrincipal } from "../../cluster/base/principal.ts";
import {
  type CredentialRecord,
  type CredentialStore,
  credentialRecord,
} from "../../cluster/coordination/credential-store.ts";
import { AlertReporter } from "../../cluster/coordination/job-alert.ts";
import { CREDENTIALS_PATH } from "../../cluster/coordination/paths.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import { MAX_HEALTH_DETAILS } from "../../cluster/message/query.ts";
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

export interface ExpiryWatchOptions {
  readonly client: ZooKeeperClient;
  /** The controller's name. */
  readonly name: PeerName;
  readonly log: Log;
  readonly fail: (error: unknown) => void;
}

/** Raises CERTIFICATE_EXPIRING, as a job report, for credentials that were not renewed in time. */
export class ExpiryWatch {
  readonly #options: ExpiryWatchOptions;
  readonly #list: MemberList;
  #records: (CredentialRecord & { readonly name: string })[] = [];
  #timer: Timer | undefined;
  readonly #alert: AlertReporter;

  constructor(options: ExpiryWatchOptions) {
    this.#options = options;
    this.#alert = new AlertReporter({ ...options, name: `${options.name}.certificates` });
    this.#list = new MemberList({
      client: options.client,
      path: CREDENTIALS_PATH,
      onChange: (members) => {
        this.#records = [...members].flatMap(([name, data]) => {
          const record = tryDecode(credentialRecord, data);
          return record === undefined ? [] : [{ ...record, name }];
        });
        this.#check();
      },
      onFailure: options.fail,
    });
  }

  get records(): readonly CredentialRecord[] {
    return this.#records;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#list.stop().catch(this.#options.fail);
    this.#alert.clear();
  }

  #check(): void {
    const { client } = this.#options;
    this.#timer?.cancel();
    if (this.#records.length > 0) {
      this.#timer = client.clock.after(CHECK_INTERVAL_MS, () => this.#check());
    }
    const nowMs = client.clock.wallMs();
    const expiring = this.#records.filter(
      ({ expiresAtMs, lifetimeMs }) => expiresAtMs - nowMs < WARNING_FRACTION * lifetimeMs,
    );
    if (expiring.length === 0) {
      this.#alert.clear();
      return;
    }
    const details = expiring.slice(0, MAX_HEALTH_DETAILS).map((record) => {
      const verb = record.expiresAtMs < nowMs ? "expired" : "expires";
      return `${describePrincipal(record)} ${verb} at ${formatTime(record.expiresAtMs)} UTC`;
    });
    this.#alert.raise({ code: "CERTIFICATE_EXPIRING", count: expiring.length, details });
  }
}
