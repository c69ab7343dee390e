/** An S3 client that runs random operations on a few keys and records them in the history. */
import { createHash } from "node:crypto";
import { isClusterError } from "../../../cluster/base/error.ts";
import { type Prng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import type { ClientResponse, S3Caller } from "../../gateway/s3/handlers/s3-caller.ts";
import { type SimEnv, sleepRandom } from "../engine/process.ts";
import type { KeyCondition, KeyHistory, KeyOutcome } from "./key-history.ts";
import type { SimulatedWebhook } from "./notifications.ts";

/** Body sizes, in repetitions of the write ID. The larger ones exceed the inline data limit. */
const REPEATS = [1, 1, 1_500, 1_500, 5_000];
const PAGE_SIZE = 3;
/** A burst is several simultaneous requests of one kind, whose index calls the gateway batches. */
const BURST_CHANCE = 0.1;
const BURST_SIZE = 4;
/** Statuses that leave the outcome of a write unknown. */
const UNKNOWN_STATUSES = new Set([500, 503]);
const ID_HEADER = "x-amz-meta-write";
/** This bucket is occasionally emptied, deleted and recreated. */
export const TRANSIENT_BUCKET = "fleeting";
/** Also recreated. It has only inline objects and many deletes, so its shards often become empty. */
export const SPARSE_BUCKET = "sparse";
const RECREATE_CHANCES: Record<string, number> = {
  [TRANSIENT_BUCKET]: 0.05,
  [SPARSE_BUCKET]: 0.01,
};
const OPERATIONS = ["put", "put", "put", "delete", "copy", "parts", "read", "list"];
const BATCHED_OPERATIONS = ["put", "delete", "read"];
const SPARSE_OPERATIONS = ["put", "put", "put", "delete", "delete", "read", "list"];

export interface WorkloadContext {
  readonly buckets: readonly string[];
  readonly keys: readonly string[];
  readonly history: KeyHistory;
  readonly webhook: SimulatedWebhook;
  readonly reportViolation: (reason: string) => void;
}

export interface S3WorkloadOptions extends WorkloadContext {
  /** Unique to this client and incarnation. */
  readonly name: string;
  readonly caller: S3Caller;
  readonly thinkMsMean: number;
  readonly isOver: () => boolean;
}

interface WriteTarget {
  readonly path: string;
  readonly condition: KeyCondition | undefined;
}

export class S3Workload {
  readonly #env: SimEnv<never>;
  readonly #options: S3WorkloadOptions;
  readonly #prng: Prng;
  /** The last ETag seen for each path. */
  readonly #lastEtags = new Map<string, string>();
  #count = 0;

  constructor(env: SimEnv<never>, options: S3WorkloadOptions) {
    this.#env = env;
    this.#prng = env.prng;
    this.#options = options;
  }

  async run(): Promise<void> {
    const { thinkMsMean, isOver } = this.#options;
    while (!isOver()) {
      await this.#runRandomOperation();
      await sleepRandom(this.#env, thinkMsMean);
    }
  }

  /** Writes every key of a bucket. */
  async fill(bucket: string): Promise<void> {
    const paths = this.#options.keys.map((key) => `/${bucket}/${key}`);
    await Promise.all(paths.map((path) => this.#put({ path, condition: undefined })));
  }

  /** Returns undefined if the read fails. */
  async read(path: string): Promise<KeyOutcome | undefined> {
    const call = this.#invoke(path, { type: "read" });
    const response = await this.#send("GET", path);
    const outcome = response && this.#readOutcome(path, response);
    if (outcome === undefined) this.#options.history.discard(call);
    else this.#options.history.complete(call, outcome);
    return outcome;
  }

  /** Returns ETags by key, in key order, or undefined if a page fails. */
  async list(bucket: string): Promise<ReadonlyMap<string, string> | undefined> {
    const { keys, history, reportViolation } = this.#options;
    const calls = keys.map(
      (key) => [key, this.#invoke(`/${bucket}/${key}`, { type: "read" })] as const,
    );
    const found = new Map<string, string>();
    let after = "";
    for (let isComplete = false; !isComplete;) {
      const query = `list-type=2&max-keys=${PAGE_SIZE}&start-after=${after}`;
      const response = await this.#send("GET", `/${bucket}?${query}`);
      if (response?.status !== 200) {
        for (const [, call] of calls) history.discard(call);
        return undefined;
      }
      const etags = response.all("ETag");
      for (const [index, key] of response.all("Key").entries()) {
        if (key <= after) reportViolation(`listing returned ${key} after ${after}`);
        found.set(key, etags[index] ?? "");
        after = key;
      }
      isComplete = response.one("IsTruncated") === "false";
    }
    for (const [key, call] of calls) {
      const etag = found.get(key);
      history.complete(call, etag === undefined ? { type: "notFound" } : { type: "found", etag });
    }
    return found;
  }

  async #runRandomOperation(): Promise<void> {
    const { buckets } = this.#options;
    const bucket = randomPick(this.#prng, buckets);
    if (randomChance(this.#prng, RECREATE_CHANCES[bucket] ?? 0)) {
      await this.#recreateBucket(bucket);
      return;
    }
    const kind = randomPick(this.#prng, bucket === SPARSE_BUCKET ? SPARSE_OPERATIONS : OPERATIONS);
    const isBurst = BATCHED_OPERATIONS.includes(kind) && randomChance(this.#prng, BURST_CHANCE);
    const length = isBurst ? BURST_SIZE : 1;
    await Promise.all(Array.from({ length }, () => this.#runOperation(bucket, kind)));
  }

  async #runOperation(bucket: string, kind: string): Promise<void> {
    const { keys } = this.#options;
    const path = `/${bucket}/${randomPick(this.#prng, keys)}`;
    const target = { path, condition: this.#randomCondition(path) };
    switch (kind) {
      case "put":
        return await this.#put(target);
      case "delete":
        return await this.#delete(path);
      case "copy":
        return await this.#copy(target, `/${bucket}/${randomPick(this.#prng, keys)}`);
      case "parts":
        return await this.#multipartUpload(target);
      case "read":
        await this.read(path);
        return;
      case "list":
        await this.list(bucket);
    }
  }

  /** DeleteBucket succeeds only on an empty bucket, so it counts as a read of every key. */
  async #recreateBucket(bucket: string): Promise<void> {
    const { keys, history } = this.#options;
    await Promise.all(keys.map((key) => this.#delete(`/${bucket}/${key}`)));
    const calls = keys.map((key) => this.#invoke(`/${bucket}/${key}`, { type: "read" }));
    const response = await this.#send("DELETE", `/${bucket}`);
    const isDeleted = response?.status === 204;
    if (isDeleted) history.count("recreated buckets");
    for (const call of calls) {
      if (isDeleted) history.complete(call, { type: "notFound" });
      else history.discard(call);
    }
    await this.#send("PUT", `/${bucket}`);
  }

  #randomCondition(path: string): KeyCondition | undefined {
    const etag = this.#lastEtags.get(path);
    return randomPick<KeyCondition | undefined>(this.#prng, [
      undefined,
      undefined,
      { type: "absent", etag: "*" },
      etag === undefined ? undefined : { type: "match", etag },
    ]);
  }

  async #put({ path, condition }: WriteTarget): Promise<void> {
    const writeId = this.#nextWriteId();
    const body = path.startsWith(`/${SPARSE_BUCKET}/`) ? writeId : this.#body(writeId);
    this.#options.history.recordEtag(writeId, `"${md5(body).toString("hex")}"`);
    const call = this.#invoke(path, { type: "write", writeId, condition });
    const headers = { [ID_HEADER]: writeId, ...headersOf(condition) };
    this.#recordWrite(path, call, await this.#send("PUT", path, body, headers));
  }

  async #delete(path: string): Promise<void> {
    const call = this.#invoke(path, { type: "delete" });
    this.#recordWrite(path, call, await this.#send("DELETE", path));
  }

  /** Records a copy as a read of the source and a write of the destination. */
  async #copy({ path, condition }: WriteTarget, source: string): Promise<void> {
    const { history } = this.#options;
    const writeId = this.#nextWriteId();
    const readCall = this.#invoke(source, { type: "read" });
    const call = this.#invoke(path, {
      type: "write",
      writeId,
      condition: withoutIfMatch(condition),
    });
    const response = await this.#send("PUT", path, "", {
      "x-amz-copy-source": source,
      "x-amz-metadata-directive": "REPLACE",
      [ID_HEADER]: writeId,
      ...headersOf(withoutIfMatch(condition)),
    });
    const isMissing = response?.outcome === "404 NoSuchKey";
    const etag = response?.status === 200 ? response.one("ETag") : undefined;
    if (isMissing) history.complete(readCall, { type: "notFound" });
    else if (etag !== undefined)
      history.complete(readCall, { type: "found", etag, isCopied: true });
    else history.discard(readCall);
    if (etag !== undefined) history.recordEtag(writeId, etag);
    if (isMissing) history.discard(call);
    else this.#recordWrite(path, call, response);
  }

  async #multipartUpload({ path, condition }: WriteTarget): Promise<void> {
    const writeId = this.#nextWriteId();
    const created = await this.#send("POST", `${path}?uploads`, "", { [ID_HEADER]: writeId });
    if (created?.status !== 200) return;
    const id = created.one("UploadId");
    let body = this.#body(writeId);
    const send = () => this.#send("PUT", `${path}?partNumber=1&uploadId=${id}`, body);
    if (randomChance(this.#prng, 0.3)) {
      await send();
      body = this.#body(`${writeId} again`);
    }
    const part = await send();
    // Sometimes abandon the upload.
    if (part?.status !== 200 || randomChance(this.#prng, 0.1)) return;
    const digest = md5(md5(body)).toString("hex");
    this.#options.history.recordEtag(writeId, `"${digest}-1"`, `"${md5(body).toString("hex")}"`);
    const call = this.#invoke(path, { type: "write", writeId, condition });
    const partXml = `<Part><PartNumber>1</PartNumber><ETag>${part.etag}</ETag></Part>`;
    const document = `<CompleteMultipartUpload>${partXml}</CompleteMultipartUpload>`;
    const headers = headersOf(condition);
    this.#recordWrite(
      path,
      call,
      await this.#send("POST", `${path}?uploadId=${id}`, document, headers),
    );
  }

  #recordWrite(path: string, call: number, response: ClientResponse | undefined): void {
    const { history, reportViolation } = this.#options;
    const { status = 500, outcome = "", versionId = "" } = response ?? {};
    const [, bucket = "", key = ""] = path.split("/");
    if (versionId !== "") history.recordVersion(bucket, `${key} ${versionId}`);
    if (UNKNOWN_STATUSES.has(status)) history.unknown(call);
    else if (status < 300) history.complete(call, { type: "done" });
    else if (outcome === "412 PreconditionFailed" || outcome === "404 NoSuchKey") {
      history.complete(call, { type: "conditionFailed", outcome });
    } else {
      history.discard(call);
      // The gateway was paused for so long that garbage collection expired the uncommitted upload.
      if (outcome === "400 RequestTimeout") history.count("expired intents");
      else if (!isBucketDeletedError(bucket, outcome))
        reportViolation(`a write to ${path} returned ${outcome}`);
    }
  }

  #readOutcome(path: string, response: ClientResponse): KeyOutcome | undefined {
    const { status, etag, bytes, outcome, headers } = response;
    if (outcome === "404 NoSuchKey") return { type: "notFound" };
    if (UNKNOWN_STATUSES.has(status) || isBucketDeletedError(path.split("/")[1], outcome))
      return undefined;
    const { reportViolation } = this.#options;
    if (status !== 200) reportViolation(`a read of ${path} returned ${outcome}`);
    if (etag !== computeEtag(bytes, etag))
      reportViolation(`the body of ${path} does not match its ETag ${etag}`);
    this.#lastEtags.set(path, etag);
    return { type: "found", etag, writeId: headers[ID_HEADER] ?? "" };
  }

  /** Returns undefined if the response body is truncated. */
  async #send(
    method: string,
    path: string,
    body = "",
    headers: Readonly<Record<string, string>> = {},
  ): Promise<ClientResponse | undefined> {
    const { caller, name } = this.#options;
    const { log } = this.#env;
    log.debug(`${name} sends ${method} ${path}`, headers);
    try {
      const response = await caller.send(method, path, body, headers);
      log.debug(`${name} got ${response.outcome} ${response.etag} for ${method} ${path}`);
      return response;
    } catch (error) {
      if (!isClusterError(error)) throw error;
      log.debug(`${name} got a truncated response for ${method} ${path}: ${error}`);
      return undefined;
    }
  }

  #invoke(path: string, operation: Parameters<KeyHistory["invoke"]>[2]): number {
    return this.#options.history.invoke(this.#options.name, path, operation);
  }

  #nextWriteId(): string {
    this.#count += 1;
    return `${this.#options.name}.${this.#count}`;
  }

  #body(text: string): string {
    return `${text} `.repeat(randomPick(this.#prng, REPEATS));
  }
}

/**
 * Whether the error is explained by a deletion of the bucket, which also aborts its
 * uploads. Gateways may cache the bucket's absence for a second.
 */
function isBucketDeletedError(bucket: string | undefined, outcome: string): boolean {
  return (bucket ?? "") in RECREATE_CHANCES && /^404 NoSuch(Bucket|Upload)$/.test(outcome);
}

/**
 * Computes the expected ETag: of a one-part multipart upload if `etag` has that form, otherwise the
 * MD5.
 */
export function computeEtag(bytes: Uint8Array, etag: string): string {
  const digest = md5(bytes);
  return etag.endsWith('-1"')
    ? `"${md5(digest).toString("hex")}-1"`
    : `"${digest.toString("hex")}"`;
}

function md5(bytes: Uint8Array | string): Buffer {
  return createHash("md5").update(bytes).digest();
}

/** Copies omit If-Match, so that NoSuchKey always refers to the source. */
function withoutIfMatch(condition: KeyCondition | undefined): KeyCondition | undefined {
  return condition?.type === "absent" ? condition : undefined;
}

function headersOf(condition: KeyCondition | undefined): Readonly<Record<string, string>> {
  if (condition === undefined) return {};
  return condition.type === "absent" ? { "if-none-match": "*" } : { "if-match": condition.etag };
}
