/**
 * Estimates the space that the old versions of an extent retain, from metadata alone. No deletion
 * depends on the estimate.
 *
 * A block counts for the newest version that has it. A version therefore retains the blocks that
 * differ in its *successor*, the next version in the same family. Without one, it retains
 * all its data, unless it has lent that to a restored file.
 */
import { type BlockSet, measureBlocks } from "./block-set.ts";
import { type Extent, type ExtentVersion, familyOf } from "./schema.ts";

/** Returns the bytes that each version retains. */
export function measureExtentVersions(
  versions: readonly ExtentVersion[],
  current: Extent | undefined,
): number[] {
  return versions.map((version, position) => {
    const { item, loan } = version;
    const successor = findSuccessor(versions, position, current);
    const commonLength = Math.min(item.length, successor?.length ?? 0);
    const changedBytes = measureBlocks(findChanges(version, successor), commonLength);
    return Math.min(item.length - commonLength + changedBytes, loan?.retainedBytes ?? Infinity);
  });
}

/** Removes a version. Its predecessor inherits its changes and its loan. */
export function removeExtentVersion(
  versions: readonly ExtentVersion[],
  position: number,
): ExtentVersion[] {
  const { item, laterChanges = 0n, loan } = versions[position] as ExtentVersion;
  const kept = versions.toSpliced(position, 1);
  const at = kept
    .slice(0, position)
    .findLastIndex((each) => familyOf(each.item) === familyOf(item));
  const predecessor = kept[at];
  if (predecessor === undefined) return kept;
  const inheritedLoan = loan && {
    borrower: loan.borrower,
    retainedBytes: loan.retainedBytes + (measureExtentVersions(versions, undefined)[at] as number),
  };
  return kept.with(at, {
    ...predecessor,
    laterChanges: findChanges(predecessor, item) | laterChanges || undefined,
    loan: predecessor.loan ?? inheritedLoan,
  });
}

/** Returns the blocks in which `source` differs from the newest version in its family. */
export function findChangesSince(
  source: Extent,
  versions: readonly ExtentVersion[],
  current: Extent | undefined,
): BlockSet {
  let blocks = 0n;
  for (const [position, version] of versions.entries())
    if (familyOf(version.item) === familyOf(source) && version.item.object >= source.object)
      blocks |= findChanges(version, findSuccessor(versions, position, current));
  return blocks;
}

function findSuccessor(versions: readonly ExtentVersion[], position: number, current?: Extent) {
  const family = familyOf((versions[position] as ExtentVersion).item);
  for (let next = position + 1; next <= versions.length; next++) {
    const extent = versions[next]?.item ?? current;
    if (extent !== undefined && familyOf(extent) === family) return extent;
  }
  return undefined;
}

function findChanges({ item, laterChanges = 0n }: ExtentVersion, successor?: Extent): BlockSet {
  // A truncation creates a new version with the same object.
  if (successor === undefined || successor.object === item.object) return 0n;
  return laterChanges | (successor.changes ?? 0n);
}
