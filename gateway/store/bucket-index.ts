/** The index of one bucket: finds the shard that has a key, and asks again where a key is moving. */
import type { Clock } from "../../cluster/base/clock.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { indexClass } from "../../cluster/client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  positionOfKey,
} from "../../cluster/client/class/bucket-index/index-keys.ts";
import type { ShardHeader } from "../../cluster/client/class/bucket-index/index-rows.ts";
import type { ClassMethod } from "../../cluster/client/class/class-method.ts";
import { S3Error } from "../s3/protocol/s3-error.ts";
import { callIndex, isRefused, type Operating } from "./operation.ts";
import { ShardRanges } from "./shard-ranges.ts";
import { mendSplit, splitShard } from "./splitter.ts";

/** A key moves within moments; a client that has waited for so long is told to come back. */
const PATIENCE_MS = 10_000;
const AGAIN_MS = 20;
/** A key moves in less, unless whoever moves it is gone. */
const MOVING_MS_MAX = 2_000;

export interface IndexPlace {
  readonly client: Operating;
  readonly clock: Clock;
  readonly pool: PoolId;
  /** The bucket's id. */
  readonly bucket: string;
  readonly newId: () => string;
}

interface ToKey {
  readonly bucket: string;
  readonly key: string;
}

export function firstShard(bucket: string): string {
  return `index.${bucket}.0`;
}

export class BucketIndex {
  readonly #place: IndexPlace;
  readonly #ranges: ShardRanges;
  /** Those that this gateway is splitting. */
  readonly #splitting = new Set<string>();

  constructor(place: IndexPlace) {
    this.#place = place;
    this.#ranges = new ShardRanges(firstShard(place.bucket));
  }

  atKey<Input extends ToKey, Output>(
    method: ClassMethod<Input, Output>,
    key: string,
    rest: Omit<Input, keyof ToKey>,
  ): Promise<Output> {
    const { bucket } = this.#place;
    // Nothing but these two was left out.
    const input = { bucket, key, ...rest } as unknown as Input;
    return this.at(method, positionOfKey(key), input);
  }

  /** Rejects with IndexRefused for whatever is not about where the key is. */
  async at<Input, Output>(
    method: ClassMethod<Input, Output>,
    position: IndexPosition,
    input: Input,
  ): Promise<Output> {
    const { client, clock, pool } = this.#place;
    const startMs = clock.nowMs();
    for (;;) {
      const { object } = this.#ranges.find(position);
      try {
        return await callIndex(client, { pool, object }, method, input);
      } catch (error) {
        if (!isRefused(error, "ELSEWHERE", "BUSY")) throw error;
        const waitedMs = clock.nowMs() - startMs;
        if (waitedMs > PATIENCE_MS) throw tooBusy(error);
        if (error.code === "ELSEWHERE") this.#ranges.learn(await this.#header(object));
        else await new Promise<void>((resolve) => clock.after(AGAIN_MS, resolve));
        if (error.code === "BUSY" && waitedMs > MOVING_MS_MAX) await mendSplit(this.#place, object);
      }
    }
  }

  /** Splits the shard that a write of the key has made too large, unless it is being split. Clients go on meanwhile. */
  async split(key: string): Promise<void> {
    const { object } = this.#ranges.find(positionOfKey(key));
    if (this.#splitting.has(object)) return;
    this.#splitting.add(object);
    try {
      await splitShard(this.#place, object, key);
    } finally {
      this.#splitting.delete(object);
    }
  }

  /** Every shard, in order, as it is now. */
  shards(): AsyncGenerator<FoundShard> {
    return shardsOf(this.#place);
  }

  #header(object: string): Promise<ShardHeader> {
    return headerOf(this.#place, object);
  }
}

interface FoundShard {
  readonly object: string;
  readonly header: ShardHeader;
}

/** Those that clients are sent to. */
export async function* shardsOf(
  place: Pick<IndexPlace, "client" | "pool" | "bucket">,
): AsyncGenerator<FoundShard> {
  let object: string | undefined = firstShard(place.bucket);
  while (object !== undefined) {
    const header: ShardHeader = await headerOf(place, object);
    yield { object, header };
    object = header.next;
  }
}

async function headerOf(
  { client, pool }: Pick<IndexPlace, "client" | "pool">,
  object: string,
): Promise<ShardHeader> {
  return (await callIndex(client, { pool, object }, indexClass.header, {})).header;
}

function tooBusy(cause: Error): S3Error {
  return new S3Error("SlowDown", undefined, { cause });
}
