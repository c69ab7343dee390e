/**
 * Adapts the znode tree to the replica's state machine interface, and reports each applied entry to
 * an observer.
 */
import type { KeyValue, Write } from "../../cluster/kv/store.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import type {
  BatchHeader,
  DecodeFailure,
  SnapshotLoader,
  StateMachine,
} from "../replica/state-machine.ts";
import { type Batch, batch, type Entry } from "../tree/batch.ts";
import { TreeLoader, takeDirtyRecords } from "../tree/snapshot.ts";
import { lastZxid, type Tree } from "../tree/state.ts";
import { applyBatch, computeDigest, createTree, type EntryObserver } from "../tree/tree.ts";

/** Bits of the 64-bit tree digest that are kept, so that it is a safe integer. */
const DIGEST_BITS = 53;

export interface TreeObserver {
  readonly entryApplied: EntryObserver;
  /** A snapshot replaced the tree. The entries that it covers were not reported. */
  treeReplaced(tree: Tree): void;
}

export class TreeStateMachine implements StateMachine<Entry> {
  observer: TreeObserver | undefined;
  /** The last zxid that the on-disk snapshot covers. */
  snapshotZxid = 0;
  #tree = createTree();

  get tree(): Tree {
    return this.#tree;
  }

  get dirtyCount(): number {
    return this.#tree.znodes.dirtyCount + this.#tree.removedPaths.size;
  }

  encode(header: BatchHeader, entries: readonly Entry[]): Uint8Array {
    return encode(batch, { ...header, entries });
  }

  apply(_slot: number, value: Uint8Array): DecodeFailure | undefined {
    const decoded = readBatch(value);
    if ("reason" in decoded) return decoded;
    applyBatch(this.#tree, decoded, this.observer?.entryApplied);
    return undefined;
  }

  digest(): number {
    return Number(BigInt.asUintN(DIGEST_BITS, computeDigest(this.#tree)));
  }

  takeCheckpoint(slot: number): Write[] {
    this.snapshotZxid = lastZxid(this.#tree);
    return takeDirtyRecords(this.#tree, slot);
  }

  load(): SnapshotLoader {
    const loader = new TreeLoader();
    return {
      get slot() {
        return loader.appliedSlot;
      },
      add: (record: KeyValue) => loader.add(record),
      finish: () => {
        const loaded = loader.finish();
        if (loaded === undefined) return;
        this.#tree = loaded.tree;
        this.snapshotZxid = lastZxid(loaded.tree);
        this.observer?.treeReplaced(loaded.tree);
      },
    };
  }
}

function readBatch(value: Uint8Array): Batch | DecodeFailure {
  try {
    return decode(batch, value);
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    // Version 0 never existed, so it indicates corruption rather than a newer format.
    const version = error.code === "UNKNOWN_VERSION" ? value[error.offset] : 0;
    return { isNewer: version !== 0, reason: error.message };
  }
}
