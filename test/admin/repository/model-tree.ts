/** A source whose key ranges have versions, with small leaves and with children that span several. */
import { Repository } from "../../../admin/repository/repository.ts";
import { type Manifest, PAGE_CHUNKS, Series } from "../../../admin/repository/series.ts";
import { type KeyRange, TreeReader } from "../../../admin/repository/tree.ts";
import { hashKey } from "../../../admin/repository/tree-builder.ts";
import type { SourceItem } from "../../../admin/repository/tree-writer.ts";
import { BackupWriter, type WriteOptions } from "../../../admin/repository/writer.ts";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import { MemoryStore } from "../backup/memory-store.ts";
import { REAL_IO } from "../backup/real-io.ts";

export const SHARD_KEYS = 100;
export const INTERVAL_MS = 1_000;

export interface ModelEntry {
  readonly childCount?: number;
  readonly blobBytes?: number;
}

const endKeys = new Map<string, string>();

/** Every eighth key has a hash that can end a node. */
function toKey(prefix: string, number: number): string {
  const plain = `${prefix}${`${number}`.padStart(6, "0")}.`;
  if (number % 8 !== 7) return plain;
  for (let salt = 0; !endKeys.has(plain); salt++)
    if (hashKey(`${plain}${salt}.`) % 1_024 === 0) endKeys.set(plain, `${plain}${salt}.`);
  return endKeys.get(plain) as string;
}

const numberOf = (key: string) => Number(key.slice(0, 6));

export class ModelTree {
  readonly store = new MemoryStore();
  readonly series = Series.named(new Repository(this.store, new Uint8Array(32), REAL_IO), "tree");
  /** The work since the last call of `start`. */
  readonly work = { listed: 0, read: 0 };
  /** The versions of these shards are unknown. */
  readonly busyShards = new Set<number>();
  /** Listings omit these entries, as they do the inodes of an unreadable table. */
  readonly unlisted = new Set<number>();
  scope = "first";
  nowMs = 0;
  keepMs = 1_000_000 * INTERVAL_MS;
  readonly #entries: ((ModelEntry & { change: number }) | undefined)[];
  readonly #shards: number[];
  #change = 0;
  #id = 0;

  constructor(size: number) {
    this.#entries = Array.from({ length: size }, () => ({ change: 0 }));
    this.#shards = Array<number>(Math.ceil(size / SHARD_KEYS)).fill(0);
  }

  set(number: number, entry: ModelEntry | undefined, { isMissed = false } = {}): void {
    this.#change += 1;
    this.#entries[number] = entry && { ...entry, change: this.#change };
    if (!isMissed) this.#shards[Math.floor(number / SHARD_KEYS)] = this.#change;
  }

  /** Starts a run. Each call of the result writes and prunes a slice of up to `maxSteps` items or pages. */
  async start(options: Partial<WriteOptions> = {}) {
    const { newest: base } = await this.series.readNewest();
    this.nowMs += INTERVAL_MS;
    Object.assign(this.work, { listed: 0, read: 0 });
    const writer = new BackupWriter(this.series, {
      ...{ id: ++this.#id, base, checkLock: async () => {} },
      retention: { intervalMs: INTERVAL_MS, keepMs: this.keepMs },
      ...options,
    });
    const source = {
      ...{ name: "tree", createdMs: this.nowMs, scope: this.scope, header: utf8("") },
      listItems: (from: string) => this.#list(from),
      isChild: (key: string) => key.length > toKey("", numberOf(key)).length,
      readVersion: async (range: KeyRange) => this.#readVersion(range),
    };
    let isFirst = true;
    return async (maxSteps = Infinity): Promise<Manifest> => {
      if (!isFirst) writer.continueAs(++this.#id);
      isFirst = false;
      const manifest = await writer.writeTree(source, { isOver: () => --maxSteps <= 0 });
      await writer.prune(manifest);
      return manifest;
    };
  }

  async backUp(maxSteps = Infinity, options?: Partial<WriteOptions>): Promise<Manifest> {
    const writeSlice = await this.start(options);
    for (;;) {
      const manifest = await writeSlice(maxSteps);
      if (manifest.backup.kind === "complete") return manifest;
    }
  }

  describe(): string {
    const items = this.#entries.flatMap((_, number) => this.#toItem(number) ?? []);
    const all = items.flatMap((item) => [item, ...(item.listChildren?.() ?? []).flat()]);
    return all.map(({ value }) => decodeUtf8(value)).join();
  }

  /** Reads a tree, and throws unless the manifest and the indexes count exactly what it refers to. */
  async restore(manifest: Manifest): Promise<string> {
    const reader = new TreeReader(this.series, manifest);
    const used = new Map<number, number>();
    const use = ({ position = 0, length = 0 } = {}) =>
      used.set(position, (used.get(position) ?? 0) + length);
    for await (const { item } of reader.listLeaves({ onNode: use })) if (item) use(item.blob);
    const blobs: string[] = [];
    let size = 0;
    for await (const items of reader.scan()) {
      for (const item of items) {
        const blob = await reader.readBlob(item);
        blobs.push(decodeUtf8(blob.subarray(0, item.value.length)));
        size += blob.length;
        use(item.blob);
      }
    }
    for (const [page, name] of manifest.pages)
      for (const { position, usedBytes } of (await this.series.readIndex(page, name)) ?? [])
        if (position !== reader.tree.root && used.get(position) !== usedBytes)
          throw new Error(`chunk ${position % PAGE_CHUNKS} of page ${page} is miscounted`);
    if (size !== manifest.backup.size || reader.tree.missingCount > 0)
      throw new Error("the totals are wrong");
    return blobs.join();
  }

  *#list(from: string) {
    for (let number = numberOf(from); number < this.#entries.length; number++) {
      const item = this.#toItem(number);
      if (item === undefined || this.unlisted.has(number)) continue;
      this.work.listed += 1;
      yield [item];
    }
  }

  #readVersion({ from = "", until }: KeyRange): string | undefined {
    const first = Math.floor(numberOf(from) / SHARD_KEYS);
    const end = until === undefined ? Infinity : Math.floor(numberOf(until) / SHARD_KEYS) + 1;
    const versions = this.#shards.slice(first, end);
    return versions.some((_, at) => this.busyShards.has(first + at)) ? undefined : versions.join();
  }

  #toItem(number: number) {
    const entry = this.#entries[number];
    if (entry === undefined) return undefined;
    const { change, childCount = 0, blobBytes = 0 } = entry;
    const create = (key: string, size: number): SourceItem => {
      const value = utf8(`${key} ${change}`);
      const read = async () => {
        this.work.read += 1;
        return Buffer.concat([value], Math.max(size, value.length));
      };
      return { key, value, size, read };
    };
    const key = toKey("", number);
    const listChildren = () => [
      Array.from({ length: childCount }, (_, at) => create(toKey(key, at), 0)),
    ];
    return { ...create(key, blobBytes), listChildren: childCount > 0 ? listChildren : undefined };
  }
}
