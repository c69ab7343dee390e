/** A user of the monitors: creates, changes and deletes znodes, and reads them as nobody can have read them before (`sync`). */
import { setTimeout as delay } from "node:timers/promises";
import { isClusterError } from "../../cluster/base/error.ts";
import { type Prng, randomChance, randomExponential } from "../../cluster/base/prng.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/zookeeper-error.ts";
import type { RegisterOperation, RegisterOutcome } from "../sim/checker/linearizability.ts";
import type { ActLog, Attempt, Manner } from "./act-log.ts";
import { type ChosenKey, chooseKey, keysUntil } from "./key-names.ts";
import { within } from "./within.ts";

export const FOLDER = "/chaos";
const THINK_MS_MEAN = 30;
const AGAIN_MS = 100;
/** A session that is being renewed keeps requests for as long as it takes. */
const PATIENCE_MS = 20_000;

export interface ZnodeUserOptions {
  readonly name: string;
  readonly client: ZooKeeperClient;
  readonly log: ActLog;
  readonly prng: Prng;
  readonly nowMs: () => number;
}

/** What became of a request, and as what it counts if that depends on the answer. */
interface Result {
  readonly outcome: RegisterOutcome;
  readonly operation?: RegisterOperation;
}

const ABSENT: Result = { operation: { type: "read" }, outcome: { type: "read", value: undefined } };

export class ZnodeUser {
  readonly #options: ZnodeUserOptions;
  /** What was seen last. Only nodes that are never deleted: a version of a new node says nothing of the old one. */
  readonly #seen = new Map<string, { readonly value: string; readonly version: number }>();
  #count = 0;

  constructor(options: ZnodeUserOptions) {
    this.#options = options;
  }

  async run(isOver: () => boolean): Promise<void> {
    const { prng, nowMs } = this.#options;
    while (!isOver()) {
      const key = chooseKey(prng, nowMs());
      const act = this.#anyAct(key);
      while (!(await act()) && !isOver()) await delay(AGAIN_MS);
      await delay(randomExponential(prng, THINK_MS_MEAN));
    }
  }

  async audit(): Promise<void> {
    for (const key of keysUntil(this.#options.nowMs())) {
      while (!(await this.#read(key, "audit"))) await delay(AGAIN_MS);
    }
  }

  #anyAct({ name, isOld, mayDelete }: ChosenKey): () => Promise<boolean> {
    const { prng } = this.#options;
    if (isOld || randomChance(prng, 0.4)) return () => this.#read(name, "get");
    if (mayDelete && randomChance(prng, 0.5)) return () => this.#delete(name);
    const seen = this.#seen.get(name);
    if (mayDelete || seen === undefined) return () => this.#create(name);
    return () => this.#set(name, this.#seen.get(name) ?? seen);
  }

  #create(key: string): Promise<boolean> {
    const value = this.#newWrite();
    const operation: RegisterOperation = { type: "compareAndSet", expected: undefined, value };
    return this.#asked(key, "put", operation, async () => {
      const { client } = this.#options;
      const swapped = await unless("NODEEXISTS", client.create(pathOf(key), Buffer.from(value)));
      return { outcome: { type: "compared", swapped } };
    });
  }

  #set(key: string, seen: { readonly value: string; readonly version: number }): Promise<boolean> {
    const value = this.#newWrite();
    const operation: RegisterOperation = { type: "compareAndSet", expected: seen.value, value };
    return this.#asked(key, "put", operation, async () => {
      const { client } = this.#options;
      const setting = client.setData(pathOf(key), Buffer.from(value), seen.version);
      const swapped = await unless("BADVERSION", setting);
      if (swapped) this.#seen.set(key, { value, version: seen.version + 1 });
      return { outcome: { type: "compared", swapped } };
    });
  }

  #delete(key: string): Promise<boolean> {
    return this.#asked(key, "delete", { type: "write", value: undefined }, async () => {
      const isDeleted = await unless("NONODE", this.#options.client.delete(pathOf(key)));
      return isDeleted ? { outcome: { type: "written" } } : ABSENT;
    });
  }

  #read(key: string, manner: Manner): Promise<boolean> {
    return this.#asked(key, manner, { type: "read" }, async () => {
      const { client } = this.#options;
      // Together, so that both go to the same server.
      const [, found] = await Promise.all([client.sync(pathOf(key)), this.#find(key)]);
      return { outcome: { type: "read", value: found } };
    });
  }

  async #find(key: string): Promise<string | undefined> {
    try {
      const { data, stat } = await this.#options.client.getData(pathOf(key));
      const value = Buffer.from(data).toString();
      this.#seen.set(key, { value, version: stat.version });
      return value;
    } catch (error) {
      if (isZooKeeperError(error, "NONODE")) return undefined;
      throw error;
    }
  }

  async #asked(
    key: string,
    manner: Manner,
    operation: RegisterOperation,
    ask: () => Promise<Result>,
  ): Promise<boolean> {
    const { log, name } = this.#options;
    const call = log.called();
    const { answer, hasLeft } = await this.#tried(ask);
    const act = { store: "znodes", client: name, key, manner } as const;
    log.returned(call, { ...act, operation, hasLeft, outcome: undefined, ...answer });
    return answer !== undefined;
  }

  async #tried(ask: () => Promise<Result>): Promise<Attempt<Result>> {
    try {
      return { answer: await within(PATIENCE_MS, ask()), hasLeft: true };
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      const isKnown = isClusterError(error) || isZooKeeperError(error);
      this.#options.log.failed(`znode: ${isKnown ? error.code : error.message}`);
      return { answer: undefined, hasLeft: !isClusterError(error, "UNREACHABLE") };
    }
  }

  #newWrite(): string {
    this.#count += 1;
    return `${this.#options.name}.${this.#count}`;
  }
}

/** False if that was refused for this reason. */
async function unless(code: "NODEEXISTS" | "BADVERSION" | "NONODE", work: Promise<unknown>) {
  try {
    await work;
    return true;
  } catch (error) {
    if (isZooKeeperError(error, code)) return false;
    throw error;
  }
}

function pathOf(key: string): string {
  return `${FOLDER}/${key}`;
}
