/**
 * Building blocks shared by the cluster scenarios: ZooKeeper sessions and messengers in simulated
 * processes, and the arguments with which the production code starts monitors and controllers.
 */

import { Keyring } from "../../../cluster/auth/keyring.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { type OsdId, type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { randomBytes, randomInt, randomU32 } from "../../../cluster/base/prng.ts";
import { keyToName } from "../../../cluster/config/config-reader.ts";
import { formatValue, type Setting } from "../../../cluster/config/config-value.ts";
import { setCentralConfig } from "../../../cluster/coordination/central-config.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import type { CentralEntry } from "../../../cluster/coordination/config-scopes.ts";
import { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { createAclPolicy, openCoordinator } from "../../../cluster/coordination/identity.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import { openChecksummedStore } from "../../../cluster/kv/checksummed-store.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import type { Command, CommandOf } from "../../../cluster/message/command.ts";
import { type ControllerMessage, controllerRegistry } from "../../../cluster/message/controller.ts";
import { Messenger } from "../../../cluster/net/messenger.ts";
import type { MessageInterceptor, TransportHandler } from "../../../cluster/net/transport.ts";
import type { Machine } from "../../../cluster/runtime/machine.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { SUPPORTED_PROTOCOL } from "../../../cluster/wire/handshake.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import type { ControllerSettings } from "../../../controller/core/controller-state.ts";
import { buildBalanceTask, work } from "../../../controller/daemon/balancer-worker.ts";
import type { Controller } from "../../../controller/daemon/controller.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { startController } from "../../../controller/daemon/start-controller.ts";
import { identifyMember, parseZooCfg } from "../../../monitor/config/zoo-cfg.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import { startMonitor } from "../../../monitor/daemon/start-monitor.ts";
import type { NodeId } from "../../../monitor/paxos/state.ts";
import { REJOIN_HINT } from "../../../monitor/replica/storage.ts";
import {
  machineOf,
  NULL_HANDLER,
  type SimEnv,
  type SimNode,
  sleepRandom,
} from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { AppliedLog } from "../monitor/applied-log.ts";
import { MAX_SESSION_TIMEOUT_MS, MIN_SESSION_TIMEOUT_MS, serverLineOf } from "../monitor/member.ts";

export const KEYRING = new Keyring(new Uint8Array(32).fill(9));
export const ACL = createAclPolicy(KEYRING)(PATHS.map);
const PORT = 6800;
const RANDOM_BOUND = 2 ** 52;
export const SESSION_TIMEOUT_MS = 3_000;
const VERSION = "0";
const MONITOR_MEMORY_BYTES = 256 << 20;
/** Far fewer than by default, so that a run writes and reads several checkpoints. */
const CHECKPOINT_EPOCHS = 20;

export function osdName(osd: OsdId): PeerName {
  return peerName(`osd.${osd}`);
}

export function* pgsOf({ pools }: OsdMap): Generator<PgId> {
  for (const [pool, { pgNum }] of pools)
    for (let seed = 0; seed < pgNum; seed++) yield { pool, seed };
}

export function poolCreateCommand(name: string, pgNum: number, size = 3): CommandOf<"poolCreate"> {
  const defaults = { rule: undefined, application: "", confirm: true };
  return { type: "poolCreate", name, pgNum, size, minSize: size - 1, ...defaults };
}

export function addressOf(name: PeerName): string {
  return `${name}:${PORT}`;
}

export function randomNonce(env: SimEnv<never>): number {
  return 1 + randomInt(env.prng, RANDOM_BOUND);
}

export function connectZooKeeper(env: SimEnv<never>, coordinator: string): ZooKeeperClient {
  return openCoordinator({
    ...machineOf(env),
    coordinator,
    keyring: KEYRING,
    seed: randomU32(env.prng),
    sessionTimeoutMs: SESSION_TIMEOUT_MS,
    onStatus: ({ status, reason }) => env.log.debug(status, { reason }),
  });
}

/** Creates a messenger for the controller protocol. */
export function createControllerMessenger(
  env: SimEnv<never>,
  handler: TransportHandler<ControllerMessage> = NULL_HANDLER,
  interceptor?: MessageInterceptor<ControllerMessage>,
): Messenger<ControllerMessage> {
  return createMessenger(env, { registry: controllerRegistry, handler, interceptor });
}

export function createMessenger<Message>(
  env: SimEnv<never>,
  options: {
    readonly registry: Registry<Message>;
    readonly handler: TransportHandler<Message>;
    readonly interceptor?: MessageInterceptor<Message> | undefined;
    /** Defaults to the process's name. */
    readonly name?: PeerName;
  },
): Messenger<Message> {
  const { registry, handler, interceptor, name = env.name } = options;
  return new Messenger({
    identity: { name, clusterKey: KEYRING.clusterKey, ...SUPPORTED_PROTOCOL },
    registry,
    network: env.streams,
    clock: env.clock,
    log: env.log,
    prng: env.prng,
    randomBytes: (size) => randomBytes(env.prng, size),
    handler,
    interceptor,
    fail: env.exit,
  });
}

/** Sends one operator command to the controller. */
export async function sendCommand(
  env: SimEnv<never>,
  client: ZooKeeperClient,
  command: Command,
): Promise<ControllerMessage> {
  const transport = createControllerMessenger(env);
  const { clock } = env;
  const controller = new ControllerClient({ client, transport, path: PATHS.controller, clock });
  const requestId = `${command.type}.${env.name}.${randomNonce(env)}`;
  const message = { type: "command", requestId, author: env.name, command } as const;
  const response = await controller.request(message);
  await transport.close(0);
  return response;
}

const RETRY_MS_MEAN = 300;

/** Retries `action` after cluster and ZooKeeper errors until it succeeds. */
export async function withRetry<T>(env: SimEnv<never>, action: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await action();
    } catch (error) {
      if (!isClusterError(error) && !isZooKeeperError(error)) throw error;
      env.log.debug("retrying", { error: error.message });
      await sleepRandom(env, RETRY_MS_MEAN);
    }
  }
}

/** Returns the options that the start-up code of every daemon takes. */
export function daemonOptionsOf(env: SimEnv<never>) {
  const { log, exit: fail } = env;
  return {
    machine: machineOf(env),
    // A daemon stores the revocation list in its keyring, so processes must not share one.
    keyring: new Keyring(KEYRING.clusterKey),
    sessionTimeoutMs: SESSION_TIMEOUT_MS,
    version: VERSION,
    log,
    shutdown: new Shutdown(log),
    fail,
  };
}

/** Returns the process's machine, on which `interceptor` sees the messages of one protocol. */
export function interceptedMachineOf<Message>(
  env: SimEnv<never>,
  protocol: Registry<Message>,
  interceptor: MessageInterceptor<Message> | undefined,
): Machine {
  const intercept = <Other>(registry: Registry<Other>) =>
    Object.is(registry, protocol)
      ? (interceptor as MessageInterceptor<Other> | undefined)
      : undefined;
  return { ...machineOf(env), intercept };
}

export function startMonitors(
  simulation: Simulation,
  streams: SimStreamNetwork,
  members: readonly NodeId[],
  appliedLog = new AppliedLog(simulation.reportViolation, { hasTokens: false }),
): SimNode[] {
  const lines = [
    "dataDir=/data",
    `minSessionTimeout=${MIN_SESSION_TIMEOUT_MS}`,
    `maxSessionTimeout=${MAX_SESSION_TIMEOUT_MS}`,
    ...members.map((id) => serverLineOf(id)),
  ];
  const cfg = parseZooCfg({ path: "zoo.cfg", text: lines.join("\n") });
  return members.map((self) => {
    const member = identifyMember(cfg, { path: "myid", text: `${self}` });
    const boot = async (env: SimEnv<never>): Promise<void> => {
      const name = `${env.name}'s store`;
      const { monitor } = await startMonitor({
        ...daemonOptionsOf(env),
        config: { cfg, member },
        store: await openChecksummedStore(env.store, { name, remedy: REJOIN_HINT }),
        memoryBudgetBytes: MONITOR_MEMORY_BYTES,
        processInfo: {
          runtime: "the simulator",
          hostName: env.name,
          listEnvironment: () => [],
          sample: async () => ({ dataBytes: 0, openFileCount: 0 }),
        },
      });
      appliedLog.instrument(env.name, monitor.state);
    };
    return simulation.process<never>({ name: monitorName(self), streams, boot });
  });
}

export interface ControllerOptions {
  readonly coordinator: string;
  /** The first controller to start stores these in the central configuration. */
  readonly settings: ControllerSettings;
  readonly interceptor?: MessageInterceptor<ControllerMessage> | undefined;
  /** Called with the controller's candidate ID before it joins the election. */
  readonly onCandidate?: (name: PeerName, id: string) => void;
}

/** Initializes the cluster if necessary, and starts the controller that the process is named after. */
export async function runController(
  env: SimEnv<never>,
  { coordinator, settings, interceptor, onCandidate }: ControllerOptions,
): Promise<Controller> {
  await initializeCluster(env, coordinator, settings);
  const id = randomNonce(env).toString(36);
  onCandidate?.(env.name, id);
  const { controller } = await startController({
    ...daemonOptionsOf(env),
    machine: interceptedMachineOf(env, controllerRegistry, interceptor),
    coordinator,
    name: env.name.slice("controller.".length),
    id,
    listen: addressOf(env.name),
    balance: async (map, request) => work(buildBalanceTask(map, request)),
    checkpointEpochs: CHECKPOINT_EPOCHS,
  });
  return controller;
}

async function initializeCluster(
  env: SimEnv<never>,
  coordinator: string,
  settings: ControllerSettings,
): Promise<void> {
  const client = connectZooKeeper(env, coordinator);
  const tables = { controller: controllerConfig };
  const prepare = async (): Promise<void> => {
    const entries = listCentralEntries(settings);
    await Promise.all(entries.map((entry) => setCentralConfig(client, tables, entry)));
  };
  await withRetry(env, () => initCluster(client, { id: "simulated", wallMs: 1, prepare }));
  void client.close();
}

/** Returns the settings that differ from their defaults. */
function listCentralEntries(settings: ControllerSettings): CentralEntry[] {
  return Object.entries<Setting<unknown>>(controllerConfig).flatMap(([key, setting]) => {
    const text = formatValue(setting, Reflect.get(settings, key));
    if (text === undefined || text === formatValue(setting, setting.default)) return [];
    return { who: "controller", name: keyToName(key), text };
  });
}
