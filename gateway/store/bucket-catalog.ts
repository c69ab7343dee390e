/**
 * The bucket catalog, which tells a lost bucket from one that does not exist (invariant G18).
 *
 * It has one omap entry for each bucket object and each owner's list, under that object's name. A
 * bucket's entry is a copy of its record and settings, from which a repair restores them. Requests
 * read the catalog only if an object is missing, or to list or change buckets.
 *
 * A bucket also has a share entry for each of its grantees, keyed by the grantee, so that listing a
 * user's shared buckets reads no others. Share entries change atomically with the bucket's entry.
 * They are only an index: access is decided by the bucket's own settings. The entries of
 * deleted buckets (deleted-buckets.ts) have the same type.
 *
 * An entry must never outlive its bucket, even if a slow gateway writes it. A new entry is therefore
 * pending at first, and becomes a copy by compare-and-swap after the bucket was seen to be open.
 * DeleteBucket marks the record as closing, removes the entry, and only then removes the record.
 */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { call } from "../../client/class/class-method.ts";
import type { ObjectAddress } from "../../client/cluster-client.ts";
import { decodeUtf8, equalBytes, prefixEnd, successorOf, utf8 } from "../../cluster/base/bytes.ts";
import type { ObjectStep, OmapEntry } from "../../cluster/message/osd-op.ts";
import {
  bytes,
  decode,
  encode,
  map,
  record,
  str,
  tryDecode,
  u53,
  union,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { readGrants } from "./bucket-grants.ts";
import {
  BUCKET_OBJECT_PREFIX,
  BUCKET_SETTINGS,
  type BucketName,
  type BucketSetting,
  bucketObjectName,
  bucketRecord,
  ownerObjectName,
  parseBucketObjectName,
  parseOwnerObjectName,
  readBucket,
  type StoredBucket,
} from "./bucket-record.ts";
import { type IndexPool, operateOrThrow } from "./operation.ts";
import {
  CATALOG_OBJECT,
  operateIfComplete,
  type RootedPool,
  RootObject,
  reportLoss,
  rootSubject,
} from "./roots.ts";

/** Larger settings are not copied, unless they protect data. Those have limits of their own. */
const MAX_COPIED_SETTING_SIZE = 4 << 10;
const ESSENTIAL_SETTINGS: readonly BucketSetting[] = ["acl", "grants", "policy", "replication"];
const NO_LIST = {
  type: "failed",
  failure: { code: "NOT_FOUND", step: 0, detail: "the user has no buckets" },
} as const;

const catalogEntry = versioned(
  1,
  union({
    owner: { id: 0, body: record({}) },
    /** `token` is unique, so that a writer notices if its entry was removed and written again. */
    pending: { id: 1, body: record({ token: str }) },
    bucket: {
      id: 2,
      body: record({
        record: bucketRecord,
        settings: map(str, bytes, { max: BUCKET_SETTINGS.length }),
      }),
    },
    share: { id: 3, body: record({ tenant: str, name: str, owner: str, createdMs: u53 }) },
  }),
);

export type ListedBucket = Pick<StoredBucket, "tenant" | "name" | "owner" | "createdMs">;

/** A grantee ID contains no "|", so no prefix extends another. */
function sharePrefix(granteeId: string): string {
  return `share.${granteeId}|`;
}

export function encodeListedBucket(bucket: ListedBucket): Uint8Array {
  return encode(catalogEntry, { type: "share", ...bucket });
}

function shareKeysOf(bucket: StoredBucket | undefined): string[] {
  if (bucket === undefined) return [];
  const ids = new Set(readGrants(bucket).map(({ granteeId }) => granteeId));
  return Array.from(ids, (id) => sharePrefix(id) + bucket.id);
}

export function toBucketEntry(bucket: StoredBucket): OmapEntry {
  const copied = [...bucket.settings].filter(
    ([name, value]) =>
      value.byteLength <= MAX_COPIED_SETTING_SIZE || ESSENTIAL_SETTINGS.includes(name),
  );
  const value = encode(catalogEntry, { type: "bucket", record: bucket, settings: new Map(copied) });
  return { key: utf8(bucketObjectName(bucket)), value };
}

/** Returns undefined if the entry is pending, or is not that of a bucket. */
export function fromBucketEntry({ key, value }: OmapEntry): StoredBucket | undefined {
  const name = parseBucketObjectName(decodeUtf8(key));
  const entry = decode(catalogEntry, value);
  if (name === undefined || entry.type !== "bucket") return undefined;
  return { ...name, ...entry.record, settings: entry.settings as StoredBucket["settings"] };
}

export function isCorruptEntry({ value }: OmapEntry): boolean {
  return tryDecode(catalogEntry, value) === undefined;
}

export function toOwnerEntry(object: string): OmapEntry {
  return { key: utf8(object), value: encode(catalogEntry, { type: "owner" }) };
}

export class BucketCatalog {
  /**
   * Access to the owners' lists. An operation throws DATA_DAMAGED if the list was lost. Otherwise,
   * one that starts with a `create` step creates and records the list if necessary.
   */
  readonly ownerLists: IndexPool;
  readonly #index: RootedPool;
  readonly #root: RootObject;

  constructor(index: RootedPool) {
    this.#index = index;
    this.#root = new RootObject(index, CATALOG_OBJECT);
    const client = { operate: this.#operateOnOwnerList.bind(this) };
    this.ownerLists = { client, pool: index.pool };
  }

  /** Returns the copy of a bucket whose object is lost, and undefined in any other case. */
  async findLost(name: BucketName): Promise<StoredBucket | undefined> {
    const before = await this.readCopy(name);
    if (before === undefined || (await readBucket(this.#index, name))) return undefined;
    // The bucket may have been deleted, and even revived, since the first read.
    const after = await this.readCopy(name);
    return after?.id === before.id && after.generation === before.generation ? after : undefined;
  }

  /** Returns the bucket's copy if that is newer, and otherwise the bucket. */
  async findNewest(bucket: StoredBucket): Promise<StoredBucket> {
    const copy = await this.readCopy(bucket);
    return copy?.id === bucket.id && copy.generation > bucket.generation ? copy : bucket;
  }

  /** Makes a bucket's entry match its object. Keeps the entry of a lost bucket. */
  async update(name: BucketName, newId: () => string): Promise<void> {
    const key = utf8(bucketObjectName(name));
    for (;;) {
      const [stored] = await this.#root.getOmapValues(key);
      const bucket = await readBucket(this.#index, name);
      const isOpen = bucket !== undefined && bucket.closing === undefined;
      if (stored === undefined) {
        if (!isOpen) return;
        await this.#swap(key, undefined, encode(catalogEntry, { type: "pending", token: newId() }));
        continue;
      }
      if (bucket === undefined && fromBucketEntry(stored) !== undefined) return;
      const value = isOpen ? toBucketEntry(bucket).value : undefined;
      const shares = await this.#planShares(fromBucketEntry(stored), isOpen ? bucket : undefined);
      if (await this.#swap(key, stored.value, value, shares)) return;
    }
  }

  /** Yields the copies of all buckets whose object name sorts after `after`. */
  async *listAll(after = ""): AsyncGenerator<StoredBucket> {
    const range = { from: successorOf(utf8(after)), until: prefixEnd(utf8(BUCKET_OBJECT_PREFIX)) };
    for await (const entry of this.#root.listOmapEntries(range)) {
      const bucket = fromBucketEntry(entry);
      if (bucket !== undefined) yield bucket;
    }
  }

  /** Yields the IDs of the users and projects that have had a bucket or Swift account metadata. */
  async *listOwners(): AsyncGenerator<string> {
    const from = utf8(ownerObjectName(""));
    for await (const { key } of this.#root.listOmapEntries({ from, until: prefixEnd(from) }))
      yield decodeUtf8(key.subarray(from.length));
  }

  async *listSharedWith(granteeId: string): AsyncGenerator<ListedBucket> {
    const from = utf8(sharePrefix(granteeId));
    for await (const { value } of this.#root.listOmapEntries({ from, until: prefixEnd(from) })) {
      const entry = decode(catalogEntry, value);
      if (entry.type === "share") yield entry;
    }
  }

  /** Adds any share entry that is missing, because a repair restores only the bucket's entry. */
  async #planShares(before: StoredBucket | undefined, after: StoredBucket | undefined) {
    const wanted = shareKeysOf(after);
    const keys = shareKeysOf(before)
      .filter((key) => !wanted.includes(key))
      .map(utf8);
    const steps: ObjectStep[] = keys.length === 0 ? [] : [{ type: "removeOmapKeys", keys }];
    if (after === undefined || wanted.length === 0) return steps;
    const found = await this.#root.getOmapValues(...wanted.map(utf8));
    const value = encodeListedBucket(after);
    const current = found.filter((entry) => equalBytes(entry.value, value));
    const existing = new Set(current.map(({ key }) => decodeUtf8(key)));
    for (const key of wanted) {
      if (!existing.has(key))
        steps.push(call(indexClass.setRowEvenIfFull, { key: utf8(key), value }));
    }
    return steps;
  }

  /** Records an existing object of the index pool, if it is a bucket or an owner's list. */
  async adopt(object: string, newId: () => string): Promise<void> {
    const name = parseBucketObjectName(object);
    if (name !== undefined) await this.update(name, newId);
    else if (parseOwnerObjectName(object) !== undefined) await this.#recordOwnerList(object);
  }

  /** A list is never removed, so its entry needs no pending state. */
  async #recordOwnerList(object: string): Promise<void> {
    const { key, value } = toOwnerEntry(object);
    await this.#swap(key, undefined, value);
  }

  async #operateOnOwnerList(address: ObjectAddress, steps: readonly ObjectStep[]) {
    const { client } = this.#index;
    const creates = steps[0]?.type === "create";
    const first = await operateIfComplete(this.#index, address.object, steps);
    if (first !== undefined) return first;
    const [entry] = await this.#root.getOmapValues(utf8(address.object));
    if (entry === undefined) {
      if (!creates) return NO_LIST;
      await operateOrThrow(client, address, [{ type: "create", isExclusive: false }]);
      await this.#recordOwnerList(address.object);
    }
    const second = await operateIfComplete(this.#index, address.object, steps);
    if (second !== undefined) return second;
    const problem = `the bucket list of user ${parseOwnerObjectName(address.object)} is missing`;
    throw reportLoss(this.#index, rootSubject(CATALOG_OBJECT), problem);
  }

  async readCopy(name: BucketName): Promise<StoredBucket | undefined> {
    const [entry] = await this.#root.getOmapValues(utf8(bucketObjectName(name)));
    return entry && fromBucketEntry(entry);
  }

  /** Works on a full cluster, where a bucket's owner must still be able to remove a setting. */
  async #swap(
    key: Uint8Array,
    before: Uint8Array | undefined,
    after: Uint8Array | undefined,
    steps: readonly ObjectStep[] = [],
  ) {
    const isSame = before !== undefined && after !== undefined && equalBytes(before, after);
    if (isSame && steps.length === 0) return true;
    return await this.#root.write(
      { type: "compareOmapValue", key, value: before },
      after === undefined
        ? { type: "removeOmapKeys", keys: [key] }
        : call(indexClass.setRowEvenIfFull, { key, value: after }),
      ...steps,
    );
  }
}
