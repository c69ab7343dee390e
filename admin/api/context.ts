/**
 * The state that all requests to the admin API share: the coordinator session, and caches of the
 * users, the configuration and the running daemons.
 */

import { hostname } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import type { CertificateSource } from "../../cluster/auth/https-certificate.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { peerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { loadConfig } from "../../cluster/config/config.ts";
import { CentralConfigWatch } from "../../cluster/coordination/central-config.ts";
import { startUpgradeCheck } from "../../cluster/coordination/cluster-node.ts";
import { startCredentialRenewal } from "../../cluster/coordination/credential-renewal.ts";
import type { Endpoint } from "../../cluster/coordination/endpoint.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { type DaemonKind, RegistrationWatch } from "../../cluster/coordination/registration.ts";
import type { Metrics } from "../../cluster/runtime/metrics.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { gatewayConfig } from "../../gateway/daemon/gateway-config.ts";
import { ServedEndpoint } from "../../gateway/http/served-endpoint.ts";
import { type Issuers, openIssuers } from "../../gateway/oidc/issuers.ts";
import { UserDirectory } from "../../gateway/users/user-directory.ts";
import { UserSeal } from "../../gateway/users/user-seal.ts";
import { OperationContext } from "../core/context.ts";
import { SignIns } from "../s3/sign-ins.ts";
import { quorumIncident } from "../view/incidents.ts";
import { CallerWatch } from "./caller-watch.ts";
import { MissingMonitors } from "./missing-monitors.ts";
import { VolumeService } from "./volume-service.ts";

const SESSION_TIMEOUT_MS = 10_000;
/**
 * If the coordinator is unreachable for this long at startup, requests are served with errors. The
 * client needs up to half of its session timeout to skip a minority of powered-off monitors.
 */
const STARTUP_TIMEOUT_MS = SESSION_TIMEOUT_MS / 2 + 3_000;

export interface ContextOptions {
  readonly coordinator: string;
  readonly keyring: Keyring;
  readonly listen: string;
  readonly publicUrl?: string | undefined;
  /** Serves HTTPS instead of HTTP. */
  readonly certificate?: CertificateSource | undefined;
  /** Serves HTTP as well. */
  readonly allowsPlain?: boolean;
  readonly log: Log;
  /** Resolves with undefined if the daemon has no metrics to offer. */
  readonly readMetrics: () => Promise<Awaited<ReturnType<Metrics["expose"]>> | undefined>;
  /** Ends the process. */
  readonly fail: (error: unknown) => void;
}

/**
 * As an `OperationContext`, it represents the process and no user. Use it only for reads that are
 * the same for every caller. Run operations in the caller's own context, which has its role and
 * stops if it loses access (see `RouteContext.contextOf`).
 */
export class AdminContext extends OperationContext {
  readonly options: ContextOptions;
  readonly zookeeper: ZooKeeperClient;
  readonly users: UserDirectory;
  readonly callers: CallerWatch;
  readonly signIns: SignIns;
  readonly issuers: Issuers;
  readonly gateways: RegistrationWatch;
  readonly dashboards: RegistrationWatch;
  readonly agents: RegistrationWatch;
  readonly endpoint: ServedEndpoint;
  /** The admin API shares the gateways' `trusted-proxies`. */
  readonly config = loadConfig(gatewayConfig, { environment: process.env });
  readonly #firstReads: Promise<void>[] = [];
  readonly #missingMonitors: MissingMonitors;
  readonly volumes: VolumeService;

  constructor(options: ContextOptions) {
    const { coordinator, keyring, log, fail } = options;
    const client = openCoordinator({
      ...REAL_MACHINE,
      coordinator,
      keyring,
      log,
      sessionTimeoutMs: SESSION_TIMEOUT_MS,
    });
    const label = `admin API on ${hostname()}`;
    const machine = REAL_MACHINE;
    const session = { coordinator, client, keyring, machine, label, log, fail, onClose: () => {} };
    super(session, { role: "apiUser", author: label });
    this.volumes = new VolumeService(this);
    client.followEnsemble();
    startCredentialRenewal(client, { ...session, shutdown: new Shutdown(log) }).catch(fail);
    const seal = new UserSeal(keyring);
    this.options = options;
    this.zookeeper = client;
    const onUpdate = () => this.callers.checkAll();
    this.users = new UserDirectory({ client, seal, log, onUpdate, onFailure: fail });
    const listProviders = () => this.issuers.listProviders();
    this.callers = new CallerWatch({ clock: client.clock, users: this.users, listProviders });
    this.signIns = new SignIns(client, keyring, machine);
    this.issuers = openIssuers(client, log);
    this.gateways = this.#watchDaemons("gateway");
    this.dashboards = this.#watchDaemons("dashboard");
    this.#missingMonitors = new MissingMonitors(session);
    this.agents = this.#watchDaemons("agent", () => void this.#missingMonitors.readHostNames());
    this.endpoint = new ServedEndpoint(keyring, { client, log, onFailure: fail });
    this.#firstReads.push(
      this.#watchConfig(),
      this.endpoint.loaded,
      startUpgradeCheck(client, fail),
    );
  }

  /** Resolves when every cache has been filled once. It waits for as long as there is no quorum. */
  async loaded(): Promise<void> {
    await Promise.all([this.users.loaded(), ...this.#firstReads]);
  }

  /** Returns the endpoint if a request's Host header is that of its dashboard URL. */
  findEndpointAt(host: string): Endpoint | undefined {
    const { current } = this.endpoint;
    return current?.dashboardUrl === `https://${host}` ? current : undefined;
  }

  /** Throws if the coordinator is unreachable, instead of letting a request wait for it. */
  requireQuorum(): void {
    if (this.zookeeper.status === "connected") return;
    // Sessions cannot be verified without a quorum, so this error is all that the dashboard gets.
    const { headline, nextStep, command } = quorumIncident([]);
    const missing = this.#missingMonitors.list().join(", ");
    const detail = missing && ` No response from ${missing}.`;
    const message = `${headline}.${detail} ${nextStep} See ${command}.`;
    throw new OperationError("FAILED", message, { reason: "NoQuorum" });
  }

  /** Keeps `config` up to date. Resolves after the first read. */
  #watchConfig(): Promise<void> {
    const { log, fail: onFailure } = this.options;
    const source = { client: this.zookeeper, daemon: peerName("gateway.admin"), log, onFailure };
    return new Promise((resolve) => {
      const onUpdate = () => resolve();
      new CentralConfigWatch({ ...source, table: gatewayConfig, config: this.config, onUpdate });
    });
  }

  /**
   * Starts to watch the running daemons of one kind, and makes `loaded` wait for the first read.
   */
  #watchDaemons(kind: DaemonKind, onUpdate?: () => void): RegistrationWatch {
    const { log, fail: onFailure } = this.options;
    let onRead = (): void => {};
    this.#firstReads.push(new Promise((resolve) => (onRead = resolve)));
    const onChange = (): void => {
      onRead();
      onUpdate?.();
    };
    return new RegistrationWatch({ client: this.zookeeper, kind, log, onChange, onFailure });
  }
}

/** Resolves after STARTUP_TIMEOUT_MS at the latest, even if the caches are still empty. */
export async function openContext(options: ContextOptions): Promise<AdminContext> {
  const context = new AdminContext(options);
  await Promise.race([context.loaded(), delay(STARTUP_TIMEOUT_MS)]);
  return context;
}
