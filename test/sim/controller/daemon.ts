/** What every simulated daemon of a cluster has: a session with the tree, and a messenger. */
import { isClusterError } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import {
  randomBytes,
  randomExponential,
  randomInt,
  randomU32,
} from "../../../cluster/base/prng.ts";
import { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { openTree, treeIdentity } from "../../../cluster/coordination/identity.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { type ControllerMessage, controllerRegistry } from "../../../cluster/message/controller.ts";
import { Messenger } from "../../../cluster/net/messenger.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import { SPOKEN } from "../../../cluster/wire/handshake.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/zookeeper-error.ts";
import type { SimEnv } from "../process.ts";

const KEY = new Uint8Array(32).fill(9);
export const { acl: ACL } = treeIdentity(KEY);
const PORT = 6800;
const RANDOM_BOUND = 2 ** 52;
export const SESSION_TIMEOUT_MS = 3_000;

export function addressOf(name: PeerName): string {
  return `${name}:${PORT}`;
}

export function randomNonce(env: SimEnv<never>): number {
  return 1 + randomInt(env.prng, RANDOM_BOUND);
}

export function treeOf(env: SimEnv<never>, coordinator: string): ZooKeeperClient {
  return openTree({
    coordinator,
    key: KEY,
    clock: env.clock,
    network: env.streams,
    seed: randomU32(env.prng),
    sessionTimeoutMs: SESSION_TIMEOUT_MS,
    onStatus: ({ status, reason }) => env.log.debug(status, { reason }),
  });
}

/** Of a daemon that is reached under its address, or of a client that is reached nowhere. */
export function messengerOf(
  env: SimEnv<never>,
  handler: TransportHandler<ControllerMessage>,
): Messenger<ControllerMessage> {
  return speakerOf(env, { registry: controllerRegistry, handler });
}

export function speakerOf<Message>(
  env: SimEnv<never>,
  options: {
    readonly registry: Registry<Message>;
    readonly handler: TransportHandler<Message>;
    /** The process's if not given. */
    readonly name?: PeerName;
  },
): Messenger<Message> {
  const { registry, handler, name = env.name } = options;
  return new Messenger({
    identity: {
      name,
      clusterKey: KEY,
      ...SPOKEN,
    },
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

/** Gives one command as an operator does. */
export async function commanded(
  env: SimEnv<never>,
  client: ZooKeeperClient,
  command: Command,
): Promise<ControllerMessage> {
  const transport = messengerOf(env, { receive: () => {}, answer: () => Promise.reject() });
  const { clock } = env;
  const controller = new ControllerClient({ client, transport, path: PATHS.controller, clock });
  const requestId = `${command.type}.${env.name}.${randomNonce(env)}`;
  const message = { type: "command", requestId, author: env.name, command } as const;
  const answer = await controller.request(message);
  await transport.close(0);
  return answer;
}

const RETRY_MS_MEAN = 300;

export function pause({ clock }: SimEnv<never>, durationMs: number): Promise<void> {
  return new Promise((resolve) => clock.after(durationMs, resolve));
}

/** Until it is done: faults pass. */
export async function retried<T>(env: SimEnv<never>, act: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await act();
    } catch (error) {
      if (!isClusterError(error) && !isZooKeeperError(error)) throw error;
      env.log.debug("tries again", { error: error.message });
      await pause(env, randomExponential(env.prng, RETRY_MS_MEAN));
    }
  }
}
