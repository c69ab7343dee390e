/**
 * Workload of the cluster scenario: concurrent workers issue random operations on a few objects,
 * sometimes in pipelined bursts.
 */

import { ClusterClient, type ObjectAddress } from "../../../client/cluster-client.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import {
  randomBetween,
  randomChance,
  randomFloat,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { clientRegistry } from "../../../cluster/message/osd-op.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { connectZooKeeper, createMessenger, randomNonce } from "../controller/daemons.ts";
import { type SimEnv, type SimNode, sleep } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import type { ObjectHistory } from "./object-history.ts";
import { type ModelOperation, type ModelOutcome, objectModel } from "./object-model.ts";
import {
  findWriter,
  type LastSeen,
  randomExtentWrite,
  randomImmutableOperation,
  randomOperation,
} from "./random-operation.ts";

const SHORT_TIMEOUT_CHANCE = 0.05;
const SHORT_TIMEOUT_MS_MEAN = 2_000;
const EXTENT_CHANCE = 0.25;
const POOL_POLL_MS = 100;

export interface ClientOptions {
  readonly coordinator: string;
  readonly poolName: string;
  readonly isErasureCoded?: boolean;
  readonly objects: readonly string[];
  /** Adds writes that need extents. Almost all other writes are small enough to be inline. */
  readonly writesExtents?: boolean;
  readonly workerCount: number;
  readonly thinkMsMean: number;
  readonly history: ObjectHistory;
  readonly isOver: () => boolean;
  readonly onFinished: () => void;
}

export async function runClient(env: SimEnv<never>, options: ClientOptions): Promise<void> {
  const cluster = connect(env, options.coordinator);
  const pool = await waitForPool(env, cluster, options.poolName);
  const workload = new ClientWorkload(env, { ...options, cluster, pool });
  await Promise.all(Array.from({ length: options.workerCount }, () => workload.run()));
  options.onFinished();
}

/** Creates a cluster client with a unique name. It reads from the replicas on `host`. */
export function connect(env: SimEnv<never>, coordinator: string, host?: string): ClusterClient {
  const name = peerName(`${env.name}.${randomNonce(env).toString(36)}`);
  return new ClusterClient({
    client: connectZooKeeper(env, coordinator),
    clock: env.clock,
    log: env.log,
    attach: (handler) => createMessenger(env, { registry: clientRegistry, handler, name }),
    onFailure: env.exit,
    isLocalOsd: (osd) => osd.host === host,
  });
}

/** Returns the ID of a pool, waiting until the pool exists. */
export async function waitForPool(
  env: SimEnv<never>,
  cluster: ClusterClient,
  name: string,
): Promise<ObjectAddress["pool"]> {
  await cluster.ready();
  for (;;) {
    const pools = [...(cluster.map?.poolSettings.entries() ?? [])];
    const found = pools.find(([, settings]) => settings.name === name);
    if (found !== undefined) return found[0];
    await sleep(env, POOL_POLL_MS);
  }
}

export interface PoolContext {
  readonly cluster: ClusterClient;
  readonly pool: ObjectAddress["pool"];
  readonly history: ObjectHistory;
}

/**
 * Performs an operation and records it in the history. Returns undefined if its outcome is unknown.
 */
export async function performOperation(
  { name, log }: SimEnv<never>,
  { cluster, pool, history }: PoolContext,
  request: {
    readonly object: string;
    readonly operation: ModelOperation;
    readonly timeoutMs?: number;
  },
): Promise<ModelOutcome | undefined> {
  const { object, operation, timeoutMs } = request;
  const { steps, payload } = operation;
  const call = history.invoke(name, object, operation);
  log.debug(`invoke ${object} #${call}: ${objectModel.describeOperation(operation)}`);
  const data = payload === "" ? {} : { data: utf8(payload) };
  try {
    const options = { ...data, ...(timeoutMs !== undefined && { timeoutMs }) };
    const result = await cluster.operate({ pool, object }, steps, options);
    const outcome = history.complete(call, result);
    log.debug(`complete #${call}: ${outcome ? objectModel.describeOutcome(outcome) : result.type}`);
    return outcome;
  } catch (error) {
    history.fail(call, error);
    log.debug(`unknown #${call}`);
    return undefined;
  }
}

class ClientWorkload {
  readonly #env: SimEnv<never>;
  readonly #options: ClientOptions & PoolContext;
  readonly #tokenPrefix: string;
  readonly #lastSeen = new Map<string, LastSeen>();
  #count = 0;

  constructor(env: SimEnv<never>, options: ClientOptions & PoolContext) {
    this.#env = env;
    this.#options = options;
    this.#tokenPrefix = randomBetween(env.prng, 0, 36 ** 3 - 1).toString(36);
  }

  async run(): Promise<void> {
    const { prng } = this.#env;
    const { objects, thinkMsMean, isOver } = this.#options;
    while (!isOver()) {
      // Skew the distribution, so that some objects are hot and others are rarely touched.
      const index = Math.floor(randomFloat(prng) * randomFloat(prng) * objects.length);
      const object = objects[index] as string;
      const count = randomPick(prng, [1, 1, 1, 2, 4]);
      await Promise.all(Array.from({ length: count }, () => this.#operate(object)));
      await sleep(this.#env, randomExponential(prng, thinkMsMean));
    }
  }

  async #operate(object: string): Promise<void> {
    const { prng } = this.#env;
    this.#count += 1;
    const lastSeen = this.#lastSeen.get(object) ?? { version: undefined, writer: undefined };
    let draw = this.#options.isErasureCoded ? randomImmutableOperation : randomOperation;
    if (this.#options.writesExtents && randomChance(prng, EXTENT_CHANCE)) draw = randomExtentWrite;
    const operation = draw(prng, `${this.#tokenPrefix}.${this.#count}`, lastSeen);
    const hasShortTimeout = randomChance(prng, SHORT_TIMEOUT_CHANCE);
    const timeout = hasShortTimeout
      ? { timeoutMs: randomExponential(prng, SHORT_TIMEOUT_MS_MEAN) }
      : {};
    const outcome = await performOperation(this.#env, this.#options, {
      object,
      operation,
      ...timeout,
    });
    if (outcome?.type !== "done") return;
    const { version, results } = outcome;
    this.#lastSeen.set(object, { version, writer: findWriter(results) ?? lastSeen.writer });
  }
}

/** Returns the names of all objects in a pool, requesting `limit` per page. */
export async function listNames(
  client: Pick<ClusterClient, "list">,
  pool: ObjectAddress["pool"],
  limit: number,
): Promise<string[]> {
  let page = await client.list(pool, { limit });
  const names = page.objects.map(({ name }) => name);
  while (page.cursor !== undefined) {
    page = await client.list(pool, { limit, cursor: page.cursor });
    names.push(...page.objects.map(({ name }) => name));
  }
  return names;
}

/** Client processes that must finish before the final audit begins. */
export class ClientGroup {
  readonly #simulation: Simulation;
  readonly #streams: SimStreamNetwork;
  readonly #busyClients = new Set<string>();

  constructor(simulation: Simulation, streams: SimStreamNetwork) {
    this.#simulation = simulation;
    this.#streams = streams;
  }

  start(name: string, run: (env: SimEnv<never>, onFinished: () => void) => Promise<void>): SimNode {
    this.#busyClients.add(name);
    const boot = async (env: SimEnv<never>): Promise<void> => {
      this.#busyClients.add(name);
      await run(env, () => this.#busyClients.delete(name));
    };
    return this.#simulation.process<never>({ name: peerName(name), streams: this.#streams, boot });
  }

  /** Returns why the audit cannot begin, or undefined if it can. */
  whyBusy(): string | undefined {
    if (!this.#simulation.isHealed()) return "faults are still being injected";
    const [name] = this.#busyClients;
    return name && `${name} has not finished`;
  }
}
