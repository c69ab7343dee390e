/**
 * Tells a backup which inodes are unchanged, without an earlier snapshot (invariant P32).
 *
 * A *segment* is a run of consecutive inodes, with their entries, extents and extended attributes.
 * Its shard has an attribute that identifies the last checkpoint that wrote one of these items.
 */
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { encode, record, type TypeOf, tryDecode, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ItemChange } from "./journal.ts";
import { INODES_PER_SHARD, isVersioned, ownerOf, type Table } from "./schema.ts";

export const INODES_PER_SEGMENT = 512;
const SEGMENTS_PER_SHARD = INODES_PER_SHARD / INODES_PER_SEGMENT;
/** Applies to the segments that have no attribute, so that a recreated shard differs from a lost one. */
const CREATION_ATTRIBUTE = "created";

/** Stamps repeat after the journal has reverted, but not at the same time. */
const checkpointMark = versioned(1, record({ nextStamp: u53, wallMs: u53 }));
export type CheckpointMark = TypeOf<typeof checkpointMark>;
/** Stands for all checkpoints of earlier builds. */
const NO_MARK: CheckpointMark = { nextStamp: 0, wallMs: 0 };

export const segmentOf = (ino: number) => Math.floor(ino / INODES_PER_SEGMENT);
const attributeOf = (segment: number) => `segment.${segment % SEGMENTS_PER_SHARD}`;

/** Omits the tables that change when a snapshot is taken or deleted. */
export function findSegments(tables: readonly Table[]): Set<number> {
  return new Set(tables.filter(isVersioned).map((table) => segmentOf(ownerOf(table))));
}

export function markCreation(mark: CheckpointMark): ObjectStep {
  return setMarks([CREATION_ATTRIBUTE], mark);
}

export function markChanges(changes: readonly ItemChange[], mark: CheckpointMark): ObjectStep {
  return setMarks([...findSegments(changes.map(({ table }) => table))].map(attributeOf), mark);
}

/** Yields each segment of a shard. Its mark is undefined if the shard or the attribute is damaged. */
export function* listMarks(shard: number, attributes: ReadonlyMap<string, Uint8Array> | undefined) {
  const first = shard * SEGMENTS_PER_SHARD;
  for (let segment = first; segment < first + SEGMENTS_PER_SHARD; segment++) {
    const stored = attributes?.get(attributeOf(segment)) ?? attributes?.get(CREATION_ATTRIBUTE);
    yield { segment, mark: stored ? tryDecode(checkpointMark, stored) : attributes && NO_MARK };
  }
}

function setMarks(names: readonly string[], mark: CheckpointMark): ObjectStep {
  const value = encode(checkpointMark, mark);
  return { type: "setAttributes", attributes: new Map(names.map((name) => [name, value])) };
}
