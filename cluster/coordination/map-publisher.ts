/**
 * Publishes OSD map epochs during one controller term (invariant C2). A publish is one multi that
 * checks the election znode, updates the epoch znode at its expected version, and creates the
 * incremental and undo records. The check fences a deposed controller, and the version lets at most
 * one attempt succeed.
 *
 * After "deposed", this publisher writes nothing more, and the outcome of its last publish is
 * unknown. The next controller learns it from the request IDs in the epoch's record.
 */
import { assert } from "../base/assert.ts";
import { equalBytes } from "../base/bytes.ts";
import type { Epoch } from "../base/ids.ts";
import type { Log } from "../base/log.ts";
import { type EpochRecord, epochRecord, type UndoRecord, undoRecord } from "../map/epoch-record.ts";
import type { OsdMap } from "../map/osd-map.ts";
import { type RandomSource, randomHex } from "../runtime/machine.ts";
import { encode } from "../wire/codec.ts";
import { createOp } from "../zookeeper/client/transaction.ts";
import type { Acl } from "../zookeeper/protocol/acl.ts";
import { isZooKeeperError } from "../zookeeper/protocol/errors.ts";
import type { MultiOp } from "../zookeeper/protocol/multi-records.ts";
import { writeCheckpoint } from "./checkpoint.ts";
import {
  type GuardedResult,
  guardedCreate,
  guardedWrite,
  type LeaderTerm,
} from "./guarded-write.ts";
import { type Chunk, epochNode, MAX_EMBEDDED_SIZE, prepareBody } from "./map-nodes.ts";
import type { NewestMap } from "./map-reader.ts";
import { chunkPath, incPath, PATHS, undoPath } from "./paths.ts";

const CHECKPOINT_EPOCHS = 500;
const TOKEN_SIZE = 8;
/** Maximum chunk writes in flight (2 MiB in total). */
const MAX_CONCURRENT_CHUNK_WRITES = 8;

export interface MapPublisherOptions extends LeaderTerm, RandomSource {
  /** The newest map, read after winning the election. */
  readonly newest: NewestMap;
  readonly acl: readonly Acl[];
  readonly log: Log;
  /** Epochs between checkpoints. */
  readonly checkpointEpochs?: number;
}

export interface Publication {
  /** The map at the new epoch. */
  readonly map: OsdMap;
  readonly record: EpochRecord;
  readonly undo: UndoRecord;
}

export type PublishOutcome = "published" | "deposed";

export class MapPublisher {
  readonly #options: MapPublisherOptions;
  #epoch: Epoch;
  /** Znode version of the epoch znode. */
  #version: number;
  #lastCheckpoint: Epoch;
  #isPublishing = false;
  #isDeposed = false;
  #checkpointing: Promise<void> | undefined;

  constructor(options: MapPublisherOptions) {
    const { map, version, checkpoint } = options.newest;
    this.#options = options;
    this.#epoch = map.epoch;
    this.#version = version;
    this.#lastCheckpoint = checkpoint;
  }

  get isDeposed(): boolean {
    return this.#isDeposed || this.#options.signal?.aborted === true;
  }

  /** Publishes the next epoch. Calls must not overlap. Waits out coordinator outages. */
  async publish(publication: Publication): Promise<PublishOutcome> {
    assert(!this.#isPublishing, "a publish is already in progress");
    const { map, record, undo } = publication;
    assert(map.epoch === this.#epoch + 1, `epoch ${map.epoch} does not follow ${this.#epoch}`);
    assert(record.epoch === map.epoch, "the record must have the map's epoch");
    assert(undo.epoch === map.epoch, "the undo record must have the map's epoch");
    assert(record.digest === map.digest, "the record must have the map's digest");
    if (this.isDeposed) return "deposed";
    this.#isPublishing = true;
    try {
      const isPublished = await this.#publish(publication);
      if (!isPublished) this.#isDeposed = true;
      else this.#maybeCheckpoint(map);
      return isPublished ? "published" : "deposed";
    } finally {
      this.#isPublishing = false;
    }
  }

  /** Resolves when no checkpoint is being written. */
  async idle(): Promise<void> {
    await this.#checkpointing;
  }

  async #publish({ map, record, undo }: Publication): Promise<boolean> {
    const { acl } = this.#options;
    // The token makes the chunk names of each attempt unique.
    const token = () => randomHex(this.#options, TOKEN_SIZE);
    const body = encode(epochRecord, record);
    const incrementalBody = prepareBody(body, { mapEpoch: map.epoch, token: token() });
    const undoBody = prepareBody(encode(undoRecord, undo), { mapEpoch: map.epoch, token: token() });
    if (!(await this.#writeChunks([...incrementalBody.chunks, ...undoBody.chunks]))) return false;
    const node = encode(epochNode, {
      epoch: map.epoch,
      digest: map.digest,
      checkpoint: this.#lastCheckpoint,
      incremental: body.byteLength <= MAX_EMBEDDED_SIZE ? body : undefined,
    });
    const ops = [
      { type: "setData", path: PATHS.mapEpoch, data: node, version: this.#version } as const,
      createOp(incPath(map.epoch), incrementalBody.node, { acl }),
      createOp(undoPath(map.epoch), undoBody.node, { acl }),
    ];
    const result = await this.#attempt(ops, { mapEpoch: map.epoch, node: incrementalBody.node });
    if (result.type === "deposed") return false;
    this.#epoch = map.epoch;
    const [first] = result.results ?? [];
    this.#version = first?.type === "setData" ? first.stat.version : this.#version + 1;
    return true;
  }

  async #attempt(
    ops: readonly MultiOp[],
    { mapEpoch, node }: { readonly mapEpoch: Epoch; readonly node: Uint8Array },
  ): Promise<GuardedResult> {
    const { client, log } = this.#options;
    // The record includes the controller, time and request IDs, so equal bytes prove it is ours.
    const isDone = async (): Promise<boolean> =>
      equalBytes((await client.getData(incPath(mapEpoch))).data, node);
    try {
      return await guardedWrite(this.#options, ops, isDone);
    } catch (error) {
      const isConflict =
        isZooKeeperError(error, "BADVERSION") || isZooKeeperError(error, "NODEEXISTS");
      if (!isConflict) throw error;
      // Fencing should make this impossible. Our map is stale in any case, so step down.
      const message = `epoch ${mapEpoch} was published by another writer while this controller was leader`;
      log.error(message, { error });
      return { type: "deposed" };
    }
  }

  async #writeChunks(chunks: readonly Chunk[]): Promise<boolean> {
    const { acl } = this.#options;
    for (let from = 0; from < chunks.length; from += MAX_CONCURRENT_CHUNK_WRITES) {
      const creates = chunks
        .slice(from, from + MAX_CONCURRENT_CHUNK_WRITES)
        .map(({ name, data }) =>
          guardedCreate(this.#options, { path: chunkPath(name), data, acl }),
        );
      if ((await Promise.all(creates)).includes(false)) return false;
    }
    return true;
  }

  /**
   * Writes a checkpoint in the background, if enough epochs have passed. Once the checkpoint is
   * complete, the next publish records its epoch in the epoch znode.
   */
  #maybeCheckpoint(map: OsdMap): void {
    const { checkpointEpochs = CHECKPOINT_EPOCHS, acl, log } = this.#options;
    const isDue =
      this.#lastCheckpoint === 0 || map.epoch - this.#lastCheckpoint >= checkpointEpochs;
    if (!isDue || this.#checkpointing !== undefined) return;
    this.#checkpointing = writeCheckpoint(this.#options, map, acl)
      .then((isWritten) => {
        if (isWritten) this.#lastCheckpoint = map.epoch;
        else this.#isDeposed = true;
      })
      // Retried at the next epoch. Until then, readers replay more incrementals.
      .catch((error: unknown) => log.warn("failed to write a map checkpoint", { error }))
      .finally(() => {
        this.#checkpointing = undefined;
      });
  }
}
