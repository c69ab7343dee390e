/** Builds snapshot files from test trees. */
import { buffer } from "node:stream/consumers";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import type { WrappedKey } from "../../../cluster/auth/secrets.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { encodeSnapshot } from "../../../monitor/backup/snapshot-file.ts";
import { takeDirtyRecords } from "../../../monitor/tree/snapshot.ts";
import type { Tree } from "../../../monitor/tree/state.ts";
import { SnapshotStore } from "../tree/tree-fixture.ts";

export const KEY = new Keyring(new Uint8Array(32).fill(1));
export const OTHER_KEY = new Keyring(new Uint8Array(32).fill(2));

/** Call it once per tree, because it consumes the tree's dirty records. */
export function snapshotFileOf(
  tree: Tree,
  { createdMs = 5, keyring = KEY, adminKeys = [] as WrappedKey[] } = {},
): Promise<Buffer> {
  const store = new SnapshotStore();
  store.write(takeDirtyRecords(tree, 7));
  const keys = { keyring, adminKeys, random: REAL_MACHINE };
  return buffer(encodeSnapshot(store.entries(), { createdMs, isRecovered: false }, keys));
}
