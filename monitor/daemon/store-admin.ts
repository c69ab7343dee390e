/**
 * Moves a monitor's store out of the way, for `kelp monitor rejoin`. The member then rejoins as if
 * it had lost its disk, and does not vote until it has caught up (invariant M1).
 */

import { stat } from "node:fs/promises";
import { trimTrailing } from "../../cluster/base/bytes.ts";
import { renameDurably } from "../../cluster/kv/durable-file.ts";
import { requireUnlocked } from "../../cluster/kv/level-store.ts";

/**
 * Renames the store directory and returns its new path, or undefined if there is none. Throws
 * STORE_LOCKED if it is in use.
 */
export async function setStoreAside(directory: string): Promise<string | undefined> {
  if (!(await exists(directory))) return undefined;
  await requireUnlocked(directory);
  const newPath = await findUnusedName(`${trimTrailing(directory, "/")}.set-aside`);
  await renameDurably(directory, newPath);
  return newPath;
}

async function findUnusedName(stem: string): Promise<string> {
  let suffix = 1;
  while (await exists(`${stem}-${suffix}`)) suffix += 1;
  return `${stem}-${suffix}`;
}

async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(() => undefined)) !== undefined;
}
