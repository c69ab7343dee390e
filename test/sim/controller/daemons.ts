/**
 * Building blocks shared by the cluster scenarios: monitors, a controller, ZooKeeper sessions and
 * messengers in simulated processes.
 */

import { Keyring } from "../../../cluster/auth/keyring.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { type OsdId, type PeerName, peerName } from "../../../cluster/base/ids.ts";
import type { Log } from "../../../cluster/base/log.ts";
import { createPrng, randomBytes, randomInt, randomU32 } from "../../../cluster/base/prng.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { createAclPolicy, openCoordinator } from "../../../cluster/coordination/identity.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import type { Command, CommandOf } from "../../../cluster/message/command.ts";
import { type ControllerMessage, controllerRegistry } from "../../../cluster/message/controller.ts";
import { Messenger } from "../../../cluster/net/messenger.ts";
import type { Transport, TransportHandler } from "../../../cluster/net/transport.ts";
import { SUPPORTED_PROTOCOL } from "../../../cluster/wire/handshake.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import type { ControllerSettings } from "../../../controller/core/controller-state.ts";
import { buildBalanceTask, work } from "../../../controller/daemon/balancer-worker.ts";
import { Controller } from "../../../controller/daemon/controller.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import { type MonitorMessage, monitorRegistry } from "../../../monitor/message/registry.ts";
import type { NodeId } from "../../../monitor/paxos/state.ts";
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
import { bootMember } from "../monitor/member.ts";

export const KEYRING = new Keyring(new Uint8Array(32).fill(9));
export const ACL = createAclPolicy(KEYRING)(PATHS.map);
const PORT = 6800;
const RANDOM_BOUND = 2 ** 52;
export const SESSION_TIMEOUT_MS = 3_000;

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
): Messenger<ControllerMessage> {
  return createMessenger(env, { registry: controllerRegistry, handler });
}

export function createMessenger<Message>(
  env: SimEnv<never>,
  options: {
    readonly registry: Registry<Message>;
    readonly handler: TransportHandler<Message>;
    /** Defaults to the process's name. */
    readonly name?: PeerName;
  },
): Messenger<Message> {
  const { registry, handler, name = env.name } = options;
  return new Messenger({
    identity: { name, clusterKey: KEYRING.clusterKey, ...SUPPORTED_PROTOCOL },
    registry,
    network: env.streams,
    clock: env.clock,
    log: env.log,
    prng: env.prng,
    randomBytes: (size) => randomBytes(env.prng, size),
    handler,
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

const CHECKPOINT_EPOCHS = 20;

export function startMonitors(
  simulation: Simulation,
  streams: SimStreamNetwork,
  members: readonly NodeId[],
  appliedLog = new AppliedLog(simulation.reportViolation, { hasTokens: false }),
  network = simulation.network(monitorRegistry),
): SimNode[] {
  return members.map((self) => {
    const boot = async (env: SimEnv<MonitorMessage>): Promise<void> => {
      try {
        const memberEnv = { ...env, streams: env.streams };
        await bootMember(memberEnv, { self, members, appliedLog });
      } catch (error) {
        env.exit(error);
      }
    };
    return simulation.process({ name: monitorName(self), network, streams, boot });
  });
}

export interface ControllerOptions {
  readonly client: ZooKeeperClient;
  readonly settings: ControllerSettings;
  readonly log?: Log;
  /** Called with the controller's candidate ID before it joins the election. */
  readonly onCandidate?: (name: PeerName, id: string) => void;
  readonly wrapTransport?: (
    messenger: Messenger<ControllerMessage>,
    controller: () => Controller,
  ) => Transport<ControllerMessage>;
  readonly onStarted?: (controller: Controller) => void;
}

export async function runController(
  env: SimEnv<never>,
  { client, settings, log = env.log, onCandidate, wrapTransport, onStarted }: ControllerOptions,
): Promise<void> {
  const { cluster } = await withRetry(env, () =>
    initCluster(client, { id: "simulated", wallMs: 1 }),
  );
  const nonce = randomNonce(env);
  const id = nonce.toString(36);
  // A generator of its own, so that chunk names do not shift the draws of recorded seeds.
  const prng = createPrng(nonce);
  onCandidate?.(env.name, id);
  const messengers: Messenger<ControllerMessage>[] = [];
  const controller: Controller = new Controller({
    name: env.name,
    id,
    clusterId: cluster.id,
    client,
    clock: env.clock,
    log,
    network: env.streams,
    randomBytes: (size) => Buffer.from(randomBytes(prng, size)),
    address: addressOf(env.name),
    attach: (handler) => {
      const messenger = createControllerMessenger(env, handler);
      messengers.push(messenger);
      return wrapTransport?.(messenger, () => controller) ?? messenger;
    },
    settings,
    balance: async (map, request) => work(buildBalanceTask(map, request)),
    fail: env.exit,
    checkpointEpochs: CHECKPOINT_EPOCHS,
  });
  onStarted?.(controller);
  for (const messenger of messengers) await messenger.listen(addressOf(env.name));
}
