/** The admin API's connections to the coordinator, the controller and the OSDs. */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { ClusterClient } from "../../client/cluster-client.ts";
import type { CertificateSource } from "../../cluster/auth/https-certificate.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { deriveGatewaySecret } from "../../cluster/auth/secrets.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { peerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { openControllerClient } from "../../cluster/coordination/client-messenger.ts";
import type { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { startKeyringUpkeep } from "../../cluster/coordination/credential-upkeep.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { type DaemonKind, RegistrationWatch } from "../../cluster/coordination/registration.ts";
import type { ControllerMessage, ControllerMessageOf } from "../../cluster/message/controller.ts";
import { clientRegistry } from "../../cluster/message/osd-op.ts";
import { createDeferredMessenger } from "../../cluster/runtime/deferred-messenger.ts";
import { DEFAULT_MACHINE } from "../../cluster/runtime/machine.ts";
import type { Metrics } from "../../cluster/runtime/metrics.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { Buckets } from "../../gateway/store/buckets.ts";
import { KeyStore } from "../../gateway/store/key-store.ts";
import { withRequestTimeout } from "../../gateway/store/operation.ts";
import {
  createRootMarker,
  type GatewayPools,
  readRecordedPools,
} from "../../gateway/store/pools.ts";
import { Quotas } from "../../gateway/store/quotas.ts";
import { UserDirectory } from "../../gateway/users/user-directory.ts";
import { UserSeal } from "../../gateway/users/user-seal.ts";
import { UserStore } from "../../gateway/users/user-store.ts";
import { WebhookStore } from "../../gateway/webhooks/webhook-store.ts";
import type { FileSystemService } from "./file-system-service.ts";
import { SignIns } from "./sign-ins.ts";
import type { VolumeService } from "./volume-service.ts";

/** Long enough for a controller failover. */
const CONTROLLER_TIMEOUT_MS = 15_000;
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
  readonly log: Log;
  /** Resolves with undefined if the daemon has no metrics to offer. */
  readonly readMetrics: () => Promise<Awaited<ReturnType<Metrics["expose"]>> | undefined>;
  /** Ends the process. */
  readonly fail: (error: unknown) => void;
}

/** Access to bucket metadata. Object data never passes through the admin API. */
interface Storage {
  readonly client: ClusterClient;
  readonly pools: GatewayPools;
  readonly buckets: Buckets;
  readonly quotas: Quotas;
  readonly keys: KeyStore;
  readonly webhooks: WebhookStore;
}

export class AdminContext {
  readonly options: ContextOptions;
  readonly zookeeper: ZooKeeperClient;
  readonly users: UserDirectory;
  readonly userStore: UserStore;
  readonly signIns: SignIns;
  readonly gateways: RegistrationWatch;
  readonly dashboards: RegistrationWatch;
  readonly agents: RegistrationWatch;
  readonly #controller: ControllerClient;
  readonly #firstReads: Promise<void>[] = [];
  #storage: Storage | undefined;
  #fileSystems: FileSystemService | undefined;
  #volumes: VolumeService | undefined;

  constructor(options: ContextOptions) {
    const { coordinator, keyring, log, fail } = options;
    const client = openCoordinator({
      ...DEFAULT_MACHINE,
      coordinator,
      keyring,
      log,
      sessionTimeoutMs: SESSION_TIMEOUT_MS,
    });
    client.followEnsemble();
    startKeyringUpkeep(client, { keyring, log, fail, shutdown: new Shutdown(log) }).catch(fail);
    const seal = new UserSeal(keyring);
    this.options = options;
    this.zookeeper = client;
    this.users = new UserDirectory({ client, seal, log, onFailure: fail });
    this.userStore = new UserStore({ client, seal, randomBytes });
    this.signIns = new SignIns(client, keyring);
    this.gateways = this.#watch("gateway");
    this.dashboards = this.#watch("dashboard");
    this.agents = this.#watch("agent");
    this.#controller = openControllerClient({ client, keyring }).controller;
  }

  async loaded(): Promise<void> {
    await Promise.all([this.users.loaded(), ...this.#firstReads]);
  }

  /** Fails at once instead of letting a request wait for the coordinator. */
  requireQuorum(): void {
    if (this.zookeeper.status === "connected") return;
    const message = "The monitors are unreachable or have no quorum. Run kelp quorum status.";
    throw new OperationError("FAILED", message, { reason: "NoQuorum" });
  }

  /** Sends a request to the active controller. Throws OperationError if the controller rejects it. */
  async request<Type extends ControllerMessage["type"]>(
    request: ControllerMessage,
    type: Type,
    timeoutMs = CONTROLLER_TIMEOUT_MS,
  ): Promise<ControllerMessageOf<Type>> {
    const response = await this.#controller.request(request, { timeoutMs });
    if (response.type === type) return response as ControllerMessageOf<Type>;
    if (response.type === "rejected")
      throw new OperationError("REJECTED", response.message, { reason: response.code });
    throw new OperationError("FAILED", `unexpected response ${response.type} to ${request.type}`);
  }

  /**
   * Records a completed change in the cluster log. Only the controller writes that log, so if no
   * controller responds, the change is recorded only in the daemon's log.
   */
  async audit(author: string, text: string): Promise<void> {
    const { log } = this.options;
    log.info(text, { author });
    await this.request({ type: "audit", author, text }, "ack").catch((error: unknown) => {
      log.warn("cannot record the change in the cluster log", { error });
    });
  }

  async openStorage(): Promise<Storage> {
    const pools = this.#storage?.pools ?? (await readRecordedPools(this.zookeeper));
    if (pools === undefined) {
      throw new OperationError(
        "NO_GATEWAY",
        "No S3 gateway has run yet. Start one to use buckets.",
      );
    }
    this.#storage ??= this.#createStorage(pools);
    return this.#storage;
  }

  /** Loads the volume library on first use, because most clusters have no volumes. */
  async openVolumes(): Promise<VolumeService> {
    const options = { ...this.options, zookeeper: this.zookeeper };
    const { VolumeService } = await import("./volume-service.ts");
    this.#volumes ??= new VolumeService(options);
    await this.#volumes.loaded;
    return this.#volumes;
  }

  async openFileSystems(): Promise<FileSystemService> {
    const { FileSystemService } = await import("./file-system-service.ts");
    this.#fileSystems ??= new FileSystemService({ ...this.options, zookeeper: this.zookeeper });
    await this.#fileSystems.loaded;
    return this.#fileSystems;
  }

  /** Resolves once this process holds no volume lock. */
  async drain(): Promise<void> {
    await this.#volumes?.drain();
  }

  #createStorage(pools: GatewayPools): Storage {
    const { keyring, log, fail } = this.options;
    const newId = () => toHex(randomBytes(8));
    const name = peerName(`client.${newId()}`);
    const registry = clientRegistry;
    const { attach } = createDeferredMessenger({ name, keyring, registry, log, fail });
    const clock = realClock;
    const client = new ClusterClient({
      client: this.zookeeper,
      clock,
      log,
      attach,
      onFailure: fail,
    });
    const marker = createRootMarker(this.zookeeper, pools.index);
    const indexPool = { client: withRequestTimeout(client), pool: pools.index, marker };
    const buckets = new Buckets({ ...indexPool, clock, newId });
    const keys = new KeyStore({ ...indexPool, clock, keyring, randomBytes });
    const webhooks = new WebhookStore(
      indexPool,
      deriveGatewaySecret(keyring, "webhooks"),
      randomBytes,
    );
    return { client, pools, buckets, keys, webhooks, quotas: new Quotas(buckets, clock) };
  }

  #watch(kind: DaemonKind): RegistrationWatch {
    const { log, fail: onFailure } = this.options;
    let onChange = (): void => {};
    this.#firstReads.push(new Promise((resolve) => (onChange = resolve)));
    return new RegistrationWatch({ client: this.zookeeper, kind, log, onChange, onFailure });
  }
}

export async function openContext(options: ContextOptions): Promise<AdminContext> {
  const context = new AdminContext(options);
  await Promise.race([context.loaded(), delay(STARTUP_TIMEOUT_MS)]);
  return context;
}
