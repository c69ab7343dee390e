/**
 * Workload of the `monitors` scenario. A client opens a series of sessions, runs concurrent random
 * operations in each, and records the results for the checkers.
 */

import { utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError, isClusterError } from "../../../cluster/base/error.ts";
import {
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
  randomU32,
} from "../../../cluster/base/prng.ts";
import { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import type { CreateMode } from "../../../cluster/zookeeper/client/transaction.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import { acquireLock } from "../../cluster/zookeeper/recipe/lock.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { type SimEnv, sleepRandom } from "../engine/process.ts";
import { type ClientHistory, isWithoutEffect } from "./client-history.ts";
import { MAX_SESSION_TIMEOUT_MS, MIN_SESSION_TIMEOUT_MS } from "./member.ts";
import { WatchChecker, WireTap } from "./watch-checker.ts";

/** One client session, shared by its workers. */
interface ClientSession {
  readonly env: SimEnv<never>;
  readonly client: ZooKeeperClient;
  readonly tap: WireTap;
  readonly history: ClientHistory;
  readonly name: string;
  /** Returns a globally unique value to write. */
  nextToken(): string;
}

type Operation = (session: ClientSession) => Promise<void>;

/** Znodes that all clients write and that are never deleted. */
const REGISTERS = ["/hot/a", "/hot/b"] as const;
const NODES = ["a", "b", "c", "d", "e", "f"] as const;
const DIRECTORIES = ["/hot", ...REGISTERS, "/n", "/seq", "/eph", "/lock", "/box"] as const;
const LOCK_WAIT_MS = 2_000;
const LOCK_HOLD_MS_MEAN = 300;
const SEQUENTIAL_KEPT_CHANCE = 0.3;

async function recordWrite<T>(
  { history }: ClientSession,
  token: string,
  write: Promise<T>,
  zxidOf: (response: T) => number | undefined,
): Promise<T> {
  try {
    const response = await write;
    history.checkAcknowledged(token, zxidOf(response));
    return response;
  } catch (error) {
    history.checkRejected(token, error);
    throw error;
  }
}

async function writeRegister(session: ClientSession): Promise<void> {
  const { env, client, history, name } = session;
  const key = randomPick(env.prng, REGISTERS);
  const value = session.nextToken();
  let version: number | undefined;
  if (randomChance(env.prng, 0.4)) {
    version = Math.max(0, (await client.getData(key)).stat.version - randomInt(env.prng, 2));
  }
  const call = history.registers.invoke({
    client: name,
    key,
    operation: { type: "write", value, version },
  });
  try {
    const stat = await recordWrite(
      session,
      value,
      client.setData(key, utf8(value), version),
      (response) => response.mzxid,
    );
    history.registers.complete(call, { type: "ok", value, version: stat.version });
  } catch (error) {
    if (isZooKeeperError(error, "BADVERSION")) {
      history.registers.complete(call, { type: "badVersion" });
    } else if (isWithoutEffect(error) || isZooKeeperError(error, "NONODE")) {
      history.registers.discard(call);
    } else {
      history.registers.unknown(call);
    }
    throw error;
  }
}

async function readRegister({ env, client, history, name }: ClientSession): Promise<void> {
  const key = randomPick(env.prng, REGISTERS);
  const call = history.registers.invoke({ client: name, key, operation: { type: "read" } });
  try {
    const [, { data, stat }] = await Promise.all([client.sync(key), client.getData(key)]);
    const value = Buffer.from(data).toString("latin1");
    history.registers.complete(call, { type: "ok", value, version: stat.version });
  } catch (error) {
    history.registers.discard(call);
    throw error;
  }
}

function randomPath({ env }: ClientSession): string {
  return `/n/${randomPick(env.prng, NODES)}`;
}

async function create(session: ClientSession): Promise<void> {
  const token = session.nextToken();
  const write = session.client.create(randomPath(session), utf8(token));
  await recordWrite(session, token, write, ({ stat }) => stat.czxid);
}

async function createSequential(session: ClientSession): Promise<void> {
  const { env, client } = session;
  const token = session.nextToken();
  const options = { mode: "PERSISTENT_SEQUENTIAL" as const };
  const write = client.create("/seq/s", utf8(token), options);
  const { path } = await recordWrite(session, token, write, ({ stat }) => stat.czxid);
  if (!randomChance(env.prng, SEQUENTIAL_KEPT_CHANCE)) await client.delete(path);
}

async function createContainerOrTtl(session: ClientSession): Promise<void> {
  const { env, client } = session;
  const token = session.nextToken();
  const mode: CreateMode = randomPick(env.prng, ["CONTAINER", "PERSISTENT_WITH_TTL"] as const);
  const ttlMs = mode === "CONTAINER" ? {} : { ttlMs: 1 + randomInt(env.prng, 1_000) };
  const path = `/box/${randomPick(env.prng, NODES)}`;
  await recordWrite(
    session,
    token,
    client.create(path, utf8(token), { mode, ...ttlMs }),
    ({ stat }) => stat.czxid,
  );
}

async function createEphemeral(session: ClientSession): Promise<void> {
  const { env, client, history, name } = session;
  const token = session.nextToken();
  const isSequential = randomChance(env.prng, 0.5);
  const mode: CreateMode = isSequential ? "EPHEMERAL_SEQUENTIAL" : "EPHEMERAL";
  const write = client.create(`/eph/${token.slice(1, -1)}`, utf8(token), { mode });
  const { path } = await recordWrite(session, token, write, ({ stat }) => stat.czxid);
  history.recordEphemeral(name, path);
  if (randomChance(env.prng, 0.6)) return;
  history.forgetEphemeral(name, path);
  await client.delete(path);
}

async function setData(session: ClientSession): Promise<void> {
  const token = session.nextToken();
  const version = randomBetween(session.env.prng, -1, 2);
  const write = session.client.setData(randomPath(session), utf8(token), version);
  await recordWrite(session, token, write, ({ mzxid }) => mzxid);
}

async function remove(session: ClientSession): Promise<void> {
  await session.client.delete(randomPath(session));
}

/** A multi is atomic, so one token covers all its operations. */
async function multi(session: ClientSession): Promise<void> {
  const token = session.nextToken();
  const data = utf8(token);
  const [left, right] = [randomPath(session), randomPath(session)];
  const transaction = session.client.transaction();
  if (randomChance(session.env.prng, 0.5)) transaction.setData(left, data).check(right);
  else transaction.delete(left).create(right, data);
  await recordWrite(session, token, transaction.commit(), () => undefined);
}

async function pipeline(session: ClientSession): Promise<void> {
  const { client, history } = session;
  const options = { mode: "PERSISTENT_SEQUENTIAL" as const };
  const tokens = [session.nextToken(), session.nextToken(), session.nextToken()];
  const completedIndexes: number[] = [];
  const writes = tokens.map(async (token, index) => {
    const write = client.create("/seq/p", utf8(token), options);
    const { path } = await recordWrite(session, token, write, ({ stat }) => stat.czxid);
    if (completedIndexes.some((earlier) => earlier > index))
      history.reportViolation("pipelined responses arrived out of order");
    completedIndexes.push(index);
    await client.delete(path);
  });
  for (const [index, second] of tokens.entries()) {
    const first = tokens[index - 1];
    if (first !== undefined) history.recordPipelined(first, second);
  }
  const failure = (await Promise.allSettled(writes)).find(({ status }) => status === "rejected");
  if (failure?.status === "rejected") throw failure.reason;
}

async function watch(session: ClientSession): Promise<void> {
  const { env, client } = session;
  const listener = { watch: () => {} };
  switch (randomInt(env.prng, 4)) {
    case 0:
      await client.getData(randomPath(session), listener);
      return;
    case 1:
      await client.exists(randomPath(session), listener);
      return;
    case 2:
      await client.getChildren(randomPick(env.prng, ["/n", "/seq", "/eph"]), listener);
      return;
    default:
      await client.getData(randomPick(env.prng, REGISTERS), listener);
  }
}

async function lock({ env, client, history, name, nextToken }: ClientSession): Promise<void> {
  if (history.lock.isAcquiring(name)) return;
  history.lock.acquiring(name);
  try {
    const id = nextToken().slice(1, -1);
    const heldLock = await acquireLock({ client, path: "/lock", id, timeoutMs: LOCK_WAIT_MS });
    history.lock.acquired(name, () => client.status, env.clock);
    await sleepRandom(env, LOCK_HOLD_MS_MEAN);
    history.lock.released(name);
    await heldLock.release();
  } finally {
    history.lock.released(name);
  }
}

async function reconnect({ tap, env }: ClientSession): Promise<void> {
  if (randomChance(env.prng, 0.3)) tap.disconnect();
  else throw new ClusterError("CANCELLED", "reconnect skipped");
}

/** Repetition sets the relative frequency of each operation. */
const OPERATIONS: readonly Operation[] = [
  ...[writeRegister, writeRegister, writeRegister, readRegister, readRegister],
  ...[create, create, createSequential, createContainerOrTtl, createEphemeral, createEphemeral],
  ...[setData, setData, remove, multi, multi, pipeline, pipeline],
  ...[watch, watch, watch, watch, watch, lock, reconnect],
];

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
  for (let sessionNumber = 1; ; sessionNumber++) {
    const name = `${env.name}.${incarnation.toString(36)}.${sessionNumber}`;
    const watchChecker = new WatchChecker(name, history.appliedLog, history.reportViolation);
    const tap = new WireTap(env.streams, watchChecker);
    const client = new ZooKeeperClient({
      servers: options.servers,
      network: tap,
      clock: env.clock,
      seed: randomU32(env.prng),
      sessionTimeoutMs: randomBetween(env.prng, MIN_SESSION_TIMEOUT_MS, MAX_SESSION_TIMEOUT_MS),
      onStatus: ({ status, reason }) => env.log.debug(status, { reason }),
    });
    let tokenCount = 0;
    const nextToken = (): string => `<${name}.${(++tokenCount).toString(36)}>`;
    const session = { env, client, tap, history, name, nextToken };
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
      await sleepRandom(env, thinkMsMean);
    }
  };
  await tryOperation(session, makeDirectories);
  await Promise.all(Array.from({ length: workers }, loop));
  timer.cancel();
  if (!isOver()) return;
  // Retry until a response confirms the session or it expires.
  while (!isEnded(client) && !(await tryOperation(session, confirmEphemerals)))
    await sleepRandom(env, 50);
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
  const existingPaths = new Set(await client.getEphemerals("/eph"));
  for (const path of history.ephemeralsOf(name)) {
    if (!existingPaths.has(path))
      history.reportViolation(`${path} is gone although the session of ${name} is alive`);
  }
}

function isEnded({ status }: ZooKeeperClient): boolean {
  return status === "expired" || status === "closed" || status === "authFailed";
}
