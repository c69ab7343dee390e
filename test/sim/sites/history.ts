/**
 * The model of the `sites` scenario. It observes each commit of both bucket indexes, so it also
 * knows the writes whose responses were lost.
 */
import { indexClass, type KeyMutation } from "../../../client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../../client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  MAX_PAGE_ITEMS,
} from "../../../client/class/bucket-index/index-values.ts";
import { formatVersionId, termOfSequence } from "../../../client/class/bucket-index/version-id.ts";
import type { ClassMethod } from "../../../client/class/class-method.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { type Codec, decode } from "../../../cluster/wire/codec.ts";
import { storedTags } from "../../../gateway/s3/protocol/tagging.ts";

export type SiteName = "a" | "b";
export const otherThan = (site: SiteName): SiteName => (site === "a" ? "b" : "a");

export type CallShard = <In, Out>(method: ClassMethod<In, Out>, input: In) => Promise<Out>;

type Mutation = KeyMutation & {
  readonly isCopy?: boolean;
  readonly copy?: unknown;
  readonly sequence?: number;
};
const { put, completeUpload, remove, expireVersion, amend, setLock, updateCopy } = indexClass;
const MUTATIONS = new Map(
  [
    put,
    completeUpload,
    remove,
    expireVersion,
    amend,
    setLock,
    updateCopy,
    indexClass.raiseVersion,
  ].map(({ method, input }) => [method, input as Codec<Mutation>]),
);

const MAX_COMMITS = 1e9;

export interface WrittenVersion {
  /** Only the target needs this marker. */
  isQueuedMarker?: true;
  /** A restored image has undone a change, whose response may still be in flight. */
  isReverted?: true;
  /**
   * The other site may keep serving the version: a replica removed it, or a source without a target
   * emptied its key, or a restored image brought it back.
   */
  hasUnreplicatedRemoval?: true;
  readonly id: string;
  readonly term: number;
  readonly original: IndexedVersion;
  readonly copies: Map<SiteName, IndexedVersion>;
  /** For each sequence number that the version has had: the term and the order of that commit. */
  readonly ranks: Map<number, number>;
  /** The sites that have had the version at any time. */
  readonly reached: Set<SiteName>;
  /** The sites whose present cluster has deleted or expired the version. */
  readonly deletedAt: Set<SiteName>;
  /** The last change of the highest term. Its tag is unknown if its cluster was destroyed. */
  lastChange?: { readonly term: number; readonly site: SiteName; tag: string | undefined };
}

export class History {
  readonly counts = new Map<string, number>();
  /** The site that has failed over, and must not accept copies yet (invariant X36). */
  fenced: SiteName | undefined;
  /** Each key's versions by ID, in commit order. */
  readonly #keys = new Map<string, Map<string, WrittenVersion>>();
  readonly #report: (reason: string) => void;
  readonly #isPlain: boolean;
  /** The ranks of the markers that were queued when a key lost its last version. */
  readonly #queuedMarkers = new Map<string, number>();
  #commitCount = 0;

  constructor(report: (reason: string) => void, isPlain: boolean) {
    this.#isPlain = isPlain;
    this.#report = report;
  }

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  /** Returns the versions in the order of their writes: by term, and newest first. */
  versionsOf(key: string): WrittenVersion[] {
    const all = [...(this.#keys.get(key)?.values() ?? [])];
    return all.sort((left, right) => left.term - right.term).reverse();
  }

  forgetCluster(site: SiteName): void {
    for (const versions of this.#keys.values()) {
      for (const { copies, deletedAt, lastChange } of versions.values()) {
        copies.delete(site);
        deletedAt.delete(site);
        if (lastChange?.site === site) lastChange.tag = undefined;
      }
    }
  }

  /** Returns a function that makes the model follow a restore of the site's present image. */
  saveImage(site: SiteName): () => void {
    const all = () => [...this.#keys.values()].flatMap((versions) => [...versions.values()]);
    const saved = new Map(all().map((written) => [written, written.copies.get(site)]));
    return () => {
      for (const written of all()) {
        const copy = saved.get(written);
        if (written.deletedAt.has(otherThan(site))) written.hasUnreplicatedRemoval = true;
        if (copy?.revision !== written.copies.get(site)?.revision) written.isReverted = true;
        if (copy?.sequence !== written.copies.get(site)?.sequence) written.isReverted = true;
        if (copy === undefined) written.copies.delete(site);
        else written.copies.set(site, copy);
      }
    };
  }

  /** Call this after each successful operation, before any other runs. */
  async observe(site: SiteName, step: ObjectStep | undefined, call: CallShard): Promise<void> {
    if (step?.type !== "call") return;
    const codec = MUTATIONS.get(step.method);
    if (codec) await this.#onMutation(site, step.method, decode(codec, step.input), call);
    if (step.method !== "settlePending") return;
    const { bucket, key } = decode(indexClass.settlePending.input, step.input);
    for (const [id, version] of await listKey(call, bucket, key)) {
      const written = this.#keys.get(key)?.get(id);
      const isNew = written?.copies.get(site)?.delivery?.state !== "completed";
      written?.copies.set(site, version);
      written?.reached.add(site);
      if (written && isNew && version.delivery?.state === "completed")
        this.#checkCompleted(site, written, version);
    }
  }

  #checkCompleted(site: SiteName, written: WrittenVersion, ours: IndexedVersion): void {
    this.count("completions");
    const target = otherThan(site);
    const theirs = written.copies.get(target);
    const subject = `version ${written.id} is COMPLETED at ${site}`;
    if (!written.reached.has(target)) this.#report(`${subject}, but was never copied`);
    if (theirs === undefined || written.deletedAt.size > 0 || written.isReverted) return;
    if (
      theirs.sequence < ours.sequence ||
      (!ours.isDeleteMarker && (theirs.revision ?? 0) < (ours.revision ?? 0)) ||
      retainedUntil(theirs) < retainedUntil(ours)
    )
      this.#report(`${subject}, but its copy is out of date`);
  }

  async #onMutation(site: SiteName, method: string, input: Mutation, call: CallShard) {
    const { bucket, key, replication } = input;
    if (this.#isPlain && site === "b")
      return this.#onPlainCopy(key, await listKey(call, bucket, key));
    const term = replication?.term ?? 0;
    const isCopy = input.copy !== undefined || method === "updateCopy" || input.isCopy;
    if (isCopy && this.fenced === site) this.#report(`${site} accepted a copy after its failover`);
    const known = this.#keys.get(key) ?? new Map<string, WrittenVersion>();
    this.#keys.set(key, known);
    if (input.versioning === "off") known.clear();
    const listed = await listKey(call, bucket, key);
    const rank = term * MAX_COMMITS + this.#commitCount++;
    if (listed.length === 0) {
      if (replication?.epoch === undefined)
        for (const written of known.values()) written.hasUnreplicatedRemoval = true;
      const { header } = await call(indexClass.header, {});
      const marker = `${key} ${header.sequence}`;
      // A replica queues no marker, and its last sequence number may belong to a version.
      if (!replication?.isReplica && !this.#queuedMarkers.has(marker))
        this.#queuedMarkers.set(marker, rank);
    }
    for (const [id, version] of listed) {
      const { sequence } = version;
      const markerRank = this.#queuedMarkers.get(`${key} ${sequence}`);
      if (isCopy && !known.has(id) && markerRank === undefined)
        this.#report(`a copy created the unknown version ${id}`);
      const written = known.get(id) ?? newVersion(id, termOfSequence(sequence), version);
      known.set(id, written);
      if (markerRank !== undefined) {
        written.ranks.set(sequence, markerRank);
        written.isQueuedMarker = true;
        written.reached.add(otherThan(site));
      } else if (!written.ranks.has(sequence)) {
        if (isCopy) this.#report(`a copy gave version ${id} the unknown position ${sequence}`);
        if (written.ranks.size > 0) this.count("restores");
        written.ranks.set(sequence, rank);
      }
      const isEdited = sequence === input.sequence && method !== "expireVersion";
      // Restoring a version revises it (X35). After a failover, either site's tag can then win.
      const isRestored =
        ["remove", "raiseVersion"].includes(method) &&
        version.revision !== written.copies.get(site)?.revision;
      this.#recordCopy(site, written, version, term);
      if (isCopy || !(isEdited || isRestored)) continue;
      if (term < (written.lastChange?.term ?? 0)) continue;
      const selector = { type: "sequence", sequence } as const;
      const { stored } = await call(indexClass.get, { bucket, key, selector });
      const tag = stored && (decode(storedTags, stored.details.tags)[0]?.value ?? "");
      written.lastChange = { term, site, tag: isRestored && term > 0 ? undefined : tag };
    }
    for (const written of known.values()) {
      const { id, copies, reached, deletedAt } = written;
      if (listed.some(([other]) => other === id) || !copies.delete(site)) continue;
      deletedAt.add(site);
      if (replication?.isReplica) written.hasUnreplicatedRemoval = true;
      // The source does not keep this marker, so no scrub can restore it (invariant X44).
      if (written.isQueuedMarker && method === "remove")
        for (const hidden of known.values())
          if (!hidden.copies.has(otherThan(site))) hidden.hasUnreplicatedRemoval = true;
      if (isCopy) this.#report(`a copy removed version ${id}`);
      if (method !== "expireVersion") continue;
      this.count("expirations");
      // Only a plain target has filters, which release the versions that they exclude.
      if (!this.#isPlain && replication?.epoch !== undefined && reached.size < 2)
        this.#report(`lifecycle expired version ${id} before it was copied`);
    }
    const found = listed.map(([id]) => id).join();
    const rankOf = ({ ranks, copies }: WrittenVersion) =>
      ranks.get(copies.get(site)?.sequence ?? 0) ?? 0;
    const expected = [...known.values()]
      .filter(({ copies }) => copies.has(site))
      .sort((left, right) => rankOf(right) - rankOf(left))
      .map(({ id }) => id);
    if (found !== expected.join())
      this.#report(`${site} lists ${key} as ${found}, expected ${expected}`);
  }

  /** A plain target assigns its own IDs, but each body is unique. */
  #onPlainCopy(key: string, listed: Awaited<ReturnType<typeof listKey>>): void {
    const etags = new Set(listed.map(([, { summary }]) => summary.etag));
    for (const { original, reached } of this.versionsOf(key))
      if (etags.has(original.summary.etag)) reached.add("b");
  }

  #recordCopy(site: SiteName, written: WrittenVersion, version: IndexedVersion, term: number) {
    const { id, original, copies, reached } = written;
    const old = copies.get(site);
    if (old === undefined) this.count(version === original ? "writes" : "copies");
    if (!reached.has(site) && written.term < term) this.count("late copies");
    if (
      version.modifiedAtMs !== original.modifiedAtMs ||
      version.summary.etag !== original.summary.etag
    )
      this.#report(`version ${id} has another time or ETag at ${site}`);
    if (old && retainedUntil(version) < retainedUntil(old))
      this.#report(`the retention of version ${id} was shortened at ${site}`);
    copies.set(site, version);
    reached.add(site);
  }
}

function newVersion(id: string, term: number, original: IndexedVersion): WrittenVersion {
  return {
    id,
    term,
    original,
    ranks: new Map(),
    copies: new Map(),
    reached: new Set(),
    deletedAt: new Set(),
  };
}

function retainedUntil({ extras }: IndexedVersion): number {
  return extras?.lock?.retention?.untilMs ?? 0;
}

/** No key of the scenario is a prefix of another. */
async function listKey(call: CallShard, bucket: string, key: string) {
  const query = {
    bucket,
    from: positionOfKey(key),
    prefix: key,
    delimiter: "",
    limit: MAX_PAGE_ITEMS,
  };
  const { items } = await call(indexClass.listVersions, query);
  return items.flatMap((item) =>
    item.type === "version" ? [[formatVersionId(item.version), item.version] as const] : [],
  );
}
