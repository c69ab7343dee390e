/** Writes and reads S3 objects, retrying each request on the next gateway. */
import { createHash } from "node:crypto";
import { lookup } from "node:dns";
import { Agent } from "node:https";
import type { LookupFunction } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { GetObjectCommand, PutObjectCommand, S3Client } from "@aws-sdk/client-s3";
import { assertDefined } from "../../../cluster/base/assert.ts";

const WORKERS = 2;
const PAUSE_MS = 200;
const ATTEMPT_TIMEOUT_MS = 5_000;
/** A request that has not succeeded on any gateway by then is a client error. */
const REQUEST_TIMEOUT_MS = 60_000;

export interface LoadOptions {
  readonly endpoints: readonly string[];
  /** The IPv4 address to which the names of the endpoints resolve. */
  readonly ip?: string;
  readonly bucket: string;
  readonly ca: string;
  readonly credentials: { readonly accessKeyId: string; readonly secretAccessKey: string };
}

/** Every fourth object is too large to be stored in the bucket index. */
function bodyOf(key: number): Buffer {
  return Buffer.alloc(key % 4 === 0 ? 100_000 : 1_000, createHash("md5").update(`${key}`).digest());
}

function resolveTo(address: string): LookupFunction {
  return (_name, options, callback) => lookup(address, options, callback);
}

export class S3Load {
  readonly errors: unknown[] = [];
  readonly acknowledged: number[] = [];
  longestMs = 0;
  readonly #bucket: string;
  readonly #clients: S3Client[];
  readonly #workers: Promise<unknown>;
  #nextKey = 0;
  #turn = 0;
  #isStopped = false;

  constructor({ endpoints, ip, bucket, ca, credentials }: LoadOptions) {
    this.#bucket = bucket;
    const settings = { credentials, region: "us-east-1", forcePathStyle: true, maxAttempts: 1 };
    this.#clients = endpoints.map((endpoint) => {
      const httpsAgent = new Agent({ ca, keepAlive: true, ...(ip && { lookup: resolveTo(ip) }) });
      const requestHandler = { httpsAgent, connectionTimeout: 1_000 };
      return new S3Client({ ...settings, endpoint, requestHandler });
    });
    this.#workers = Promise.all(Array.from({ length: WORKERS }, () => this.#work()));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#workers;
  }

  /** Throws unless every acknowledged write can be read back. */
  async verify(): Promise<void> {
    const keys = this.acknowledged.values();
    const read = async (): Promise<void> => {
      for (const key of keys) await this.#check(key);
    };
    await Promise.all(Array.from({ length: 8 }, read));
  }

  close(): void {
    this.#isStopped = true;
    for (const client of this.#clients) client.destroy();
  }

  async #work(): Promise<void> {
    while (!this.#isStopped) {
      const key = this.#nextKey++;
      const input = { Bucket: this.#bucket, Key: `${key}`, Body: bodyOf(key) };
      try {
        await this.#retry((client, options) => client.send(new PutObjectCommand(input), options));
        this.acknowledged.push(key);
        await this.#check(this.acknowledged[this.acknowledged.length >> 1] ?? key);
      } catch (error) {
        this.errors.push(error);
      }
      await delay(PAUSE_MS);
    }
  }

  async #check(key: number): Promise<void> {
    const body = await this.#retry(async (client, options) => {
      const command = new GetObjectCommand({ Bucket: this.#bucket, Key: `${key}` });
      return await (await client.send(command, options)).Body?.transformToByteArray();
    });
    if (body === undefined || !bodyOf(key).equals(body)) throw new Error(`object ${key} differs`);
  }

  /** Like an SDK, retries network errors and 503, but no other response. */
  async #retry<T>(send: (client: S3Client, options: { abortSignal: AbortSignal }) => Promise<T>) {
    const startMs = performance.now();
    for (;;) {
      const client = assertDefined(this.#clients[this.#turn % this.#clients.length], "a gateway");
      try {
        const result = await send(client, { abortSignal: AbortSignal.timeout(ATTEMPT_TIMEOUT_MS) });
        this.longestMs = Math.max(this.longestMs, performance.now() - startMs);
        if (this.#nextKey % 16 === 0) this.#turn += 1;
        return result;
      } catch (error) {
        const status = (error as { $metadata?: { httpStatusCode?: number } }).$metadata;
        const isFinal = (status?.httpStatusCode ?? 503) !== 503;
        if (isFinal || performance.now() - startMs > REQUEST_TIMEOUT_MS) throw error;
        if (client === this.#clients[this.#turn % this.#clients.length]) this.#turn += 1;
        await delay(PAUSE_MS);
      }
    }
  }
}
