/** Copies segments as they are stored, so without an encryption key (invariant G31). */
import { createHash } from "node:crypto";
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  originalStripesId,
  type Segment,
  STRIPE_BYTES,
  type Stripes,
  stripeCount,
} from "../../client/class/bucket-index/index-values.ts";
import { type ByteRange, splitRange } from "../../client/striping.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { Bucket } from "../store/buckets.ts";
import { type StripeFormat, stripesIdInPool, writeStripe } from "../store/stripes.ts";
import { toEncryptedRange } from "./data-key.ts";
import { type DataOptions, INTENT_RENEW_MS } from "./object-data.ts";

/** The data that a copy holds in memory. */
export const WINDOW_BYTES = 4 * STRIPE_BYTES;
/** 48 bits tell the copies of one segment apart. 10,000 whole IDs would not fit in a manifest. */
const COPY_TAG_LENGTH = 8;

export const CIPHERTEXT: StripeFormat = {
  toStoredRange: toEncryptedRange,
  decode: (_, stored) => stored,
};

type CopierOptions = Pick<DataOptions, "stripes" | "clock" | "newId">;

export interface SegmentCopy {
  readonly pool: PoolId | undefined;
  /** Returns the stored bytes for a range of the segment's plaintext. */
  read(range: ByteRange): Promise<Uint8Array>;
  beforeWindow?(): Promise<void>;
  /** Receives all stored bytes in order. */
  onData?(data: Uint8Array): void;
  onWriteError?(error: unknown): never;
}

/** Records an intent for each copy, and renews all of them. Use one copier for each commit. */
export class SegmentCopier {
  readonly #gateway: CopierOptions;
  readonly #intend: (stripes: Stripes, isRenewal: boolean) => Promise<unknown>;
  readonly #intents: Stripes[] = [];
  #renewedAtMs: number;

  constructor(gateway: CopierOptions, { index }: Bucket, key: string, method = indexClass.intend) {
    this.#gateway = gateway;
    this.#intend = (stripes, isRenewal) => index.callByKey(method, key, { stripes, isRenewal });
    this.#renewedAtMs = gateway.clock.nowMs();
  }

  /** Returns the ID of the copy, whose stripes have the full size whatever those of the source have. */
  async copy(segment: Segment, copy: SegmentCopy): Promise<string> {
    const { stripes, newId } = this.#gateway;
    const { size } = segment;
    const tag = createHash("sha256").update(newId()).digest("base64url").slice(0, COPY_TAG_LENGTH);
    const id = stripesIdInPool(
      `${originalStripesId(segment.stripes)}~${tag}`,
      copy.pool ?? stripes.pool,
    );
    // An empty part needs an intent too.
    for (let offset = 0; offset === 0 || offset < size; offset += WINDOW_BYTES) {
      await copy.beforeWindow?.();
      const window = { offset, length: Math.min(WINDOW_BYTES, size - offset) };
      const copies = await waitForAll(
        Array.from(splitRange(window, STRIPE_BYTES), async ({ index, length }) => ({
          index,
          data: await copy.read({ offset: index * STRIPE_BYTES, length }),
        })),
      );
      for (const { data } of copies) copy.onData?.(data);
      await this.#renewIntents();
      if (offset === 0) await this.#recordIntent({ id, count: stripeCount({ size }) });
      await waitForAll(
        copies.map(({ index, data }) => writeStripe(stripes, { id, index, offset: 0 }, [data])),
      ).catch(copy.onWriteError);
    }
    return id;
  }

  async #recordIntent(stripes: Stripes): Promise<void> {
    await this.#intend(stripes, false);
    this.#intents.push(stripes);
  }

  async #renewIntents(): Promise<void> {
    const nowMs = this.#gateway.clock.nowMs();
    if (nowMs - this.#renewedAtMs < INTENT_RENEW_MS) return;
    for (const stripes of this.#intents) await this.#intend(stripes, true);
    this.#renewedAtMs = nowMs;
  }
}
