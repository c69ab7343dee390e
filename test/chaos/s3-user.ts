/** A user of S3: does one random thing after the other to few keys, and writes down what came of it. */
import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { type Prng, randomChance, randomExponential, randomPick } from "../../cluster/base/prng.ts";
import type { S3Answer } from "../gateway/s3/handlers/s3-caller.ts";
import type { RegisterOperation, RegisterOutcome } from "../sim/checker/linearizability.ts";
import type { ActLog, Attempt, Manner } from "./act-log.ts";
import { type ChosenKey, chooseKey, keysUntil, prefixOf } from "./key-names.ts";
import { bodyOf, writeOf } from "./object-body.ts";
import { NO_CONNECTION, type S3Client } from "./s3-client.ts";

export const BUCKET = "chaos";
/** Within the index and in stripes: few large ones, as what is replaced takes space for a while. */
const SIZES = [300, 300, 300, 300, 3_000, 3_000, 20_000, 20_000, 60_000, 100_000, 100_000, 600_000];
const THINK_MS_MEAN = 40;
const AGAIN_MS = 100;

export interface S3UserOptions {
  readonly name: string;
  readonly client: S3Client;
  readonly log: ActLog;
  readonly prng: Prng;
  readonly nowMs: () => number;
  /** By etag: which write an object is from, for whoever sees no more of it. Shared by all. */
  readonly writes: Map<string, string>;
}

interface Condition {
  /** The write that must be there; undefined for nothing. */
  readonly expected: string | undefined;
  readonly headers: Readonly<Record<string, string>>;
}

export class S3User {
  readonly #options: S3UserOptions;
  /** What was seen last, with its etag. */
  readonly #seen = new Map<string, { readonly write: string; readonly etag: string }>();
  #count = 0;

  constructor(options: S3UserOptions) {
    this.#options = options;
  }

  async run(isOver: () => boolean): Promise<void> {
    const { prng, nowMs } = this.#options;
    while (!isOver()) {
      await this.#act(chooseKey(prng, nowMs()), isOver);
      await delay(randomExponential(prng, THINK_MS_MEAN));
    }
  }

  /** Every key, by itself and in a listing. Each is asked for until there is an answer. */
  async audit(): Promise<void> {
    const keys = keysUntil(this.#options.nowMs());
    for (const key of keys) while (!(await this.#read(key, "audit"))) await delay(AGAIN_MS);
    for (const prefix of new Set(keys.map(prefixOf))) {
      while (!(await this.#list(prefix))) await delay(AGAIN_MS);
    }
  }

  async #act({ name, isOld, mayDelete }: ChosenKey, isOver: () => boolean): Promise<void> {
    const { prng } = this.#options;
    if (isOld || randomChance(prng, 0.35)) await this.#read(name, "get");
    else if (randomChance(prng, 0.1)) await this.#list(prefixOf(name));
    // Whoever wants something to be written or deleted does not give up.
    else if (mayDelete && randomChance(prng, 0.25)) {
      while (!(await this.#delete(name)) && !isOver()) await delay(AGAIN_MS);
    } else {
      while (!(await this.#put(name)) && !isOver()) await delay(AGAIN_MS);
    }
  }

  async #put(key: string): Promise<boolean> {
    const { name, prng, writes } = this.#options;
    const write = `${name}.${++this.#count}`;
    const body = bodyOf(write, randomPick(prng, SIZES));
    const etag = `"${createHash("md5").update(body).digest("hex")}"`;
    writes.set(etag, write);
    const condition = this.#anyCondition(key);
    const operation: RegisterOperation =
      condition === undefined
        ? { type: "write", value: write }
        : { type: "compareAndSet", expected: condition.expected, value: write };
    return await this.#asked(key, "put", operation, async () => {
      const path = `/${BUCKET}/${key}`;
      const { status, outcome } = await this.#ask("PUT", path, body, condition?.headers);
      if (status === 200) {
        this.#seen.set(key, { write, etag });
        return condition === undefined ? { type: "written" } : { type: "compared", swapped: true };
      }
      const isRefused = outcome === "412 PreconditionFailed" || outcome === "404 NoSuchKey";
      return condition !== undefined && isRefused
        ? { type: "compared", swapped: false }
        : undefined;
    });
  }

  #anyCondition(key: string): Condition | undefined {
    const { prng } = this.#options;
    if (randomChance(prng, 0.7)) return undefined;
    const seen = this.#seen.get(key);
    if (seen === undefined || randomChance(prng, 0.4)) {
      return { expected: undefined, headers: { "if-none-match": "*" } };
    }
    return { expected: seen.write, headers: { "if-match": seen.etag } };
  }

  #delete(key: string): Promise<boolean> {
    return this.#asked(key, "delete", { type: "write", value: undefined }, async () => {
      const { status } = await this.#ask("DELETE", `/${BUCKET}/${key}`);
      return status === 204 ? { type: "written" } : undefined;
    });
  }

  #read(key: string, manner: Manner): Promise<boolean> {
    return this.#asked(key, manner, { type: "read" }, async () => {
      const { status, outcome, bytes, etag } = await this.#ask("GET", `/${BUCKET}/${key}`);
      if (outcome === "404 NoSuchKey") return { type: "read", value: undefined };
      if (status !== 200) return undefined;
      const write = writeOf(bytes);
      if (write !== undefined) this.#seen.set(key, { write, etag });
      const torn = `${bytes.byteLength} bytes that are of no write: ${start(bytes)}`;
      return { type: "read", value: write ?? torn };
    });
  }

  /** Which shows all keys of that generation at once, also those that it does not have. */
  async #list(prefix: string): Promise<boolean> {
    const { log, name, writes, nowMs } = this.#options;
    const call = log.called();
    const { answer, hasLeft } = await this.#tried(() =>
      this.#ask("GET", `/${BUCKET}?list-type=2&prefix=${prefix}`),
    );
    const isAnswered = answer?.status === 200;
    const etags = answer?.all("ETag") ?? [];
    const found = new Map(answer?.all("Key").map((key, index) => [key, etags[index] ?? ""]));
    const keys = keysUntil(nowMs()).filter((key) => key.startsWith(prefix));
    for (const key of new Set([...keys, ...found.keys()])) {
      const etag = found.get(key);
      const value = etag === undefined ? undefined : (writes.get(etag) ?? `${etag}, of no write`);
      const outcome = isAnswered ? ({ type: "read", value } as const) : undefined;
      const what = { store: "s3", client: name, key, manner: "list" } as const;
      log.returned(call, { ...what, operation: { type: "read" }, outcome, hasLeft });
    }
    return isAnswered;
  }

  /** False if nobody knows what came of it. */
  async #asked(
    key: string,
    manner: Manner,
    operation: RegisterOperation,
    ask: () => Promise<RegisterOutcome | undefined>,
  ): Promise<boolean> {
    const { log, name } = this.#options;
    const call = log.called();
    const { answer: outcome, hasLeft } = await this.#tried(ask);
    const what = { store: "s3", client: name, key, manner } as const;
    log.returned(call, { ...what, operation, outcome, hasLeft });
    return outcome !== undefined;
  }

  async #ask(...request: Parameters<S3Client["ask"]>): Promise<S3Answer> {
    const answer = await this.#options.client.ask(...request);
    if (answer.status >= 400 && !EXPECTED.has(answer.outcome)) {
      this.#options.log.failed(`${request[0]}: ${answer.outcome}`);
    }
    return answer;
  }

  async #tried<T>(ask: () => Promise<T>): Promise<Attempt<T>> {
    try {
      return { answer: await ask(), hasLeft: true };
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      const { code } = error as NodeJS.ErrnoException;
      this.#options.log.failed(typeof code === "string" ? code : error.name);
      return {
        answer: undefined,
        hasLeft: code !== "ECONNREFUSED" && error.name !== NO_CONNECTION,
      };
    }
  }
}

const EXPECTED = new Set(["404 NoSuchKey", "412 PreconditionFailed"]);

function start(bytes: Uint8Array): string {
  return Buffer.from(bytes.subarray(0, 60)).toString("latin1");
}
