/**
 * Checks that the versions in an index shard have their stripes and master keys. It reads no stripe
 * data; a deep scrub does that.
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  afterEntry,
  objectKeyOf,
  omapKey,
  positionOfEntry,
  rangeOfKind,
  suffixOfEntry,
} from "../../client/class/bucket-index/index-keys.ts";
import {
  detailsCodec,
  isExpired,
  MAX_PAGE_ITEMS,
  objectData,
} from "../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import type { ObjectAddress } from "../../client/cluster-client.ts";
import type { Location, Problem } from "../../client/damage.ts";
import { compareBytes, equalBytes, readU53BE } from "../../cluster/base/bytes.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import { encryptedSize } from "../service/data-key.ts";
import { type Envelope, objectMetadata } from "../service/object-metadata.ts";
import { isServiceError } from "../service-error.ts";
import { bucketSubject, type StoredBucket } from "../store/bucket-record.ts";
import { KeyStore } from "../store/key-store.ts";
import { callIndex, isIndexError, omapEntriesOf, operateIfExists } from "../store/operation.ts";
import { KEY_STORE_OBJECT } from "../store/roots.ts";
import type { Shard, ShardLocator } from "../store/shard-locator.ts";
import { mapToStripes } from "../store/stripes.ts";
import { findDependency, type Scan, toProblem } from "./scan.ts";

const MAX_CONCURRENT_VERSIONS = 16;

export class VersionCheck {
  readonly #scan: Scan;
  readonly #bucket: StoredBucket;
  readonly #keys: KeyStore;
  readonly #locator: ShardLocator;

  constructor(scan: Scan, bucket: StoredBucket, locator: ShardLocator) {
    this.#locator = locator;
    this.#scan = scan;
    this.#bucket = bucket;
    this.#keys = new KeyStore(scan);
  }

  /** Covers the key range in the shard's header, even if a split or a merge moves it meanwhile. */
  async checkShard(shard: Shard): Promise<void> {
    const { client, pool } = this.#scan;
    const range = rangeOfKind("d", { from: shard.header.from, until: shard.header.to });
    let [object, from] = [shard.object, range.from];
    while (range.until === undefined || compareBytes(from, range.until) < 0) {
      const step = { type: "getRange", from, until: range.until, limit: MAX_PAGE_ITEMS } as const;
      const page = omapEntriesOf((await operateIfExists(client, { pool, object }, [step]))?.[0]);
      // A shard gains only empty ranges, so the page lacks no older entry of its present range.
      const owner = await this.#locator.locate(positionOfEntry(from));
      if (owner.object !== object) {
        object = owner.object;
        continue;
      }
      const { to, next } = owner.header;
      const entries = page.filter(
        ({ key }) => to === undefined || compareBytes(positionOfEntry(key), to) < 0,
      );
      await this.#checkPage(object, entries);
      const last = entries.at(-1);
      if (last !== undefined) from = afterEntry(last.key);
      else if (to === undefined || next === undefined) return;
      else [object, from] = [next, omapKey("d", to)];
    }
  }

  async #checkPage(shard: string, entries: readonly OmapEntry[]): Promise<void> {
    const { context } = this.#scan;
    const subject = bucketSubject(this.#bucket);
    for (let start = 0; start < entries.length; start += MAX_CONCURRENT_VERSIONS) {
      const batch = entries.slice(start, start + MAX_CONCURRENT_VERSIONS);
      const findings = await Promise.all(batch.map((entry) => this.#checkEntry(shard, entry)));
      for (const finding of findings.flat()) context.report({ subject, ...finding });
      context.onProgress(batch.length);
    }
  }

  async #checkEntry(shard: string, entry: OmapEntry) {
    const { copies, repairsData, context } = this.#scan;
    const stripes = new Set<string>();
    const problems = await this.#findProblems(entry.value, stripes);
    const location = problems.length > 0 ? await this.#locate(shard, entry) : undefined;
    if (location === undefined) return [];
    const findings = problems.map((problem) => ({ location, ...problem }));
    const names = copies?.listNames(this.#bucket).join(" or ");
    if (!copies || !names || location.type !== "key" || stripes.size === 0) return findings;
    const [key, sequence] = [location.key, readU53BE(suffixOfEntry(entry.key), 0)];
    if (repairsData) await copies.repair(this.#bucket, { key, sequence, stripes }, context.signal);
    const repair = `fetch it from ${names}, if it is intact there`;
    return findings.map((each) => (each.state === "damaged" ? { repair, ...each } : each));
  }

  /** Returns the first problem of each state, and adds to `damagedStripes`. */
  async #findProblems(entry: Uint8Array, damagedStripes: Set<string>): Promise<Problem[]> {
    const { details, data } = decode(detailsCodec, entry);
    const { envelope } = decode(objectMetadata, details.metadata);
    const problems: Problem[] = [];
    const add = (problem: Problem | undefined): void => {
      if (problem && problems.every(({ state }) => state !== problem.state)) problems.push(problem);
    };
    if (envelope !== undefined && envelope.mode !== "SSE-C") {
      add(findDependency(this.#scan, KEY_STORE_OBJECT));
      add(await this.#checkMasterKey(envelope));
    }
    const segments = data.type === "striped" ? data.segments : [];
    for (const stripe of mapToStripes(segments, { offset: 0, length: Infinity })) {
      const { pool = this.#scan.dataPool, object, length } = stripe;
      const size = envelope === undefined ? length : encryptedSize(length);
      add(findDependency(this.#scan, object, pool));
      const problem = await this.#checkStripe({ pool, object }, size).catch(toProblem);
      if (problem?.state === "damaged") damagedStripes.add(object);
      add(problem);
    }
    return problems;
  }

  async #checkStripe(address: ObjectAddress, size: number): Promise<Problem | undefined> {
    if (await this.#scan.isListed?.(address, size)) return await this.#checkFragments(address);
    const [stat] = (await operateIfExists(this.#scan.client, address, [{ type: "stat" }])) ?? [];
    if (stat?.type === "stat" && stat.size >= size) return await this.#checkFragments(address);
    return {
      state: "damaged",
      message: `stripe ${address.object} is ${stat ? "truncated" : "missing"}`,
    };
  }

  async #checkFragments(address: ObjectAddress): Promise<Problem | undefined> {
    const { client, context } = this.#scan;
    const count = await context.client.countFragments(address);
    if (count === undefined || count.found >= count.k + count.m) return undefined;
    const { found, k, m } = count;
    // Former members may hold further fragments, so only the primary can tell that too few remain.
    if (found < k) await operateIfExists(client, address, [{ type: "read", offset: 0, length: 1 }]);
    const message = `stripe ${address.object} has ${found} of its ${k + m} fragments in place`;
    return { state: "degraded", message };
  }

  async #checkMasterKey({ keyName, keyVersion }: Envelope): Promise<Problem | undefined> {
    try {
      await this.#keys.getVersion(keyName, keyVersion);
      return undefined;
    } catch (error) {
      if (isServiceError(error, "MASTER_KEY_DISABLED")) return undefined;
      const { state } = isServiceError(error, "DECRYPTION_FAILED")
        ? { state: "damaged" as const }
        : toProblem(error);
      return { state, message: `cannot read version ${keyVersion} of master key ${keyName}` };
    }
  }

  /**
   * Returns undefined if the version is no longer retained, or has moved to another pool. Stripes are
   * collected only after that, so those that a version still references were really lost.
   */
  async #locate(shard: string, checked: OmapEntry): Promise<Location | undefined> {
    const entry = checked.key;
    const { client, pool, clock } = this.#scan;
    const { id: bucket, versioning } = this.#bucket;
    const key = objectKeyOf(entry);
    const selector = { type: "sequence", sequence: readU53BE(suffixOfEntry(entry), 0) } as const;
    try {
      const { version, stored } = await callIndex(client, { pool, object: shard }, indexClass.get, {
        bucket,
        key,
        selector,
      });
      const manifest = encode(objectData, decode(detailsCodec, checked.value).data);
      if (stored && !equalBytes(encode(objectData, stored.data), manifest)) return undefined;
      if (versioning === "off" && isExpired(version, clock.wallMs())) return undefined;
      return {
        type: "key",
        key,
        ...(versioning !== "off" && { versionId: formatVersionId(version) }),
      };
    } catch (error) {
      if (isIndexError(error, "BUSY", "NO_VERSION", "CLOSING")) {
        // The target of a split rejects lookups until it is opened, but its entries are complete.
        const found = await operateIfExists(client, { pool, object: shard }, [
          { type: "getOmapValues", keys: [entry] },
        ]);
        const [kept] = omapEntriesOf(found?.[0]);
        if (error.code === "BUSY") return kept && { type: "key", key };
        return kept && equalBytes(kept.value, checked.value) ? { type: "history", key } : undefined;
      }
      if (!isIndexError(error, "ELSEWHERE", "GONE")) throw error;
      const { object, header } = await this.#locator.locate(positionOfEntry(entry));
      return header.state === "sealed" ? undefined : await this.#locate(object, checked);
    }
  }
}
