/**
 * Stores snapshot files of the znode tree as objects of a pool.
 *
 * A snapshot occupies one of a fixed number of slots, and is split into parts named
 * `.monitor-snapshot.<slot>.<part>`. Recovery can therefore look up every possible name, without
 * listing a pool or knowing which pool was configured. Each part has a label in an attribute,
 * which is not authenticated. Part 0 is written last and removed first. Only its label has the
 * manifest, which marks the snapshot as complete.
 */
import type { ObjectOperator } from "../../client/whole-object.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { ClusterError, configError } from "../../cluster/base/error.ts";
import { formatBytes } from "../../cluster/base/format.ts";
import type { Epoch, PoolId } from "../../cluster/base/ids.ts";
import { epochCodec } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { SNAPSHOT_OBJECT_PREFIX } from "../../cluster/map/pool-info.ts";
import { type ObjectStep, OPERATION_FAILURES } from "../../cluster/message/osd-op.ts";
import { type RandomSource, randomNonce } from "../../cluster/runtime/machine.ts";
import {
  encode,
  optional,
  record,
  type TypeOf,
  tryDecode,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { BackupDownload } from "../../monitor/backup/backup-service.ts";
import { ByteReader } from "../../monitor/backup/byte-source.ts";

/** One more than the maximum of `snapshots-kept`, so that a new snapshot replaces nothing. */
export const SLOT_COUNT = 16;
export const MAX_PARTS = 256;
export const PART_BYTES = 8 << 20;
const LABEL_ATTRIBUTE = "label";
const TIMEOUT_MS = 30_000;
const REMOVE_STEPS: readonly ObjectStep[] = [{ type: "assertExists" }, { type: "remove" }];

const manifest = record({ zxid: u53, mapEpoch: epochCodec, partCount: u32, size: u53 });

export const partLabel = versioned(
  1,
  record({
    /** A random ID, which distinguishes this snapshot's parts from leftovers in the same slot. */
    id: u53,
    createdMs: u53,
    /** Present in part 0 only. */
    manifest: optional(manifest),
  }),
);
export type PartLabel = TypeOf<typeof partLabel>;

export interface StoredSnapshot extends TypeOf<typeof manifest> {
  readonly slot: number;
  readonly createdMs: number;
}

export function partName(slot: number, part: number): string {
  return `${SNAPSHOT_OBJECT_PREFIX}${slot}.${part}`;
}

export function readLabel(attributes: ReadonlyMap<string, Uint8Array>): PartLabel | undefined {
  const label = attributes.get(LABEL_ATTRIBUTE);
  return label && tryDecode(partLabel, label);
}

/** Throws POOL_MISSING, or CONFIG_INVALID for an erasure-coded pool (invariant C18). */
export function findSnapshotPool({ poolSettings, erasureProfiles }: OsdMap, name: string): PoolId {
  for (const [id, settings] of poolSettings) {
    if (settings.name !== name) continue;
    if (!erasureProfiles.has(id)) return id;
    throw configError(
      `snapshot-pool is "${name}", which is erasure-coded; choose a replicated pool`,
    );
  }
  throw new ClusterError("POOL_MISSING", `snapshot-pool is "${name}", but no pool has that name`);
}

export class SnapshotPool {
  readonly #client: ObjectOperator;
  readonly #pool: PoolId;

  constructor(client: ObjectOperator, pool: PoolId) {
    this.#client = client;
    this.#pool = pool;
  }

  /** Returns the complete snapshots, newest first. */
  async list(): Promise<StoredSnapshot[]> {
    const slots = Array.from({ length: SLOT_COUNT }, async (_, slot) => {
      const [result] = (await this.#operate(slot, 0, [{ type: "getAttributes" }])) ?? [];
      const label = result?.type === "attributes" ? readLabel(result.attributes) : undefined;
      if (label?.manifest === undefined) return [];
      return [{ slot, createdMs: label.createdMs, ...label.manifest }];
    });
    return (await Promise.all(slots)).flat().sort((left, right) => right.zxid - left.zxid);
  }

  /** Stores a snapshot, then removes all but the newest `keptCount`. */
  async add(
    download: Pick<BackupDownload, "zxid" | typeof Symbol.asyncIterator>,
    details: { readonly createdMs: number; readonly mapEpoch: Epoch },
    keptCount: number,
    random: RandomSource,
  ): Promise<StoredSnapshot> {
    const stored = await this.list();
    const existing = stored.slice(0, SLOT_COUNT - 1);
    // If every slot is taken, free that of the oldest snapshot. This happens only if earlier
    // removals were interrupted.
    for (const { slot } of stored.slice(SLOT_COUNT - 1)) await this.#removeSnapshot(slot);
    let slot = 0;
    while (existing.some((snapshot) => snapshot.slot === slot)) slot += 1;
    assert(slot < SLOT_COUNT, "a new snapshot must have a free slot");
    const { createdMs, mapEpoch } = details;
    const label = { id: randomNonce(random), createdMs };
    const file = new ByteReader(download);
    try {
      // Hold back part 0 until all other parts are stored.
      const first = await file.read(PART_BYTES);
      let size = first.byteLength;
      let partCount = 1;
      for (;;) {
        const data = await file.read(PART_BYTES);
        if (data.byteLength === 0) break;
        if (partCount === MAX_PARTS) {
          throw new ClusterError("STORE_FULL", `the snapshot exceeds ${formatBytes(size)}`);
        }
        await this.#writePart(slot, partCount, label, data);
        size += data.byteLength;
        partCount += 1;
      }
      // Remove any further parts that an interrupted attempt or removal has left in this slot.
      await this.#removeParts(slot, partCount);
      const zxid = assertDefined(download.zxid, "the zxid of a finished download");
      const written = { zxid, mapEpoch, partCount, size };
      await this.#writePart(slot, 0, { ...label, manifest: written }, first);
      // The new snapshot counts as one of the kept ones.
      for (const old of existing.slice(keptCount - 1)) await this.#removeSnapshot(old.slot);
      return { slot, createdMs, ...written };
    } finally {
      await file.close();
    }
  }

  async #writePart(slot: number, part: number, label: PartLabel, data: Uint8Array): Promise<void> {
    const attributes = new Map([[LABEL_ATTRIBUTE, encode(partLabel, label)]]);
    const steps: ObjectStep[] = [
      { type: "writeFull", length: data.byteLength },
      { type: "setAttributes", attributes },
    ];
    const results = await this.#operate(slot, part, steps, data);
    if (results === undefined) throw new ClusterError("POOL_MISSING", "the pool was deleted");
  }

  async #removeSnapshot(slot: number): Promise<void> {
    await this.#operate(slot, 0, REMOVE_STEPS);
    await this.#removeParts(slot, 1);
  }

  /**
   * Removes the parts from index `from` on. The highest goes first, so that an interruption leaves
   * no gap, which would hide the remaining parts from the next call.
   */
  async #removeParts(slot: number, from: number): Promise<void> {
    let end = from;
    while (end < MAX_PARTS && (await this.#hasPart(slot, end))) end += 1;
    for (let part = end - 1; part >= from; part--) await this.#operate(slot, part, REMOVE_STEPS);
  }

  async #hasPart(slot: number, part: number): Promise<boolean> {
    return (await this.#operate(slot, part, [{ type: "getAttributes" }])) !== undefined;
  }

  /** Returns undefined if the object does not exist. */
  async #operate(slot: number, part: number, steps: readonly ObjectStep[], data?: Uint8Array) {
    const address = { pool: this.#pool, object: partName(slot, part) };
    const options = { timeoutMs: TIMEOUT_MS, ...(data && { data }) };
    const result = await this.#client.operate(address, steps, options);
    if (result.type === "done") return result.results;
    const { code } = result.failure;
    if (code === "NOT_FOUND") return undefined;
    throw new ClusterError("REMOTE_FAILED", `${address.object}: ${OPERATION_FAILURES[code]}`);
  }
}
