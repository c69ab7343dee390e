/** Background S3 clients that read and write small objects and count errors. */

import type { S3Endpoint } from "../../client/s3/s3-client.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import { expectStatus, S3Connection } from "../s3-load/connection.ts";

const CLIENTS = 4;
const SIZE = 64 << 10;
const OBJECTS = 100;
const MIN_ERROR_STATUS = 400;

export interface ClientStats {
  /** Number of requests. */
  readonly count: number;
  readonly errorCount: number;
  /** Latency of the slowest request. */
  readonly maxLatencyMs: number;
}

export async function createBucket(endpoint: S3Endpoint, bucket: string): Promise<void> {
  const connection = await S3Connection.open(endpoint);
  expectStatus(await connection.send("PUT", bucket).finally(() => connection.close()), 200);
}

export class SteadyClients {
  readonly #endpoint: S3Endpoint;
  readonly #bucket: string;
  readonly #body = randomBytes(createPrng(SIZE), SIZE);
  readonly #workers: Promise<unknown>;
  #count = 0;
  #errorCount = 0;
  #maxLatencyMs = 0;
  #isStopping = false;

  private constructor(endpoint: S3Endpoint, bucket: string, connections: readonly S3Connection[]) {
    this.#endpoint = endpoint;
    this.#bucket = bucket;
    this.#workers = Promise.all(connections.map((connection, at) => this.#work(connection, at)));
  }

  /** The bucket must exist. */
  static async start(endpoint: S3Endpoint, bucket: string): Promise<SteadyClients> {
    return new SteadyClients(endpoint, bucket, await S3Connection.openMany(endpoint, CLIENTS));
  }

  async end(): Promise<ClientStats> {
    this.#isStopping = true;
    await this.#workers;
    return { count: this.#count, errorCount: this.#errorCount, maxLatencyMs: this.#maxLatencyMs };
  }

  async #work(first: S3Connection, client: number): Promise<void> {
    let connection = first;
    for (let round = 0; !this.#isStopping; round++) {
      const target = `${this.#bucket}/steady-${client}-${(round >> 1) % OBJECTS}`;
      const startMs = performance.now();
      // Each object is written and then read.
      const request =
        round % 2 === 0
          ? connection.send("PUT", target, this.#body)
          : connection.send("GET", target);
      const status = await request.then(
        (reply) => reply.status,
        () => undefined,
      );
      this.#count += 1;
      this.#maxLatencyMs = Math.max(this.#maxLatencyMs, performance.now() - startMs);
      if (status !== undefined && status < MIN_ERROR_STATUS) continue;
      this.#errorCount += 1;
      if (status === undefined) connection = await S3Connection.open(this.#endpoint);
    }
    connection.close();
  }
}
