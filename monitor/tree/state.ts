/**
 * The replicated state: the znode tree and its sessions. Applying batches and loading snapshots
 * mutate it in place.
 */
import { AclTable } from "./acl.ts";
import { MAX_ZXID_COUNTER } from "./batch.ts";
import { type DigestSum, Hasher } from "./digest.ts";
import { ReplyWriter } from "./reply-writer.ts";
import { type Session, SessionTable } from "./session-table.ts";
import { DEFAULT_SETTINGS, type TreeSettings } from "./settings.ts";
import { type ZnodeId, type ZnodeImage, ZnodeTable } from "./znode.ts";

/** The undo log of a multi. */
export interface UndoLog {
  readonly sum: Readonly<DigestSum>;
  readonly dataSize: number;
  /** Each znode as it was before its first change, including changes to its links. */
  readonly images: Map<ZnodeId, ZnodeImage>;
  /** Creations and deletions, in order. */
  readonly changes: { readonly id: ZnodeId; readonly isCreation: boolean }[];
  readonly ephemeralsCapacities: Map<Session, number>;
}

/**
 * Version of the apply semantics. It is part of the replicated state, so that members running
 * different releases behave identically until all are upgraded (invariant M5).
 */
export const RULES_VERSION = 1;

export interface Tree {
  readonly znodes: ZnodeTable;
  readonly acls: AclTable;
  readonly sessions: SessionTable;
  readonly containers: Set<ZnodeId>;
  readonly ttls: Set<ZnodeId>;
  readonly sum: DigestSum;
  readonly hasher: Hasher;
  readonly replies: ReplyWriter;
  /** Paths deleted since the last checkpoint. Some may have been created again. */
  readonly removedPaths: Set<string>;
  ephemeralCount: number;
  /** Total length of all znode paths and data. */
  dataSize: number;
  settings: TreeSettings;
  epoch: number;
  /** The expected index of the next batch in this epoch. */
  nextIndex: number;
  /** The lower half of the last zxid. */
  counter: number;
  rulesVersion: number;
  /** Znodes visited to count quota usage since the start of the current batch. */
  countedInBatch: number;
  /** Set while a multi is being applied. */
  undo: UndoLog | undefined;
}

export function createState(): Tree {
  const sum = { a: 0, b: 0 };
  const hasher = new Hasher();
  return {
    znodes: new ZnodeTable(),
    acls: new AclTable(),
    sessions: new SessionTable(sum, hasher),
    containers: new Set(),
    ttls: new Set(),
    sum,
    hasher,
    replies: new ReplyWriter(),
    removedPaths: new Set(),
    ephemeralCount: 0,
    dataSize: 0,
    settings: DEFAULT_SETTINGS,
    epoch: 0,
    nextIndex: 0,
    counter: 0,
    rulesVersion: RULES_VERSION,
    countedInBatch: 0,
    undo: undefined,
  };
}

/** The zxid of the last transaction. */
export function lastZxid({ epoch, counter }: Pick<Tree, "epoch" | "counter">): number {
  return epoch * 2 ** 32 + counter;
}

/**
 * The number of zxids left in this epoch. A batch with more entries is rejected, so the leader must
 * start a new epoch in time.
 */
export function zxidsLeft({ counter }: Tree): number {
  return MAX_ZXID_COUNTER - counter;
}
