/** The part of `kelp check` that covers S3 and Swift: the root objects, then each bucket. */
import type { CheckContext, Checker, Problem, Subject } from "../../client/damage.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { decodeUtf8 } from "../../cluster/base/bytes.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { BucketCatalog, fromBucketEntry } from "../store/bucket-catalog.ts";
import {
  type BucketName,
  bucketObjectName,
  bucketSubject,
  parseBucketObjectName,
  readBucket,
} from "../store/bucket-record.ts";
import { listObjectNames } from "../store/operation.ts";
import { createRootMarker, readRecordedPools } from "../store/pools.ts";
import { CATALOG_OBJECT, ROOT_OBJECTS, type RootName, rootSubject } from "../store/roots.ts";
import { checkBucket, repairBucket } from "./buckets.ts";
import { checkDeleted, type DeletedRef, findDeleted, repairDeleted } from "./deleted.ts";
import {
  checkRoot,
  exists,
  isRootLost,
  listCatalog,
  ROOT_REPAIRS,
  readBackup,
  recoverLostEntries,
} from "./roots.ts";
import {
  ignoreUnreadable,
  type S3CheckerOptions,
  type Scan,
  startScan,
  toProblem,
} from "./scan.ts";
import { findRevertibleBuckets, rebuildDirectory } from "./shards.ts";
import { StripeListing } from "./stripe-listing.ts";

/** Returns undefined if no gateway has started in this cluster yet. */
export async function openS3Checker({
  zookeeper,
  ...options
}: Pick<S3CheckerOptions, "client" | "clock" | "keyring" | "randomBytes" | "copies"> & {
  readonly zookeeper: ZooKeeperClient;
}): Promise<Checker | undefined> {
  const pools = await readRecordedPools(zookeeper);
  if (pools === undefined) return undefined;
  const marker = createRootMarker(zookeeper, pools.index);
  return new S3Checker({ ...options, pools, marker });
}

export class S3Checker implements Checker {
  readonly #options: S3CheckerOptions;
  /** Stands in for a missing catalog, during whose absence no bucket can be created or deleted. */
  #lostEntries: readonly OmapEntry[] | undefined;
  /** Shares one listing of the pool among the checks of all buckets. */
  #revertibleBuckets: ReadonlySet<string> | undefined;
  #stripes = new StripeListing();
  #deleted: readonly DeletedRef[] | undefined;
  /** The buckets whose copies have been tried, and are therefore not offered again. */
  readonly #tried = new Set<string>();

  constructor(options: S3CheckerOptions) {
    this.#options = options;
  }

  async *listSubjects(context: CheckContext): AsyncGenerator<Subject> {
    // A pass clears earlier reports of damage, so its listing must be newer than those.
    this.#stripes = new StripeListing();
    yield* ROOT_OBJECTS.map(rootSubject);
    const seen = new Set<string>();
    for await (const object of this.#listCandidates(startScan(this.#options, context))) {
      const name = parseBucketObjectName(object);
      if (name === undefined || seen.has(object)) continue;
      seen.add(object);
      yield bucketSubject(name);
    }
  }

  async check(subject: Subject, context: CheckContext): Promise<void> {
    const copies = this.#tried.has(subject.name) ? undefined : this.#options.copies;
    const scan: Scan = {
      ...startScan({ ...this.#options, copies }, context),
      isListed: (stripe, size) => this.#stripes.has(context, stripe, size),
    };
    const report = (problem: Problem | undefined) =>
      problem && context.report({ subject, location: { type: "all" }, ...problem });
    try {
      if (subject.kind !== "bucket") return await checkRoot(scan, rootNameOf(subject), report);
      const name = bucketNameOf(subject);
      await checkBucket(
        scan,
        name,
        () => this.#findLost(scan, name),
        (id) => this.#mayHaveReverted(scan, id),
      );
      for (const ref of await this.#findDeleted(scan, subject)) await checkDeleted(scan, ref);
    } catch (error) {
      report(toProblem(error));
    }
  }

  async repair(subject: Subject, context: CheckContext): Promise<void> {
    const scan = startScan(this.#options, context);
    this.#lostEntries = undefined;
    this.#revertibleBuckets = undefined;
    if (subject.kind !== "bucket" && (await isRootLost(scan, rootNameOf(subject))))
      await context.recordLoss(subject, "it was rebuilt, and may lack the latest changes");
    if (subject.kind !== "bucket") return await ROOT_REPAIRS[rootNameOf(subject)](scan);
    await repairBucket(scan, bucketNameOf(subject));
    this.#tried.add(subject.name);
    for (const ref of await this.#findDeleted(scan, subject)) await repairDeleted(scan, ref);
  }

  async rebuildHints(subject: Subject, context: CheckContext): Promise<void> {
    if (subject.kind !== "bucket") return;
    const scan = startScan(this.#options, context);
    const bucket = await readBucket(scan, bucketNameOf(subject));
    if (bucket !== undefined) await rebuildDirectory(scan, bucket.id);
  }

  async #findDeleted(scan: Scan, only?: Subject): Promise<DeletedRef[]> {
    this.#deleted ??= await findDeleted(scan);
    return this.#deleted.filter((ref) => !only || bucketSubject(ref).name === only.name);
  }

  async #mayHaveReverted(scan: Scan, bucketId: string): Promise<boolean> {
    this.#revertibleBuckets ??= await findRevertibleBuckets(scan);
    return this.#revertibleBuckets.has(bucketId);
  }

  /** Only the catalog names lost buckets, and only the pool has those that are not recorded yet. */
  async *#listCandidates(scan: Scan): AsyncGenerator<string> {
    try {
      const entries = (await exists(scan, CATALOG_OBJECT))
        ? listCatalog(scan)
        : await this.#recover(scan);
      for await (const { key } of entries) yield decodeUtf8(key);
    } catch (error) {
      ignoreUnreadable(error);
      const backup = await readBackup(scan, CATALOG_OBJECT).catch(ignoreUnreadable);
      for (const { key } of backup ?? []) yield decodeUtf8(key);
    }
    const hasCatalog = await scan.writer.marker.isSet();
    yield* listObjectNames(hasCatalog ? scan.partialListing : scan.listing);
    yield* (await this.#findDeleted(scan)).map(bucketObjectName);
  }

  async #findLost(scan: Scan, name: BucketName) {
    if (await exists(scan, CATALOG_OBJECT)) return await new BucketCatalog(scan).findLost(name);
    const entry = (await this.#recover(scan)).find(
      ({ key }) => decodeUtf8(key) === bucketObjectName(name),
    );
    return entry && fromBucketEntry(entry);
  }

  async #recover(scan: Scan): Promise<readonly OmapEntry[]> {
    if (!(await isRootLost(scan, CATALOG_OBJECT))) return [];
    this.#lostEntries ??= await recoverLostEntries(scan);
    return this.#lostEntries;
  }
}

function rootNameOf({ name }: Subject): RootName {
  return assertDefined(
    ROOT_OBJECTS.find((root) => root === name),
    `root object ${name}`,
  );
}

function bucketNameOf({ name }: Subject): BucketName {
  return assertDefined(parseBucketObjectName(`bucket.${name}`), `bucket ${name}`);
}
