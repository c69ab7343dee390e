/** Monitors, a controller and OSDs in this process, with real sockets and issued credentials. */
import { randomBytes, randomUUID } from "node:crypto";
import { mkdtempSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { addressOf, connectStringOf, serverLineOf } from "../../../agent/layout/daemons.ts";
import { type Layout, LOOPBACK } from "../../../agent/layout/layout.ts";
import { createMemoryDisk, embeddedMonitorConfigs } from "../../../agent/testing/storage.ts";
import { ClusterClient } from "../../../client/cluster-client.ts";
import { createKeyFile, readKeyring } from "../../../cluster/auth/key-file.ts";
import type { Keyring, TlsSettings } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type PoolId, peerName } from "../../../cluster/base/ids.ts";
import { type Log, SILENT_LOG } from "../../../cluster/base/log.ts";
import type { Role } from "../../../cluster/base/principal.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import {
  type ControllerAccess,
  withControllerClient,
} from "../../../cluster/coordination/client-messenger.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { startCredentialRenewal } from "../../../cluster/coordination/credential-renewal.ts";
import {
  type CredentialSpec,
  CredentialStore,
} from "../../../cluster/coordination/credential-store.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import { clientRegistry } from "../../../cluster/message/osd-op.ts";
import type { StreamNetwork } from "../../../cluster/net/stream.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import type { InboundMessage, TransportHandler } from "../../../cluster/net/transport.ts";
import { createDeferredMessenger } from "../../../cluster/runtime/deferred-messenger.ts";
import type { Machine } from "../../../cluster/runtime/machine.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import { runController } from "../../../controller/daemon/controller-process.ts";
import type { RunningController } from "../../../controller/daemon/start-controller.ts";
import { runMonitor } from "../../../monitor/daemon/monitor-process.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { type RunningOsd, runOsd } from "../../../osd/daemon/osd-process.ts";
import { type Outcome, runInProcess } from "../../cli/kelp-command.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { monitorLayout } from "../../harness/free-ports.ts";
import { HOUR_MS, openMessenger } from "./credential-fixture.ts";

const ANY_PORT = "127.0.0.1:0";
const SESSION_TIMEOUT_MS = 20_000;

export interface SecureClusterOptions {
  readonly monitors?: number;
  readonly mode?: TlsSettings["mode"];
  readonly network?: StreamNetwork;
}

export class SecureCluster {
  readonly directory = mkdtempSync(join(tmpdir(), "kelp-auth-"));
  /** Errors that would have ended a daemon. */
  readonly failures: unknown[] = [];
  readonly warnings: string[] = [];
  clientAddresses: string[] = [];
  peerAddresses: string[] = [];
  /** A session with the cluster key. */
  owner!: ControllerAccess;
  controller!: RunningController;
  readonly #machine: Machine;
  readonly #mode: TlsSettings["mode"];
  readonly #shutdowns: Shutdown[] = [];
  #controllerShutdown: Shutdown | undefined;
  #layout: Layout | undefined;
  readonly #stores: MemoryStore[] = [];

  private constructor({ mode = "auto", network = tcpNetwork }: SecureClusterOptions) {
    this.#mode = mode;
    this.#machine = { ...REAL_MACHINE, network };
  }

  static async start(options: SecureClusterOptions = {}): Promise<SecureCluster> {
    const cluster = new SecureCluster(options);
    await createKeyFile(cluster.pathOf("key"));
    await cluster.#start(options.monitors ?? 1);
    return cluster;
  }

  /** Stops all daemons, and starts the monitors and the controller with their key file as it is now. */
  async restart(): Promise<void> {
    await this.#stop();
    await this.#start(this.#stores.length);
  }

  async #start(monitors: number): Promise<void> {
    await this.#startMonitors(monitors);
    this.owner = await this.connect("key");
    await initCluster(this.owner.client, { id: randomUUID(), wallMs: Date.now() });
    await this.startController();
  }

  async stopController(): Promise<void> {
    await this.#controllerShutdown?.close();
  }

  async startController(): Promise<void> {
    const daemon = await this.#daemonOptions("key");
    this.#controllerShutdown = daemon.shutdown;
    this.controller = await runController({ ...daemon, name: "a", listen: ANY_PORT });
    await waitFor("the controller is active", () => this.controller.controller.isLeading);
  }

  async close(): Promise<void> {
    await this.#stop();
    await rm(this.directory, { recursive: true });
  }

  async #stop(): Promise<void> {
    for (const shutdown of this.#shutdowns.splice(0).reverse()) {
      await shutdown.close().catch(() => {}); // A revoked daemon cannot remove its znodes.
    }
  }

  get coordinator(): string {
    return this.clientAddresses.join(",");
  }

  get map(): OsdMap {
    return assertDefined(this.controller.controller.state.leader, "a leader").pipeline.published;
  }

  /** The path of a credential's file. The cluster key is named "key". */
  pathOf(name: string): string {
    return join(this.directory, name);
  }

  open(name: string): Promise<Keyring> {
    return readKeyring(this.pathOf(name), { mode: this.#mode });
  }

  async issue(name: string, role: Role, spec: Partial<CredentialSpec> = {}): Promise<void> {
    const store = new CredentialStore(this.owner);
    const defaults = { role, pools: [], hosts: [], lifetimeMs: HOUR_MS };
    const prepared = await store.prepare(name, { ...defaults, ...spec });
    await writeFile(this.pathOf(name), prepared.text, { mode: 0o600 });
    await store.commit(prepared);
  }

  /** Opens a session that keeps its keyring current, as a daemon does. */
  async connect(name: string): Promise<ControllerAccess> {
    const { machine, shutdown, log, fail, ...options } = await this.#daemonOptions(name);
    const { keyring } = options;
    const client = openCoordinator({ ...options, ...machine });
    shutdown.register({ name: "session", phase: "close stores", close: () => client.close() });
    await startCredentialRenewal(client, { machine: this.#machine, keyring, shutdown, log, fail });
    return { machine: this.#machine, client, keyring };
  }

  async startOsd(keyName: string): Promise<RunningOsd> {
    const host = `host${this.#shutdowns.length}`;
    return await runOsd({
      ...(await this.#daemonOptions(keyName)),
      disk: createMemoryDisk(host),
      osd: undefined,
      host,
      deviceClass: "",
      listen: ANY_PORT,
      heartbeatListen: ANY_PORT,
      config: loadConfig(osdConfig, {}),
      version: "test",
    });
  }

  /** Creates a pool with one PG. */
  async createPool(name: string, size: number, application = ""): Promise<PoolId> {
    const settings = { name, size, application, pgNum: 1, minSize: 1, confirm: true };
    const command = { type: "poolCreate", ...settings } as const;
    await this.request({ type: "command", requestId: randomUUID(), author: "test", command });
    const found = [...this.map.poolSettings].find(([, pool]) => pool.name === name);
    return assertDefined(found, `pool ${name}`)[0];
  }

  request(message: ControllerMessage, session = this.owner): Promise<ControllerMessage> {
    return withControllerClient(session, (controller) => controller.request(message));
  }

  async openObjects({ client, keyring }: ControllerAccess): Promise<ClusterClient> {
    const { log, fail, shutdown } = this.#processOptions();
    const name = peerName(`client.${randomBytes(8).toString("hex")}`);
    const endpoint = { name, keyring, machine: this.#machine, registry: clientRegistry };
    const { attach } = createDeferredMessenger({ ...endpoint, log, fail });
    const objects = new ClusterClient({ client, clock: realClock, log, attach, onFailure: fail });
    shutdown.register({ name: "objects", phase: "drain", close: () => objects.close() });
    await objects.ready();
    return objects;
  }

  /** Returns a function that sends arbitrary requests to one port. */
  dial<Message>(
    from: { readonly keyring: Keyring; readonly name: string },
    to: { readonly name: string; readonly address: string },
    registry: Registry<Message>,
  ): (
    message: Message,
    payload?: Uint8Array,
    timeoutMs?: number,
  ) => Promise<InboundMessage<Message>> {
    const messenger = this.openMessenger(from.keyring, from.name, registry);
    const peer = peerName(to.name);
    messenger.route(peer, to.address);
    return (message, payload = new Uint8Array(), timeoutMs = 30_000) =>
      messenger.request(peer, { message, payload }, { timeoutMs });
  }

  openMessenger<Message>(
    keyring: Keyring,
    name: string,
    registry: Registry<Message>,
    handler?: Partial<TransportHandler<Message>>,
  ) {
    const messenger = openMessenger(keyring, name, registry, handler);
    const close = () => messenger.close(0);
    this.#processOptions().shutdown.register({ name, phase: "drain", close });
    return messenger;
  }

  /** Runs a command with the named key file. Calls must not overlap. */
  kelp(keyName: string, ...args: readonly string[]): Promise<Outcome> {
    const flags = ["--coordinator", this.coordinator, "--key-file", this.pathOf(keyName)];
    return runInProcess([...args, ...flags]);
  }

  async #startMonitors(count: number): Promise<void> {
    this.#layout ??= await monitorLayout(Array(count).fill(LOOPBACK));
    const layout = this.#layout;
    this.peerAddresses = layout.daemons.map(({ name }) => addressOf(layout, `${name} peers`));
    this.clientAddresses = connectStringOf(layout).split(",");
    // As on a joined host, even a single monitor has a server line and a peer port.
    const serverLines = layout.daemons.map(({ name }) =>
      serverLineOf(name, LOOPBACK, layout.ports),
    );
    const member = { id: 1, name: "test", hasClusterKey: true, coordinator: "", serverLines };
    const starting = embeddedMonitorConfigs({ ...layout, member }).map(async (config, index) =>
      runMonitor({
        ...this.#processOptions(),
        config,
        keyring: await this.open("key"),
        store: this.#reopenStore(index),
        machine: this.#machine,
        version: "test",
      }),
    );
    const running = await Promise.all(starting);
    await waitFor("the monitors serve", () =>
      running.every(({ monitor }) => monitor.whyNotServing === undefined),
    );
  }

  #reopenStore(index: number): MemoryStore {
    this.#stores[index] = new MemoryStore(this.#stores[index]);
    return this.#stores[index];
  }

  async #daemonOptions(keyName: string) {
    const { coordinator } = this;
    const session = { coordinator, sessionTimeoutMs: SESSION_TIMEOUT_MS };
    const keyring = await this.open(keyName);
    return { ...this.#processOptions(), ...session, keyring, machine: this.#machine };
  }

  #processOptions() {
    const shutdown = new Shutdown(SILENT_LOG);
    this.#shutdowns.push(shutdown);
    const log: Log = { ...SILENT_LOG, warn: (message) => void this.warnings.push(message) };
    return { shutdown, log, fail: (error: unknown) => void this.failures.push(error) };
  }
}
