/**
 * Workload of the `monitors` scenario. A client opens a series of sessions, runs concurrent random
 * operations in each, and records the results for the checkers.
 */
import { isClusterError } from "../../../cluster/base/error.ts";
import {
  randomBetween,
  randomChance,
  randomExponential,
  randomPick,
  randomU32,
} from "../../../cluster/base/prng.ts";
import { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import type { StatusListener } from "../../../cluster/zookeeper/client/status-feed.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import type { SimEnv } from "../engine/process.ts";
import type { ClientHistory } from "./client-history.ts";
import { MAX_SESSION_TIMEOUT_MS, MIN_SESSION_TIMEOUT_MS } from "./member.ts";
import type { ClientSession } from "./operations.ts";
import { DIRECTORIES, OPERATIONS, type Operation } from "./operations.ts";
import { WatchChecker } from "./watch-checker.ts";
import { WireTap } from "./wire-tap.ts";

export interface ClientOptions {
  readonly servers: string;
  readonly thinkMsMean: number;
  readonly workers: number;
  readonly history: ClientHistory;
  readonly isOver: () => boolean;
  /** Called when the client has finished. Its last session stays open. */
  readonly onFinished: (client: ZooKeeperClient) => void;
}

const SESSION_MS_MEAN = 4_000;

export async function runClient(env: SimEnv<never>, options: ClientOptions): Promise<void> {
  const { history, isOver } = options;
  const incarnation = randomU32(env.prng);
  for (let number = 1; ; number++) {
    const name = `${env.name}.${incarnation.toString(36)}.${number}`;
    const watchChecker = new WatchChecker(name, history.appliedLog, history.reportViolation);
    const tap = new WireTap(env.streams, watchChecker);
    const client = new ZooKeeperClient({
      servers: options.servers,
      network: tap,
      clock: env.clock,
      seed: randomU32(env.prng),
      sessionTimeoutMs: randomBetween(env.prng, MIN_SESSION_TIMEOUT_MS, MAX_SESSION_TIMEOUT_MS),
      onStatus: logStatus(env),
    });
    const session = createSession(env, { client, tap, history, name });
    await runWorker(session, options);
    history.eventCount += watchChecker.eventCount;
    if (isOver() && client.status === "connected") {
      options.onFinished(client);
      return;
    }
    await endSession(session);
  }
}

async function runWorker(
  session: ClientSession,
  { workers, thinkMsMean, isOver }: ClientOptions,
): Promise<void> {
  const { env, client } = session;
  let isEnding = false;
  const timer = env.clock.after(randomExponential(env.prng, SESSION_MS_MEAN), () => {
    isEnding = true;
  });
  const isDone = (): boolean => isEnding || isOver() || isEnded(client);
  const loop = async (): Promise<void> => {
    while (!isDone()) {
      await tryOperation(session, randomPick(env.prng, OPERATIONS));
      await session.sleep(thinkMsMean);
    }
  };
  await tryOperation(session, makeDirectories);
  await Promise.all(Array.from({ length: workers }, loop));
  timer.cancel();
  if (!isOver()) return;
  // Retry until a response confirms the session or it expires.
  while (!isEnded(client) && !(await tryOperation(session, confirmEphemerals)))
    await session.sleep(50);
}

/** Closes the session, or abandons it so that it has to expire. */
async function endSession({ env, client, tap, history, name }: ClientSession): Promise<void> {
  history.lock.released(name);
  if (!isEnded(client) && randomChance(env.prng, 0.4)) tap.abandon();
  await client.close();
}

/** Returns false if the operation failed with a cluster or ZooKeeper error. */
async function tryOperation(session: ClientSession, operation: Operation): Promise<boolean> {
  try {
    await operation(session);
    return true;
  } catch (error) {
    if (!isClusterError(error) && !isZooKeeperError(error)) throw error;
    return false;
  }
}

async function makeDirectories({ client }: ClientSession): Promise<void> {
  for (const path of DIRECTORIES) {
    try {
      await client.create(path);
    } catch (error) {
      if (!isZooKeeperError(error, "NODEEXISTS")) throw error;
    }
  }
}

/** Checks that every ephemeral znode acknowledged to this session still exists. */
async function confirmEphemerals({ client, history, name }: ClientSession): Promise<void> {
  const present = new Set(await client.getEphemerals("/eph"));
  for (const path of history.ephemeralsOf(name)) {
    if (!present.has(path))
      history.reportViolation(`${path} is gone although the session of ${name} is alive`);
  }
}

function isEnded({ status }: ZooKeeperClient): boolean {
  return status === "expired" || status === "closed" || status === "authFailed";
}

function logStatus(env: SimEnv<never>): StatusListener {
  return ({ status, reason }) => env.log.debug(status, { reason });
}

function createSession(
  env: SimEnv<never>,
  rest: Pick<ClientSession, "client" | "tap" | "history" | "name">,
): ClientSession {
  let count = 0;
  return {
    env,
    ...rest,
    token() {
      count += 1;
      return `<${rest.name}.${count.toString(36)}>`;
    },
    sleep: (meanMs) =>
      new Promise((resolve) => {
        env.clock.after(randomExponential(env.prng, meanMs), resolve);
      }),
  };
}
