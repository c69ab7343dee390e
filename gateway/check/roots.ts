/** Checks and restores the key store, the webhooks, the bucket catalog and the owners' lists. */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { call } from "../../client/class/class-method.ts";
import type { Problem } from "../../client/damage.ts";
import { isMissing, REQUIRE_OBJECT, RESTORING } from "../../client/required-object.ts";
import { decodeUtf8, toHex, utf8 } from "../../cluster/base/bytes.ts";
import { MAX_OMAP_ENTRIES, type ObjectStep, type OmapEntry } from "../../cluster/message/osd-op.ts";
import { encode } from "../../cluster/wire/codec.ts";
import {
  BucketCatalog,
  fromBucketEntry,
  isCorruptEntry,
  toBucketEntry,
  toOwnerEntry,
} from "../store/bucket-catalog.ts";
import { deletedObjectName } from "../store/bucket-history.ts";
import {
  bucketObjectName,
  OwnedBuckets,
  ownedBucket,
  ownerObjectName,
  parseBucketObjectName,
  parseOwnerObjectName,
  readBucket,
  type StoredBucket,
} from "../store/bucket-record.ts";
import { KeyStore } from "../store/key-store.ts";
import {
  failureToError,
  listObjectNames,
  listOmapEntries,
  omapEntriesOf,
  operateIfExists,
  operateOrThrow,
} from "../store/operation.ts";
import {
  CATALOG_OBJECT,
  hasRoots,
  KEY_STORE_OBJECT,
  ROOT_TITLES,
  type RootName,
  WEBHOOKS_OBJECT,
} from "../store/roots.ts";
import { NO_BACKLOGS } from "../webhooks/webhook-store.ts";
import { findDependency, ignoreUnreadable, type Scan, toProblem } from "./scan.ts";

/** Size of the omap entries that fit in one operation, with a margin for their encoding. */
const MAX_BATCH_BYTES = 2 << 20;

/** An object whose restore is incomplete counts as missing. */
export async function exists({ client, pool }: Scan, object: string): Promise<boolean> {
  const result = await client.operate({ pool, object }, REQUIRE_OBJECT);
  if (isMissing(result)) return false;
  if (result.type === "failed") throw failureToError(result.failure, { pool, object });
  return true;
}

/** A root cannot be lost before `initializeRoots` has created it. */
export async function isRootLost(scan: Scan, name: RootName): Promise<boolean> {
  return (await hasRoots({ ...scan, marker: scan.writer.marker })) && !(await exists(scan, name));
}

export async function readBackup({ context, pool }: Scan, object: RootName) {
  return (await context.readBackup({ pool, object }))?.entries;
}

export async function checkRoot(
  scan: Scan,
  name: RootName,
  report: (problem: Problem | undefined) => void,
): Promise<void> {
  report(findDependency(scan, name));
  if (await isRootLost(scan, name)) {
    const message = `${ROOT_TITLES[name]} is missing`;
    report({ state: "damaged", message, repair: await describeRestore(scan, name) });
    return;
  }
  for await (const entry of name === CATALOG_OBJECT ? listCatalog(scan) : []) {
    const message = "the catalog has entries that cannot be decoded";
    if (isCorruptEntry(entry)) return report({ state: "damaged", message, repair: "rebuild them" });
  }
  for await (const { object, entry } of findRevertedEntries(scan, name)) {
    const message = `${object} has reverted to a version without ${decodeUtf8(entry.key)}`;
    report({ state: "damaged", message, repair: "add it again" });
  }
  if (name === KEY_STORE_OBJECT) {
    const keys = new KeyStore(scan);
    for (const entry of (await readBackup(scan, name).catch(ignoreUnreadable)) ?? []) {
      if (await keys.includes(entry)) continue;
      const message = `master key ${decodeUtf8(entry.key)} has lost versions`;
      report({ state: "damaged", message, repair: "add them from the backup" });
    }
  } else if (name === CATALOG_OBJECT) {
    for await (const owner of listOwners(scan)) {
      report(findDependency(scan, ownerObjectName(owner)));
      report(await checkOwnerList(scan, owner).catch(toProblem));
    }
  }
}

/** Yields the entries that the webhooks, the catalog or an owner's list have lost by reverting. */
async function* findRevertedEntries(scan: Scan, name: RootName) {
  const { client, pool } = scan;
  for await (const { object, entry } of listExpectedEntries(scan, name)) {
    const step = { type: "getOmapValues", keys: [entry.key] } as const;
    const found = await operateIfExists(client, { pool, object }, [step]);
    if (found !== undefined && omapEntriesOf(found[0]).length === 0) yield { object, entry };
  }
}

async function* listExpectedEntries(scan: Scan, name: RootName) {
  const isLost = (object: string) => scan.context.isLost(scan.pool, object);
  if (name === WEBHOOKS_OBJECT && isLost(name)) {
    yield* ((await readBackup(scan, name)) ?? []).map((entry) => ({ object: name, entry }));
  }
  if (name !== CATALOG_OBJECT) return;
  if (isLost(name)) {
    const entries = (await recoverLostEntries(scan)).filter(({ key }) => isLost(decodeUtf8(key)));
    yield* entries.map((entry) => ({ object: name, entry }));
  }
  for await (const bucket of listBuckets(scan, isLost(name))) {
    const object = ownerObjectName(bucket.owner);
    if (isLost(object)) yield { object, entry: toOwnedEntry(bucket, "pending") };
  }
}

/** Yields the catalog's buckets. A reverted catalog lacks some, which only the pool has. */
async function* listBuckets(scan: Scan, searchesPool = false): AsyncGenerator<StoredBucket> {
  const recorded = new Set<string>();
  for await (const entry of listCatalog(scan)) {
    const bucket = fromBucketEntry(entry);
    if (bucket === undefined) continue;
    recorded.add(bucketObjectName(bucket));
    yield bucket;
  }
  for await (const object of searchesPool ? listObjectNames(scan.listing) : []) {
    const name = parseBucketObjectName(object);
    const bucket = name && !recorded.has(object) && (await readBucket(scan, name));
    if (bucket) yield bucket;
  }
}

/** A gateway verifies a pending entry against the bucket's record. */
function toOwnedEntry(bucket: StoredBucket, state: "pending" | "confirmed"): OmapEntry {
  return { key: utf8(bucket.name), value: encode(ownedBucket, { ...bucket, state }) };
}

async function restoreRevertedEntries(scan: Scan, name: RootName): Promise<void> {
  const { client, pool } = scan.writer;
  for await (const { object, entry } of findRevertedEntries(scan, name)) {
    await operateOrThrow(client, { pool, object }, [
      { type: "assertExists" },
      { type: "compareOmapValue", key: entry.key, value: undefined },
      call(indexClass.setRowEvenIfFull, entry),
    ]);
  }
}

async function describeRestore(scan: Scan, name: RootName): Promise<string> {
  if (name === CATALOG_OBJECT) return "rebuild it";
  const hasBackup = (await readBackup(scan, name)) !== undefined;
  return hasBackup
    ? "restore it from the backup"
    : "create an empty one, because there is no backup";
}

async function checkOwnerList(scan: Scan, owner: string): Promise<Problem | undefined> {
  if (await exists(scan, ownerObjectName(owner))) return undefined;
  const repair = "rebuild it, without the user's Swift account metadata";
  return { state: "damaged", message: `the bucket list of user ${owner} is missing`, repair };
}

export const ROOT_REPAIRS: Readonly<Record<RootName, (scan: Scan) => Promise<void>>> = {
  async keystore(scan) {
    const entries = (await readBackup(scan, KEY_STORE_OBJECT)) ?? [];
    if (await isRootLost(scan, KEY_STORE_OBJECT))
      await createWithEntries(scan, KEY_STORE_OBJECT, entries);
    const keys = new KeyStore({ ...scan, ...scan.writer });
    for (const entry of entries) if (!(await keys.includes(entry))) await keys.merge(entry);
  },
  async webhooks(scan) {
    if (!(await isRootLost(scan, WEBHOOKS_OBJECT)))
      return await restoreRevertedEntries(scan, WEBHOOKS_OBJECT);
    await createWithEntries(
      scan,
      WEBHOOKS_OBJECT,
      (await readBackup(scan, WEBHOOKS_OBJECT)) ?? [NO_BACKLOGS],
    );
  },
  async buckets(scan) {
    const catalog = new BucketCatalog({ ...scan.writer, isRestoring: true });
    const adoptSurvivors = async () => {
      for await (const object of listObjectNames(scan.listing))
        await catalog.adopt(object, () => newToken(scan));
    };
    // Removing a corrupt entry makes the catalog count as lost, so that it is rebuilt below.
    for await (const entry of listCatalog(scan)) {
      if (!isCorruptEntry(entry)) continue;
      await operateOrThrow(scan.writer.client, { pool: scan.pool, object: CATALOG_OBJECT }, [
        { type: "compareOmapValue", ...entry },
        { type: "setAttributes", attributes: new Map([[RESTORING.name, RESTORING.value]]) },
        { type: "removeOmapKeys", keys: [entry.key] },
      ]);
    }
    if (await isRootLost(scan, CATALOG_OBJECT)) {
      await createWithEntries(scan, CATALOG_OBJECT, await recoverLostEntries(scan), adoptSurvivors);
    } else await adoptSurvivors();
    await restoreRevertedEntries(scan, CATALOG_OBJECT);
    for await (const owner of listOwners(scan)) {
      if (!(await exists(scan, ownerObjectName(owner)))) await rebuildOwnerList(scan, owner);
    }
  },
};

export function newToken({ randomBytes }: Scan): string {
  return toHex(randomBytes(8));
}

/** Yields nothing if the catalog is missing. */
export function listCatalog({ client, pool }: Scan): AsyncGenerator<OmapEntry> {
  return listOmapEntries(client, { pool, object: CATALOG_OBJECT });
}

async function* listOwners(scan: Scan): AsyncGenerator<string> {
  for await (const { key } of listCatalog(scan)) {
    const owner = parseOwnerObjectName(decodeUtf8(key));
    if (owner !== undefined) yield owner;
  }
}

/** The owner cannot create or delete a bucket while the list is missing. */
async function rebuildOwnerList(scan: Scan, owner: string): Promise<void> {
  const entries: OmapEntry[] = [];
  for await (const bucket of listBuckets(scan)) {
    if (bucket.owner === owner) entries.push(toOwnedEntry(bucket, "confirmed"));
  }
  await createWithEntries(scan, ownerObjectName(owner), entries);
}

/**
 * Returns the catalog entries of the objects that were lost together with the catalog. The backup
 * may be outdated, so an owner's list decides which buckets exist, unless its PG is lost too.
 */
export async function recoverLostEntries(scan: Scan): Promise<OmapEntry[]> {
  const stored = (await readBackup(scan, CATALOG_OBJECT)) ?? [];
  const backup = stored.filter((entry) => !isCorruptEntry(entry));
  const copies = new Map(
    backup.flatMap((entry) => fromBucketEntry(entry) ?? []).map((copy) => [copy.id, copy]),
  );
  const owners = new Set([...copies.values()].map(({ owner }) => owner));
  for await (const object of listObjectNames(scan.listing)) {
    const name = parseBucketObjectName(object);
    const owner = name ? (await readBucket(scan, name))?.owner : parseOwnerObjectName(object);
    if (owner !== undefined) owners.add(owner);
  }
  const entries: OmapEntry[] = [];
  for (const owner of owners) {
    const hasList = await exists(scan, ownerObjectName(owner));
    if (!hasList) entries.push(toOwnerEntry(ownerObjectName(owner)));
    const isTrusted = hasList && !scan.context.isLost(scan.pool, ownerObjectName(owner));
    const saved = isTrusted ? [] : [...copies.values()].filter((copy) => copy.owner === owner);
    const buckets = new Map(saved.map((copy) => [copy.name, copy]));
    for await (const owned of listOwned(scan, owner, copies)) {
      if (!buckets.has(owned.name)) buckets.set(owned.name, owned);
    }
    for (const bucket of buckets.values()) {
      if (await exists(scan, bucketObjectName(bucket))) continue;
      if (!(await exists(scan, deletedObjectName(bucket)))) entries.push(toBucketEntry(bucket));
    }
  }
  return entries;
}

/** A bucket that the backup lacks is returned without settings. */
async function* listOwned(
  scan: Scan,
  owner: string,
  copies: ReadonlyMap<string, StoredBucket>,
): AsyncGenerator<StoredBucket> {
  for await (const { state, ...owned } of new OwnedBuckets(scan).list(owner)) {
    if (state !== "confirmed") continue;
    yield copies.get(owned.id) ?? {
      ...owned,
      owner,
      versioning: "off",
      generation: 0,
      settings: new Map(),
    };
  }
}

/**
 * Creates an object with as many of its entries as one operation allows, and then adds the others.
 * Never replaces an entry. The object counts as missing until `addMore` has finished, so an
 * interrupted restore is repeated.
 */
async function createWithEntries(
  { writer }: Scan,
  object: string,
  entries: readonly OmapEntry[],
  addMore?: () => Promise<void>,
) {
  const address = { pool: writer.pool, object };
  const write = async (...steps: ObjectStep[]): Promise<boolean> => {
    const result = await writer.client.operate(address, steps);
    if (result.type === "done") return true;
    if (["EXISTS", "MISMATCH"].includes(result.failure.code)) return false;
    throw failureToError(result.failure, address);
  };
  let size = 0;
  const first = entries.slice(0, MAX_OMAP_ENTRIES).filter(({ key, value }) => {
    size += key.byteLength + value.byteLength;
    return size <= MAX_BATCH_BYTES;
  });
  const isCreated = await write(
    { type: "create", isExclusive: true },
    { type: "setAttributes", attributes: new Map([[RESTORING.name, RESTORING.value]]) },
    { type: "setOmapValues", entries: first },
  );
  const guard: ObjectStep = { type: "compareAttribute", ...RESTORING };
  for (const entry of entries.slice(isCreated ? first.length : 0)) {
    await write(
      guard,
      { type: "compareOmapValue", key: entry.key, value: undefined },
      { type: "setOmapValues", entries: [entry] },
    );
  }
  await addMore?.();
  await write(guard, { type: "removeAttributes", names: [RESTORING.name] });
}
