/**
 * A ZooKeeper client that creates, updates, deletes and reads znodes. Reads use `sync` to be
 * linearizable.
 */
import { setTimeout as delay } from "node:timers/promises";
import { isClusterError } from "../../../cluster/base/error.ts";
import { randomChance } from "../../../cluster/base/prng.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { RegisterOperation, RegisterOutcome } from "../../sim/checker/linearizability.ts";
import type { Attempt, Method, WorkerOptions } from "./history.ts";
import { type ChosenKey, chooseKey, keysUntil } from "./key-names.ts";
import { withTimeout } from "./timeout.ts";

export const ROOT_PATH = "/chaos";
const THINK_MS_MEAN = 30;
const RETRY_MS = 100;
/** The client queues requests indefinitely while it reconnects, so they need a timeout. */
const REQUEST_TIMEOUT_MS = 20_000;

/**
 * `operation` overrides the recorded operation: a delete that fails with NONODE counts as a read.
 */
interface Result {
  readonly outcome: RegisterOutcome;
  readonly operation?: RegisterOperation;
}

const ABSENT: Result = { operation: { type: "read" }, outcome: { type: "read", value: undefined } };

export class ZnodeWorker {
  readonly #options: WorkerOptions<ZooKeeperClient>;
  /**
   * The last value and version seen. Used only for znodes that are never deleted, since recreation
   * resets the version.
   */
  readonly #lastSeen = new Map<string, { readonly value: string; readonly version: number }>();
  #count = 0;

  constructor(options: WorkerOptions<ZooKeeperClient>) {
    this.#options = options;
  }

  async run(isOver: () => boolean): Promise<void> {
    const { prng, nowMs } = this.#options;
    while (!isOver()) {
      const key = chooseKey(prng, nowMs());
      const record = this.#randomOperation(key);
      while (!(await record()) && !isOver()) await delay(RETRY_MS);
      await delay(randomExponential(prng, THINK_MS_MEAN));
    }
  }

  async audit(): Promise<void> {
    for (const key of keysUntil(this.#options.nowMs())) {
      while (!(await this.#read(key, "audit"))) await delay(RETRY_MS);
    }
  }

  #randomOperation({ name, isOld, mayDelete }: ChosenKey): () => Promise<boolean> {
    const { prng } = this.#options;
    if (isOld || randomChance(prng, 0.4)) return () => this.#read(name, "get");
    if (mayDelete && randomChance(prng, 0.5)) return () => this.#delete(name);
    const lastSeen = this.#lastSeen.get(name);
    if (mayDelete || lastSeen === undefined) return () => this.#create(name);
    return () => this.#set(name, this.#lastSeen.get(name) ?? lastSeen);
  }

  #create(key: string): Promise<boolean> {
    const value = this.#nextWriteId();
    const operation: RegisterOperation = { type: "compareAndSet", expected: undefined, value };
    return this.#perform(key, "put", operation, async () => {
      const creating = this.#options.client.create(pathOf(key), Buffer.from(value));
      const swapped = await succeedsUnless("NODEEXISTS", creating);
      return { outcome: { type: "compared", swapped } };
    });
  }

  #set(
    key: string,
    lastSeen: { readonly value: string; readonly version: number },
  ): Promise<boolean> {
    const value = this.#nextWriteId();
    const operation: RegisterOperation = { type: "compareAndSet", expected: lastSeen.value, value };
    return this.#perform(key, "put", operation, async () => {
      const { client } = this.#options;
      const setting = client.setData(pathOf(key), Buffer.from(value), lastSeen.version);
      const swapped = await succeedsUnless("BADVERSION", setting);
      if (swapped) this.#lastSeen.set(key, { value, version: lastSeen.version + 1 });
      return { outcome: { type: "compared", swapped } };
    });
  }

  #delete(key: string): Promise<boolean> {
    return this.#perform(key, "delete", { type: "write", value: undefined }, async () => {
      const isDeleted = await succeedsUnless("NONODE", this.#options.client.delete(pathOf(key)));
      return isDeleted ? { outcome: { type: "written" } } : ABSENT;
    });
  }

  #read(key: string, method: Method): Promise<boolean> {
    return this.#perform(key, method, { type: "read" }, async () => {
      const { client } = this.#options;
      // Pipelined, so that both requests go to the same server.
      const [, found] = await Promise.all([client.sync(pathOf(key)), this.#find(key)]);
      return { outcome: { type: "read", value: found } };
    });
  }

  async #find(key: string): Promise<string | undefined> {
    try {
      const { data, stat } = await this.#options.client.getData(pathOf(key));
      const value = Buffer.from(data).toString();
      this.#lastSeen.set(key, { value, version: stat.version });
      return value;
    } catch (error) {
      if (isZooKeeperError(error, "NONODE")) return undefined;
      throw error;
    }
  }

  async #perform(
    key: string,
    method: Method,
    operation: RegisterOperation,
    send: () => Promise<Result>,
  ): Promise<boolean> {
    const { log, name } = this.#options;
    const call = log.invoke();
    const { response, wasSent } = await this.#attempt(send);
    const record = { protocol: "znodes", client: name, key, method } as const;
    log.complete(call, { ...record, operation, wasSent, outcome: undefined, ...response });
    return response !== undefined;
  }

  async #attempt(send: () => Promise<Result>): Promise<Attempt<Result>> {
    try {
      return { response: await withTimeout(REQUEST_TIMEOUT_MS, send()), wasSent: true };
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      const isKnown = isClusterError(error) || isZooKeeperError(error);
      this.#options.log.countFailure(`znode: ${isKnown ? error.code : error.message}`);
      return { response: undefined, wasSent: !isClusterError(error, "UNREACHABLE") };
    }
  }

  #nextWriteId(): string {
    this.#count += 1;
    return `${this.#options.name}.${this.#count}`;
  }
}

/** Returns false if the request fails with `code`. */
async function succeedsUnless(
  code: "NODEEXISTS" | "BADVERSION" | "NONODE",
  work: Promise<unknown>,
) {
  try {
    await work;
    return true;
  } catch (error) {
    if (isZooKeeperError(error, code)) return false;
    throw error;
  }
}

function pathOf(key: string): string {
  return `${ROOT_PATH}/${key}`;
}
