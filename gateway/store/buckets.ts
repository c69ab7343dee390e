/**
 * Buckets: made, found, changed and deleted. Each step can be the last one of a gateway that dies, so what a user has is written down
 * as unsure before it is made or deleted, and as it is behind that.
 */

import { present } from "../../cluster/base/assert.ts";
import { EMPTY_BYTES, equalBytes, textOf, utf8, utf8Size } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import {
  indexClass,
  type KeyMutation,
} from "../../cluster/client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../cluster/client/class/bucket-index/index-keys.ts";
import {
  type IndexVersioning,
  NO_COUNTS,
} from "../../cluster/client/class/bucket-index/index-rows.ts";
import type { ClassMethod } from "../../cluster/client/class/class-method.ts";
import type { ObjectAddress } from "../../cluster/client/cluster-client.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { OBJECT_NAME_SIZE_MAX, OMAP_VALUE_SIZE_MAX } from "../../cluster/message/osd-op.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import { S3Error } from "../s3/protocol/s3-error.ts";
import { BucketIndex, firstShard } from "./bucket-index.ts";
import {
  BUCKET_SETTINGS,
  type BucketName,
  type BucketRecord,
  type BucketSetting,
  bucketObject,
  bucketRecord,
  type OwnedBucket,
  RECORD_ATTRIBUTE,
} from "./bucket-record.ts";
import { ConflictError } from "./conflict.ts";
import { markGone } from "./gone-bucket.ts";
import {
  attributesIn,
  callIndex,
  failed,
  type IndexPool,
  type IndexRefused,
  isRefused,
  rowsIn,
} from "./operation.ts";
import { OwnedBuckets } from "./owned-buckets.ts";

/** For how long other gateways may go by settings that were changed here. */
const KNOWN_MS = 1_000;
const KNOWN_MAX = 10_000;
/** A deletion takes less, unless a shard is very busy; then it is told to try again. */
const CLOSING_MS_MAX = 30_000;
/** In place of the time when somebody began to delete it: it is being opened again, and whoever asks for it helps. */
const GIVEN_UP = 0;
/** No object mutation depends on these settings, so shards need not learn of a change. */
const UNFENCED_SETTINGS: readonly BucketSetting[] = ["cors", "tags"];

export interface BucketsOptions extends IndexPool {
  readonly clock: Clock;
  /** Never the same twice, on any gateway. */
  readonly newId: () => string;
}

export interface Bucket extends BucketName, BucketRecord {
  readonly settings: ReadonlyMap<BucketSetting, Uint8Array>;
  readonly index: BucketIndex;
}

export interface NewBucket extends BucketName {
  readonly owner: string;
  /** How many its owner may have. */
  readonly bucketsMax: number;
  readonly settings: ReadonlyMap<BucketSetting, Uint8Array>;
}

export interface Usage {
  readonly objects: number;
  readonly bytes: number;
}

export class Buckets {
  readonly #options: BucketsOptions;
  readonly #owned: OwnedBuckets;
  /** By the name of the bucket's object. */
  readonly #known = new Map<
    string,
    { readonly bucket: Promise<Bucket>; readonly untilMs: number }
  >();
  /** They know by themselves when they are wrong, so they outlive what is known of the bucket. */
  readonly #indexes = new Map<string, BucketIndex>();

  constructor(options: BucketsOptions) {
    this.#options = options;
    this.#owned = new OwnedBuckets(options);
  }

  /** Throws NoSuchBucket. What it gives may be a second old. */
  async get(name: BucketName): Promise<Bucket> {
    const { clock } = this.#options;
    const object = bucketObject(name);
    const known = this.#known.get(object);
    if (known !== undefined && clock.nowMs() < known.untilMs) return await known.bucket;
    if (this.#known.size >= KNOWN_MAX) this.#known.clear();
    const bucket = this.#load(name);
    this.#known.set(object, { bucket, untilMs: clock.nowMs() + KNOWN_MS });
    bucket.catch(() => this.#forget(name));
    return await bucket;
  }

  /** Like `get`, but also throws NoSuchBucket if the bucket was deleted and created again. */
  async refresh(bucket: Bucket): Promise<Bucket> {
    const current = await this.get(bucket);
    if (current.id !== bucket.id) throw noSuchBucket(bucket);
    return current;
  }

  /** Mutates a key. Throws ConflictError if the settings in `bucket` are out of date. */
  async mutate<Input extends KeyMutation, Output>(
    bucket: Bucket,
    method: ClassMethod<Input, Output>,
    key: string,
    rest: Omit<Input, keyof KeyMutation>,
  ): Promise<Output> {
    const { id, generation, versioning, index } = bucket;
    const gatewayMs = Math.floor(this.#options.clock.wallMs());
    const input = { bucket: id, key, generation, versioning, gatewayMs, ...rest };
    try {
      return await index.at(method, positionOfKey(key), input as unknown as Input);
    } catch (error) {
      if (!isRefused(error, "CONFLICT")) throw error;
      this.#forget(bucket);
      throw new ConflictError("The bucket or object was modified concurrently. Try again.", {
        cause: error,
      });
    }
  }

  async create({ tenant, name, owner, settings, bucketsMax }: NewBucket): Promise<void> {
    const { client, clock, pool, newId } = this.#options;
    const id = newId();
    const createdMs = Math.floor(clock.wallMs());
    const about = { id, owner, createdMs, versioning: "off", generation: 0 } as const;
    await this.#owned.doubt(owner, name, about);
    // Counted after the row is written, so that concurrent requests see each other.
    let count = 1;
    for await (const other of this.#owned.rows(owner)) count += other.name === name ? 0 : 1;
    if (count > bucketsMax) {
      await this.#settleOwned(owner, { tenant, name, id });
      throw new S3Error("TooManyBuckets");
    }
    const header = { ...NEW_SHARD, bucket: id };
    await callIndex(client, { pool, object: firstShard(id) }, indexClass.create, { header });
    const rows = [...settings].map(([setting, value]) => ({ key: utf8(setting), value }));
    const attributes = new Map([[RECORD_ATTRIBUTE, encode(bucketRecord, about)]]);
    const at = { pool, object: bucketObject({ tenant, name }) };
    const result = await client.operate(at, [
      { type: "create", isExclusive: true },
      { type: "setAttributes", attributes },
      { type: "setRows", rows },
    ]);
    this.#forget({ tenant, name });
    if (result.type === "failed") {
      await client.operate({ pool, object: firstShard(id) }, [{ type: "remove" }]);
      if (result.failure.code !== "EXISTS") throw failed(result.failure, at);
      const isOwn = await this.#settleOwned(owner, { tenant, name, id });
      throw new S3Error(isOwn ? "BucketAlreadyOwnedByYou" : "BucketAlreadyExists");
    }
    await this.#settleOwned(owner, { tenant, name, id });
  }

  /**
   * Replaces a setting, or removes it if `value` is undefined. Once this returns, no mutation that
   * depends on the previous value can commit (invariant G1).
   */
  async set(bucket: Bucket, setting: BucketSetting, value: Uint8Array | undefined): Promise<void> {
    if (value !== undefined && value.byteLength > OMAP_VALUE_SIZE_MAX) {
      const message = `The ${setting} configuration takes ${value.byteLength} bytes to store; the limit is ${OMAP_VALUE_SIZE_MAX}.`;
      throw new S3Error("MaxMessageLengthExceeded", message);
    }
    const key = utf8(setting);
    const step: ObjectStep =
      value === undefined
        ? { type: "removeRows", keys: [key] }
        : { type: "setRows", rows: [{ key, value }] };
    const isSame = equalBytes(bucket.settings.get(setting) ?? EMPTY_BYTES, value ?? EMPTY_BYTES);
    const next = nextGeneration(bucket, isSame);
    await this.#change(bucket, next, [step]);
    // Even an unchanged value goes to the shards: an earlier attempt may have failed halfway.
    if (!UNFENCED_SETTINGS.includes(setting)) await this.#atShards(next, indexClass.configure);
  }

  /** Every shard goes by it when this returns (G1). */
  async setVersioning(bucket: Bucket, versioning: IndexVersioning): Promise<void> {
    const next = { ...nextGeneration(bucket, versioning === bucket.versioning), versioning };
    await this.#change(bucket, next);
    await this.#atShards(next, indexClass.configure);
    this.#forget(bucket);
  }

  /** Throws BucketNotEmpty. What uploads left in parts the collector removes. */
  async remove(bucket: Bucket): Promise<void> {
    const { clock } = this.#options;
    const { owner, index } = bucket;
    if (bucket.closing !== undefined) throw new S3Error("OperationAborted");
    // Nothing has to be closed to know that, and opened again.
    for await (const { header } of index.shards()) {
      if (header.counts.keys > 0) throw new S3Error("BucketNotEmpty");
    }
    await this.#owned.markDeleting(bucket);
    const generation = bucket.generation + 1;
    const closing = { ...bucket, generation, closing: { sinceMs: Math.floor(clock.wallMs()) } };
    await this.#change(bucket, closing);
    try {
      await this.#atShards(closing, indexClass.close);
    } catch (error) {
      if (!isRefused(error, "NOT_EMPTY", "BUSY")) throw error;
      await this.#reopen(closing);
      throw undeletable(error);
    }
    await markGone(this.#options, closing);
    // Who took so long that others open it again finds another record.
    await this.#ifSame(closing, [{ type: "remove" }]);
    await this.#settleOwned(owner, bucket);
  }

  /** Of all versions; the bytes also of parts of unfinished uploads. */
  async usage({ index }: Pick<Bucket, "index">): Promise<Usage> {
    let [objects, bytes] = [0, 0];
    for await (const { header } of index.shards()) {
      objects += header.counts.objects;
      bytes += header.counts.bytes;
    }
    return { objects, bytes };
  }

  /** Of a user, in the order of their names. */
  async *ownedBy(owner: string): AsyncGenerator<BucketName & OwnedBucket> {
    for await (const owned of this.#owned.rows(owner)) {
      if (owned.state === "there") yield owned;
      else {
        const bucket = await this.#find(owned);
        if (bucket?.owner === owner) yield { ...owned, id: bucket.id, createdMs: bucket.createdMs };
      }
    }
  }

  async #load(name: BucketName): Promise<Bucket> {
    const bucket = await this.#find(name);
    if (bucket === undefined) throw noSuchBucket(name);
    const { closing } = bucket;
    const isLeft =
      closing !== undefined && closing.sinceMs + CLOSING_MS_MAX < this.#options.clock.wallMs();
    return isLeft ? await this.#reopen(bucket) : bucket;
  }

  /**
   * It is as it was, for its owner to decide again. Whoever was deleting it can be slow instead of gone, and removes it only if the record
   * is as they left it: so that changes before any shard opens.
   */
  async #reopen(bucket: Bucket): Promise<Bucket> {
    const isGivenUp = bucket.closing?.sinceMs === GIVEN_UP;
    const generation = bucket.generation + (isGivenUp ? 0 : 1);
    const opening = { ...bucket, generation, closing: { sinceMs: GIVEN_UP } };
    const open = { ...opening, closing: undefined };
    try {
      if (!isGivenUp) await this.#change(bucket, opening);
      await this.#atShards(open, indexClass.configure);
      await this.#change(opening, open);
    } catch (error) {
      // Another gateway has opened it, or begun to delete it anew.
      if (error instanceof S3Error && error.code === "OperationAborted") {
        return await this.#load(bucket);
      }
      throw error;
    }
    await this.#settleOwned(bucket.owner, bucket);
    return open;
  }

  async #find({ tenant, name }: BucketName): Promise<Bucket | undefined> {
    const { client, pool } = this.#options;
    const at = { pool, object: bucketObject({ tenant, name }) };
    if (utf8Size(at.object) > OBJECT_NAME_SIZE_MAX) return undefined;
    const keys = BUCKET_SETTINGS.map(utf8);
    const result = await client.operate(at, [{ type: "getAttributes" }, { type: "getRows", keys }]);
    if (result.type === "failed") {
      if (result.failure.code === "NOT_FOUND") return undefined;
      throw failed(result.failure, at);
    }
    const [attributes, rows] = result.results;
    const stored = attributesIn(attributes).get(RECORD_ATTRIBUTE);
    const about = decode(bucketRecord, present(stored, `the record of the bucket ${name}`));
    const settings = new Map(
      rowsIn(rows).map(({ key, value }) => [textOf(key) as BucketSetting, value]),
    );
    return { tenant, name, ...about, settings, index: this.#indexOf(about.id) };
  }

  #indexOf(id: string): BucketIndex {
    const known = this.#indexes.get(id);
    if (known !== undefined) return known;
    if (this.#indexes.size >= KNOWN_MAX) this.#indexes.clear();
    const index = new BucketIndex({ ...this.#options, bucket: id });
    this.#indexes.set(id, index);
    return index;
  }

  #forget(name: BucketName): void {
    this.#known.delete(bucketObject(name));
  }

  async #change(before: Bucket, after: Bucket, steps: readonly ObjectStep[] = []): Promise<void> {
    const attributes = new Map([[RECORD_ATTRIBUTE, encode(bucketRecord, after)]]);
    await this.#ifSame(before, [{ type: "setAttributes", attributes }, ...steps]);
  }

  /** Only if nobody has changed it meanwhile. */
  async #ifSame(bucket: Bucket, steps: readonly ObjectStep[]): Promise<void> {
    const { client, pool } = this.#options;
    const at = { pool, object: bucketObject(bucket) };
    const value = encode(bucketRecord, bucket);
    const isSame = { type: "compareAttribute", name: RECORD_ATTRIBUTE, value } as const;
    const result = await client.operate(at, [isSame, ...steps]);
    this.#forget(bucket);
    if (result.type === "done") return;
    if (result.failure.code === "MISMATCH") {
      throw new ConflictError("The bucket was modified concurrently. Try again.");
    }
    throw failed(result.failure, at);
  }

  /** Also at those that a split makes meanwhile: which one is next, a shard is asked when it has been told. */
  async #atShards(
    bucket: Bucket,
    method: typeof indexClass.configure | typeof indexClass.close,
  ): Promise<void> {
    const { client, pool } = this.#options;
    for (let object: string | undefined = firstShard(bucket.id); object !== undefined; ) {
      const at: ObjectAddress = { pool, object };
      await callIndex(client, at, method, { ...bucket, bucket: bucket.id });
      object = (await callIndex(client, at, indexClass.header, {})).header.next;
    }
  }

  #settleOwned(owner: string, bucket: BucketName & Pick<Bucket, "id">): Promise<boolean> {
    return this.#owned.settle(owner, bucket, () => this.#find(bucket));
  }
}

const NEW_SHARD = {
  generation: 0,
  versioning: "off",
  state: "open",
  token: "",
  from: EMPTY_BYTES,
  sequence: 0,
  counts: NO_COUNTS,
} as const;

/** Rewriting the same value keeps the generation, so identical requests do not conflict. */
function nextGeneration(bucket: Bucket, isSame: boolean): Bucket {
  // Sending a new generation to the shards would reopen those that DeleteBucket has closed.
  if (bucket.closing !== undefined) throw new S3Error("OperationAborted");
  return isSame ? bucket : { ...bucket, generation: bucket.generation + 1 };
}

function noSuchBucket({ name: BucketName }: BucketName): S3Error {
  return new S3Error("NoSuchBucket", undefined, { details: { BucketName } });
}

function undeletable(cause: IndexRefused): S3Error {
  const code = cause.code === "BUSY" ? "OperationAborted" : "BucketNotEmpty";
  return new S3Error(code, undefined, { cause });
}
