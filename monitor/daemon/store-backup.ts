/** Backup and restore of a stopped monitor's store directory. */
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { trimTrailing } from "../../cluster/base/bytes.ts";
import { ClusterError, configError } from "../../cluster/base/error.ts";
import { renameDurably } from "../../cluster/kv/durable-file.ts";
import { type RestoredTree, writeRestoredTree } from "../backup/restore.ts";
import type { ZooCfg } from "../config/zoo-cfg.ts";
import { TreeStateMachine } from "../core/tree-state-machine.ts";
import { decodeChange } from "../paxos/membership.ts";
import { recoverReplica } from "../replica/storage.ts";
import type { Tree } from "../tree/state.ts";
import { openStore } from "./monitor-process.ts";
import { setStoreAside } from "./store-admin.ts";

/**
 * Loads the checkpoint and applies the log that follows it. The last entries may not have been
 * chosen, but leaving them out could lose acknowledged writes. Throws STORE_LOCKED if the monitor
 * is running.
 */
export async function readStoppedTree(cfg: ZooCfg): Promise<Tree> {
  if (!existsSync(cfg.storeDir)) {
    throw configError(`${cfg.storeDir} does not exist; check dataDir`);
  }
  const store = await openStore(cfg, { create: false });
  try {
    const stateMachine = new TreeStateMachine();
    const { entries, applied } = (await recoverReplica(store, stateMachine)).consensus;
    for (const { slot, entry } of entries) {
      const batch = decodeChange(entry.value)?.batch ?? entry.value;
      if (slot <= applied || stateMachine.apply(slot, batch)?.isNewer !== true) continue;
      throw new ClusterError("PROGRAM_OUTDATED", `a newer version of Kelp wrote slot ${slot}`);
    }
    return stateMachine.tree;
  } finally {
    await store.close();
  }
}

/**
 * Replaces the store, and returns the path to which an existing one was moved. The new store is
 * built under another name, so a crash cannot leave a partial one. Throws STORE_LOCKED if the
 * monitor is running.
 */
export async function restoreStore(cfg: ZooCfg, tree: RestoredTree): Promise<string | undefined> {
  const storeDir = `${trimTrailing(cfg.storeDir, "/")}.restoring`;
  await rm(storeDir, { recursive: true, force: true });
  try {
    const store = await openStore({ ...cfg, storeDir });
    await writeRestoredTree(store, tree).finally(() => store.close());
    const movedTo = await setStoreAside(cfg.storeDir);
    await renameDurably(storeDir, cfg.storeDir);
    return movedTo;
  } finally {
    await rm(storeDir, { recursive: true, force: true });
  }
}
