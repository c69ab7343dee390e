/**
 * Finds the extents that share a base (invariant F29).
 *
 * An erasure-coded object has no forks, so a restore by reference copies the pointer to the base. The
 * owner's borrower table lists the files that got one. It may list files that no longer have it.
 */
import type { PoolId } from "../../cluster/base/ids.ts";
import { type Base, borrowerTable, type Counters, type Extent, MAX_BORROWERS } from "./schema.ts";
import type { ExtentKey, MetadataTransaction } from "./transaction.ts";
import { listAll } from "./versions.ts";

/** A current extent or an old version of the file `ino`. */
export interface FileVersion {
  readonly ino: number;
  readonly extent: Extent;
}

/** A base is always at the same index in all files that use it. */
export function listBaseUsers(
  transaction: MetadataTransaction,
  { object, owner }: Pick<Base, "object" | "owner">,
  index: number,
): FileVersion[] {
  const borrowers = transaction.get(borrowerTable(owner), object)?.inos ?? [];
  return [owner, ...borrowers].flatMap((ino) =>
    listAll(transaction, ino, index)
      .filter(({ layers }) => layers?.base?.object === object)
      .map((extent) => ({ ino, extent })),
  );
}

export function listInos(versions: readonly FileVersion[]): number[] {
  return [...new Set(versions.map(({ ino }) => ino))];
}

/** Lets a file use a base. Returns false if the base has too many borrowers. */
export function addBorrower(transaction: MetadataTransaction, base: Base, key: ExtentKey): boolean {
  const users = new Set(listInos(listBaseUsers(transaction, base, key.index))).add(key.ino);
  users.delete(base.owner);
  if (users.size > MAX_BORROWERS) return false;
  setBorrowers(transaction, base, [...users]);
  return true;
}

export function setBorrowers(
  transaction: MetadataTransaction,
  base: Base,
  users: readonly number[],
) {
  const inos = users.filter((ino) => ino !== base.owner);
  if (inos.length > 0) transaction.put(borrowerTable(base.owner), base.object, { inos });
}

export function countBaseBytes(
  counters: { baseBytes?: Counters["baseBytes"] },
  pool: PoolId,
  addedBytes: number,
): void {
  const baseBytes = new Map(counters.baseBytes);
  const bytes = (baseBytes.get(pool) ?? 0) + addedBytes;
  // After damage, the counter can be too low until a repair.
  if (bytes > 0) baseBytes.set(pool, bytes);
  else baseBytes.delete(pool);
  counters.baseBytes = baseBytes.size > 0 ? baseBytes : undefined;
}
