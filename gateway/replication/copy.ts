/** The steps that replication, verification and import share: comparing listings, and copying. */
import { compareBytes, utf8 } from "../../cluster/base/bytes.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import {
  CUSTOMER_KEY_ERROR,
  type DescribedVersion,
  type ListedVersion,
  UncopyableError,
  type VersionListing,
  type VersionSource,
  type VersionTarget,
} from "./versions.ts";

/** Keys in flight. Small objects need this many to fill a link with a long round trip. */
export const MAX_CONCURRENT_KEYS = 64;
/** Each transfer of more than LARGE_BYTES buffers a few MiB, so fewer of them run at once. */
export const MAX_LARGE_TRANSFERS = 6;
export const LARGE_BYTES = 256 << 10;
/** A comparison holds the listed versions of one key in memory. */
export const MAX_VERSIONS_PER_KEY = 200_000;
const MAX_CONSECUTIVE_EMPTY_PAGES = 10_000;

export class Copier<Listed = ListedVersion, Described extends DescribedVersion = DescribedVersion> {
  readonly #source: VersionSource<Listed, Described>;
  readonly #target: VersionTarget<Described>;
  readonly #largeSlots: Semaphore;

  constructor(
    source: VersionSource<Listed, Described>,
    target: VersionTarget<Described>,
    largeSlots = new Semaphore(MAX_LARGE_TRANSFERS),
  ) {
    this.#largeSlots = largeSlots;
    this.#source = source;
    this.#target = target;
  }

  /**
   * Copies a version, or only its tags and lock if the target has it as `targetId`. Returns its ID
   * at the target, or undefined if the source no longer has it.
   */
  async copy(listed: Listed, targetId?: string): Promise<string | undefined> {
    const version = await this.#source.describe(listed);
    return version && (await this.send(version, targetId));
  }

  async send(version: Described, targetId?: string): Promise<string> {
    if (version.encryption === "SSE-C") throw new UncopyableError(CUSTOMER_KEY_ERROR);
    if (targetId !== undefined && (await this.#target.update(version, targetId))) return targetId;
    const put = () => this.#target.put(version, (range) => this.#source.read(version, range));
    return await (version.size > LARGE_BYTES ? this.#largeSlots.run(put) : put());
  }
}

/** The versions of one key on both sides, oldest first. */
export interface KeyVersions<Source = ListedVersion, Target = ListedVersion> {
  readonly key: string;
  readonly source: readonly Source[];
  readonly target: readonly Target[];
  /** Whether a side has more than MAX_VERSIONS_PER_KEY versions. The oldest are then omitted. */
  readonly isTruncated: boolean;
}

/** Yields each key that either side has, in order. */
export async function* mergeListings<Source extends ListedVersion, Target extends ListedVersion>(
  source: VersionListing<Source>,
  target: VersionListing<Target>,
): AsyncGenerator<KeyVersions<Source, Target>> {
  const [sources, targets] = [groupByKey(source), groupByKey(target)];
  let [{ value: left }, { value: right }] = await Promise.all([sources.next(), targets.next()]);
  for (;;) {
    const first = left && right && isBefore(right.key, left.key) ? right : (left ?? right);
    if (first === undefined) return;
    const { key } = first;
    const ours = left?.key === key ? left : undefined;
    const theirs = right?.key === key ? right : undefined;
    yield {
      key,
      source: ours?.versions.reverse() ?? [],
      target: theirs?.versions.reverse() ?? [],
      isTruncated: Boolean(ours?.isTruncated || theirs?.isTruncated),
    };
    if (ours) left = (await sources.next()).value;
    if (theirs) right = (await targets.next()).value;
  }
}

/** Throws if the listing is unsorted, repeats a version or makes no progress. */
export async function* groupByKey<Listed extends ListedVersion>(listing: VersionListing<Listed>) {
  let group: { key: string; versions: Listed[]; isTruncated: boolean } | undefined;
  const ids = new Set<string>();
  let emptyCount = 0;
  for await (const page of listing.list()) {
    emptyCount = page.length === 0 ? emptyCount + 1 : 0;
    if (emptyCount > MAX_CONSECUTIVE_EMPTY_PAGES) throw invalidListing("makes no progress");
    for (const version of page) {
      const { key, id } = version;
      if (group?.key !== key) {
        checkOrder(group?.key, key);
        if (group) yield group;
        group = { key, versions: [], isTruncated: false };
        ids.clear();
      }
      if (ids.has(id)) throw invalidListing(`repeats a version of ${JSON.stringify(key)}`);
      group.isTruncated = ids.size === MAX_VERSIONS_PER_KEY;
      if (group.isTruncated) continue;
      ids.add(id);
      group.versions.push(version);
    }
  }
  if (group) yield group;
  return undefined;
}

function checkOrder(previous: string | undefined, key: string): void {
  if (previous === undefined || isBefore(previous, key)) return;
  const keys = `${JSON.stringify(key)} follows ${JSON.stringify(previous)}`;
  throw invalidListing(`is not sorted: ${keys}`);
}

function invalidListing(problem: string): OperationError {
  return new OperationError("FAILED", `the server's listing ${problem}`);
}

export function isBefore(left: string, right: string): boolean {
  return left !== right && compareBytes(utf8(left), utf8(right)) < 0;
}
