/** A user of S3: does one random thing after the other to few keys, and writes down what was asked and answered. */
import { createHash } from "node:crypto";
import { isClusterError } from "../../../cluster/base/error.ts";
import {
  type Prng,
  randomChance,
  randomExponential,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { S3Answer, S3Caller } from "../../gateway/s3/handlers/s3-caller.ts";
import { pause } from "../controller/daemon.ts";
import type { SimEnv } from "../process.ts";
import type { KeyCondition, KeyHistory, KeyOutcome } from "./key-history.ts";

/** The second is too large for the index. */
const REPEATS = [1, 1, 1, 5_000];
const PAGE = 3;
/** They say that the cluster could not do it in time, or at all: nobody knows what came of it. */
const UNKNOWN = new Set([500, 503]);
const ID_HEADER = "x-amz-meta-write";
/** The bucket that is emptied, deleted and made again now and then. */
export const FLEETING_BUCKET = "fleeting";
const RENEWAL_CHANCE = 0.05;

export interface Shared {
  readonly buckets: readonly string[];
  readonly keys: readonly string[];
  readonly history: KeyHistory;
  readonly violated: (reason: string) => void;
}

export interface UserOptions extends Shared {
  /** Of this life of this user alone. */
  readonly name: string;
  readonly caller: S3Caller;
  readonly thinkMsMean: number;
  readonly isOver: () => boolean;
}

interface Place {
  readonly path: string;
  readonly condition: KeyCondition | undefined;
}

export class User {
  readonly #env: SimEnv<never>;
  readonly #options: UserOptions;
  readonly #prng: Prng;
  /** What was seen last, by path. */
  readonly #seen = new Map<string, string>();
  #count = 0;

  constructor(env: SimEnv<never>, options: UserOptions) {
    this.#env = env;
    this.#prng = env.prng;
    this.#options = options;
  }

  async run(): Promise<void> {
    const { thinkMsMean, isOver } = this.#options;
    while (!isOver()) {
      await this.#act();
      await pause(this.#env, randomExponential(this.#prng, thinkMsMean));
    }
  }

  /** What is there, or undefined if there was no answer. */
  async read(path: string): Promise<KeyOutcome | undefined> {
    const call = this.#called(path, { type: "read" });
    const answer = await this.#asked("GET", path);
    const outcome = answer && this.#found(path, answer);
    if (outcome === undefined) this.#options.history.failed(call);
    else this.#options.history.answered(call, outcome);
    return outcome;
  }

  /** In the order of their keys, with their etags; undefined if a page had no answer. */
  async list(bucket: string): Promise<ReadonlyMap<string, string> | undefined> {
    const { keys, history, violated } = this.#options;
    const calls = keys.map(
      (key) => [key, this.#called(`/${bucket}/${key}`, { type: "read" })] as const,
    );
    const found = new Map<string, string>();
    let after = "";
    for (let isComplete = false; !isComplete; ) {
      const query = `list-type=2&max-keys=${PAGE}&start-after=${after}`;
      const answer = await this.#asked("GET", `/${bucket}?${query}`);
      if (answer?.status !== 200) {
        for (const [, call] of calls) history.failed(call);
        return undefined;
      }
      const etags = answer.all("ETag");
      for (const [index, key] of answer.all("Key").entries()) {
        if (key <= after) violated(`a listing has ${key} behind ${after}`);
        found.set(key, etags[index] ?? "");
        after = key;
      }
      isComplete = answer.one("IsTruncated") === "false";
    }
    for (const [key, call] of calls) {
      const etag = found.get(key);
      history.answered(call, etag === undefined ? { type: "nothing" } : { type: "found", etag });
    }
    return found;
  }

  async #act(): Promise<void> {
    const { buckets, keys } = this.#options;
    const bucket = randomPick(this.#prng, buckets);
    if (bucket === FLEETING_BUCKET && randomChance(this.#prng, RENEWAL_CHANCE)) {
      await this.#renew(bucket);
      return;
    }
    const path = `/${bucket}/${randomPick(this.#prng, keys)}`;
    const place = { path, condition: this.#anyCondition(path) };
    switch (
      randomPick(this.#prng, ["put", "put", "put", "delete", "copy", "parts", "read", "list"])
    ) {
      case "put":
        return await this.#put(place);
      case "delete":
        return await this.#delete(path);
      case "copy":
        return await this.#copy(place, `/${bucket}/${randomPick(this.#prng, keys)}`);
      case "parts":
        return await this.#putParts(place);
      case "read":
        await this.read(path);
        return;
      case "list":
        await this.list(bucket);
    }
  }

  /** It is only deleted when nobody has anything there. */
  async #renew(bucket: string): Promise<void> {
    const { keys, history } = this.#options;
    await Promise.all(keys.map((key) => this.#delete(`/${bucket}/${key}`)));
    const calls = keys.map((key) => this.#called(`/${bucket}/${key}`, { type: "read" }));
    const answer = await this.#asked("DELETE", `/${bucket}`);
    const isDeleted = answer?.status === 204;
    if (isDeleted) history.count("renewed");
    for (const call of calls) {
      if (isDeleted) history.answered(call, { type: "nothing" });
      else history.failed(call);
    }
    await this.#asked("PUT", `/${bucket}`);
  }

  #anyCondition(path: string): KeyCondition | undefined {
    const etag = this.#seen.get(path);
    return randomPick<KeyCondition | undefined>(this.#prng, [
      undefined,
      undefined,
      { type: "absent", etag: "*" },
      etag === undefined ? undefined : { type: "match", etag },
    ]);
  }

  async #put({ path, condition }: Place): Promise<void> {
    const write = this.#newWrite();
    const body = this.#body(write);
    this.#options.history.wrote(write, `"${md5(body).toString("hex")}"`);
    const call = this.#called(path, { type: "write", write, condition });
    const headers = { [ID_HEADER]: write, ...headersOf(condition) };
    this.#written(path, call, await this.#asked("PUT", path, body, headers));
  }

  async #delete(path: string): Promise<void> {
    const call = this.#called(path, { type: "delete" });
    this.#written(path, call, await this.#asked("DELETE", path));
  }

  /** Reads one key, and writes another or the same. */
  async #copy({ path, condition }: Place, source: string): Promise<void> {
    const { history } = this.#options;
    const write = this.#newWrite();
    const reading = this.#called(source, { type: "read" });
    const call = this.#called(path, { type: "write", write, condition: absent(condition) });
    const answer = await this.#asked("PUT", path, "", {
      "x-amz-copy-source": source,
      "x-amz-metadata-directive": "REPLACE",
      [ID_HEADER]: write,
      ...headersOf(absent(condition)),
    });
    const isMissing = answer?.outcome === "404 NoSuchKey";
    const etag = answer?.status === 200 ? answer.one("ETag") : undefined;
    if (isMissing) history.answered(reading, { type: "nothing" });
    else if (etag !== undefined) history.answered(reading, { type: "found", etag, isCopied: true });
    else history.failed(reading);
    if (etag !== undefined) history.wrote(write, etag);
    if (isMissing) history.failed(call);
    else this.#written(path, call, answer);
  }

  async #putParts({ path, condition }: Place): Promise<void> {
    const write = this.#newWrite();
    const begun = await this.#asked("POST", `${path}?uploads`, "", { [ID_HEADER]: write });
    if (begun?.status !== 200) return;
    const id = begun.one("UploadId");
    let body = this.#body(write);
    const send = () => this.#asked("PUT", `${path}?partNumber=1&uploadId=${id}`, body);
    if (randomChance(this.#prng, 0.3)) {
      await send();
      body = this.#body(`${write} again`);
    }
    const part = await send();
    // Nobody completes it.
    if (part?.status !== 200 || randomChance(this.#prng, 0.1)) return;
    const whole = md5(md5(body)).toString("hex");
    this.#options.history.wrote(write, `"${whole}-1"`, `"${md5(body).toString("hex")}"`);
    const call = this.#called(path, { type: "write", write, condition });
    const named = `<Part><PartNumber>1</PartNumber><ETag>${part.etag}</ETag></Part>`;
    const document = `<CompleteMultipartUpload>${named}</CompleteMultipartUpload>`;
    const headers = headersOf(condition);
    this.#written(
      path,
      call,
      await this.#asked("POST", `${path}?uploadId=${id}`, document, headers),
    );
  }

  #written(path: string, call: number, answer: S3Answer | undefined): void {
    const { history, violated } = this.#options;
    const { status = 500, outcome = "", versionId = "" } = answer ?? {};
    const [, bucket = "", key = ""] = path.split("/");
    if (versionId !== "") history.made(bucket, `${key} ${versionId}`);
    if (UNKNOWN.has(status)) history.lost(call);
    else if (status < 300) history.answered(call, { type: "done" });
    else if (outcome === "412 PreconditionFailed" || outcome === "404 NoSuchKey") {
      history.answered(call, { type: "refused", outcome });
    } else {
      history.failed(call);
      // It stood still for so long that the collector gave it up.
      if (outcome === "400 RequestTimeout") history.count("given up");
      else if (!isGone(bucket, outcome))
        violated(`a write to ${path} was answered with ${outcome}`);
    }
  }

  #found(path: string, answer: S3Answer): KeyOutcome | undefined {
    const { status, etag, bytes, outcome, headers } = answer;
    if (outcome === "404 NoSuchKey") return { type: "nothing" };
    if (UNKNOWN.has(status) || isGone(path.split("/")[1], outcome)) return undefined;
    const { violated } = this.#options;
    if (status !== 200) violated(`a read of ${path} was answered with ${outcome}`);
    if (etag !== etagOf(bytes, etag)) violated(`${path} has other bytes than its ${etag}`);
    this.#seen.set(path, etag);
    return { type: "found", etag, write: headers[ID_HEADER] ?? "" };
  }

  /** Undefined if its body ended early. */
  async #asked(
    method: string,
    path: string,
    body = "",
    headers: Readonly<Record<string, string>> = {},
  ): Promise<S3Answer | undefined> {
    const { caller, name } = this.#options;
    const { log } = this.#env;
    log.debug(`${name} asks ${method} ${path}`, headers);
    try {
      const answer = await caller.send(method, path, body, headers);
      log.debug(`${name} hears ${answer.outcome} ${answer.etag} of ${method} ${path}`);
      return answer;
    } catch (error) {
      if (!isClusterError(error)) throw error;
      log.debug(`${name} hears no end of ${method} ${path}: ${error}`);
      return undefined;
    }
  }

  #called(path: string, operation: Parameters<KeyHistory["called"]>[2]): number {
    return this.#options.history.called(this.#options.name, path, operation);
  }

  #newWrite(): string {
    this.#count += 1;
    return `${this.#options.name}.${this.#count}`;
  }

  #body(text: string): string {
    return `${text} `.repeat(randomPick(this.#prng, REPEATS));
  }
}

/** With its uploads. For a second gateways may believe so although it was made again. */
function isGone(bucket: string | undefined, outcome: string): boolean {
  return bucket === FLEETING_BUCKET && /^404 NoSuch(Bucket|Upload)$/.test(outcome);
}

/** What an etag must be for these bytes, in one part or as a whole. */
function etagOf(bytes: Uint8Array, etag: string): string {
  const whole = md5(bytes);
  return etag.endsWith('-1"') ? `"${md5(whole).toString("hex")}-1"` : `"${whole.toString("hex")}"`;
}

function md5(bytes: Uint8Array | string): Buffer {
  return createHash("md5").update(bytes).digest();
}

/** Of a copy, "no such key" has to mean its source. */
function absent(condition: KeyCondition | undefined): KeyCondition | undefined {
  return condition?.type === "absent" ? condition : undefined;
}

function headersOf(condition: KeyCondition | undefined): Readonly<Record<string, string>> {
  if (condition === undefined) return {};
  return condition.type === "absent" ? { "if-none-match": "*" } : { "if-match": condition.etag };
}
