/**
 * A light S3 workload that shows whether clients notice a failure. It uses a fixed set of keys in a
 * bucket of its own, and compares each read with the last write.
 */
import { createHash, randomBytes } from "node:crypto";
import { ignoreStatus, S3ClientError } from "../../client/s3/client-error.ts";
import type { S3Client } from "../../client/s3/s3-client.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { pause } from "../../cluster/base/waiters.ts";
import type { DemoLoadReport } from "../../cluster/message/agent.ts";

export const MAX_DEMO_MS = 600_000;
const OBJECT_COUNT = 128;
/**
 * The size of the large objects. They are written only once, because the space of an overwritten
 * one is reclaimed only later.
 */
const LARGE_BYTES = 512 << 10;
const SMALL_BYTES = 4 << 10;
const REQUEST_PAUSE_MS = 40;
const CLEANUP_RETRY_MS = 2_000;

const keyOf = (index: number): string => `demo-load-${index}`;
const digestOf = (data: Uint8Array): string => createHash("sha256").update(data).digest("hex");

export class DemoLoad {
  readonly report: { -readonly [Name in keyof DemoLoadReport]: DemoLoadReport[Name] } = {
    state: "running",
    requests: 0,
    failures: 0,
    slowestMs: 0,
  };
  readonly #client: Pick<S3Client, "send" | "signal">;
  readonly #bucket: string;
  readonly #clock: Clock;
  /** The digest of each object's last acknowledged write, by the object's index. */
  readonly #digests = new Map<number, string>();
  /**
   * The object index of each write in flight or failed, by digest. Such a write may still take
   * effect, so a read may return its data.
   */
  readonly #unacknowledged = new Map<string, number>();
  #hasBucket = false;

  /** The client must not retry, or it would hide failures. Closing it interrupts `run`. */
  constructor(client: Pick<S3Client, "send" | "signal">, bucket: string, clock: Clock) {
    this.#client = client;
    this.#bucket = bucket;
    this.#clock = clock;
  }

  /** Sends requests until `stop` is called or the time is up, and then deletes the bucket. */
  async run(): Promise<void> {
    const { report } = this;
    const { signal } = this.#client;
    const endMs = this.#clock.nowMs() + MAX_DEMO_MS;
    while (report.state === "running" && this.#clock.nowMs() < endMs) {
      signal.throwIfAborted();
      const startMs = this.#clock.nowMs();
      await this.#sendRequest().catch((error: unknown) => {
        report.failures += 1;
        report.lastError = error instanceof S3ClientError ? error.problem : messageOf(error);
      });
      report.requests += 1;
      report.slowestMs = Math.max(report.slowestMs, Math.round(this.#clock.nowMs() - startMs));
      await pause(this.#clock, REQUEST_PAUSE_MS, signal);
    }
    this.stop();
    try {
      for (let index = 0; index < OBJECT_COUNT; index++) await this.#delete(keyOf(index));
      // Delete the bucket. The gateway refuses this if a user has stored anything else in it.
      await this.#delete("");
    } finally {
      report.state = "finished";
    }
  }

  stop(): void {
    if (this.report.state === "running") this.report.state = "cleaning up";
  }

  async #sendRequest(): Promise<void> {
    const bucket = this.#bucket;
    if (!this.#hasBucket) {
      // Accept 409 Conflict, because a failed attempt may have created the bucket.
      await ignoreStatus(this.#client.send({ method: "PUT", bucket }), 409);
      this.#hasBucket = true;
      return;
    }
    const { requests } = this.report;
    // Write each object once, and then cycle through them.
    const index = this.#digests.size < OBJECT_COUNT ? this.#digests.size : requests % OBJECT_COUNT;
    const key = keyOf(index);
    const isLarge = index % 2 === 0;
    const isOverwrite = !isLarge && requests % 3 === 0;
    if (this.#digests.has(index) && !isOverwrite) {
      const digest = digestOf((await this.#client.send({ method: "GET", bucket, key })).body);
      if (digest === this.#digests.get(index) || this.#unacknowledged.get(digest) === index) return;
      throw new Error(`a read of ${key} returned the wrong data`);
    }
    const data = randomBytes(isLarge ? LARGE_BYTES : SMALL_BYTES);
    const digest = digestOf(data);
    this.#unacknowledged.set(digest, index);
    await this.#client.send({ method: "PUT", bucket, key, body: [data] });
    this.#unacknowledged.delete(digest);
    this.#digests.set(index, digest);
  }

  /**
   * Deletes an object, or the bucket if `key` is empty. Retries while the cluster is unavailable.
   */
  async #delete(key: string): Promise<void> {
    for (;;) {
      this.#client.signal.throwIfAborted();
      try {
        await ignoreStatus(this.#client.send({ method: "DELETE", bucket: this.#bucket, key }), 404);
        return;
      } catch (error) {
        if (!(error instanceof S3ClientError && error.isTransient)) throw error;
        await pause(this.#clock, CLEANUP_RETRY_MS, this.#client.signal);
      }
    }
  }
}
