/** Runs and records random reads, writes and deletes through Swift, NBD, iSCSI or NFS. */
import { setTimeout as delay } from "node:timers/promises";
import { type Prng, randomChance } from "../../../cluster/base/prng.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { RegisterOperation, RegisterOutcome } from "../../sim/checker/linearizability.ts";
import { type Method, NotSentError, type Protocol, type WorkerOptions } from "./history.ts";
import { type ChosenKey, chooseKey, keysUntil } from "./key-names.ts";
import { describeBody } from "./object-body.ts";

const THINK_MS_MEAN = 80;
const RETRY_MS = 100;

/** A response that no fault can explain. It fails the run. */
export class WrongResponseError extends Error {}

/** Stores bodies by key. Each method is atomic, and throws if its outcome is unknown. */
export interface RegisterClient {
  readonly protocol: Protocol;
  /** Distinguishes this client's keys in the history from those of other volumes or files. */
  readonly keyPrefix: string;
  /** Returns undefined if the key is absent. */
  read(key: string): Promise<Uint8Array | undefined>;
  write(key: string, writeId: string, prng: Prng): Promise<void>;
  delete(key: string): Promise<void>;
  close(): void;
}

export class RegisterWorker {
  readonly #options: WorkerOptions<RegisterClient>;
  #count = 0;

  constructor(options: WorkerOptions<RegisterClient>) {
    this.#options = options;
  }

  async run(isOver: () => boolean): Promise<void> {
    const { prng, nowMs } = this.#options;
    while (!isOver()) {
      const attempt = this.#randomOperation(chooseKey(prng, nowMs()));
      while (!(await attempt()) && !isOver()) await delay(RETRY_MS);
      await delay(randomExponential(prng, THINK_MS_MEAN));
    }
  }

  async audit(): Promise<void> {
    for (const key of keysUntil(this.#options.nowMs())) {
      while (!(await this.#read(key, "audit"))) await delay(RETRY_MS);
    }
  }

  #randomOperation({ name: key, isOld, mayDelete }: ChosenKey): () => Promise<boolean> {
    const { name, prng } = this.#options;
    if (isOld || randomChance(prng, 0.45)) return () => this.#read(key, "get");
    if (mayDelete && randomChance(prng, 0.25)) return () => this.#write(key, undefined);
    return () => this.#write(key, `${name}.${++this.#count}`);
  }

  #read(key: string, method: Method): Promise<boolean> {
    return this.#perform(key, method, { type: "read" }, async () => {
      const body = await this.#options.client.read(key);
      return { type: "read", value: body && describeBody(body) };
    });
  }

  #write(key: string, value: string | undefined): Promise<boolean> {
    const { client, prng } = this.#options;
    const method = value === undefined ? "delete" : "put";
    return this.#perform(key, method, { type: "write", value }, async () => {
      await (value === undefined ? client.delete(key) : client.write(key, value, prng));
      return { type: "written" };
    });
  }

  /** Runs and records an operation. Returns false if it failed. */
  async #perform(
    key: string,
    method: Method,
    operation: RegisterOperation,
    send: () => Promise<RegisterOutcome>,
  ): Promise<boolean> {
    const { log, name, client } = this.#options;
    const { protocol, keyPrefix } = client;
    const record = { protocol, client: name, key: keyPrefix + key, method, operation };
    const call = log.invoke();
    try {
      log.complete(call, { ...record, outcome: await send(), wasSent: true });
      return true;
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      const wasSent = !(error instanceof NotSentError);
      log.complete(call, { ...record, outcome: undefined, wasSent });
      log.countFailure(`${protocol}: ${error.message}`);
      if (error instanceof WrongResponseError)
        log.problems.add(`${name} got a wrong response for ${record.key}: ${error.message}`);
      return false;
    }
  }
}
