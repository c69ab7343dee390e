/**
 * Finds the newest usable snapshot of the znode tree among the replicas on stopped OSDs.
 * snapshot-pool.ts describes a snapshot's parts, their labels and the manifest.
 */
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { decodeSnapshot, type TreeSnapshot } from "../../monitor/backup/snapshot-file.ts";
import { lastZxid } from "../../monitor/tree/state.ts";
import type { PartReplica } from "./osd-extract.ts";

export interface SkippedSnapshot {
  readonly createdMs: number;
  readonly reason: string;
}

export interface SnapshotSelection {
  readonly snapshot: TreeSnapshot | undefined;
  /** Snapshots that are newer than `snapshot` but unusable. */
  readonly skipped: readonly SkippedSnapshot[];
}

/**
 * Returns the authentic snapshot with the highest zxid, if there is one. Any snapshot that passes
 * authentication is a committed state of the tree. It therefore does not matter which OSDs hold it,
 * or whether its write to the pool was acknowledged (invariant L10).
 */
export async function selectSnapshot(
  parts: readonly PartReplica[],
  keyring: Keyring,
): Promise<SnapshotSelection> {
  // One label stands for each snapshot: that of part 0, which has the manifest, if it was found.
  const labels = new Map(parts.map(({ label }) => [label.id, label]));
  for (const { label } of parts) if (label.manifest !== undefined) labels.set(label.id, label);
  const candidates = [...labels.values()]
    .flatMap(({ manifest, ...label }) => (manifest ? [{ ...label, ...manifest }] : []))
    .sort((left, right) => right.zxid - left.zxid);
  const skipped: SkippedSnapshot[] = [];
  let snapshot: TreeSnapshot | undefined;
  for (const { id, createdMs, zxid, partCount } of candidates) {
    try {
      const replicas = parts.filter(({ label }) => label.id === id);
      const decoded = await decodeSnapshot(readParts(replicas, partCount), keyring);
      // Labels are not authenticated, so a forged zxid could make an old snapshot sort first.
      if (lastZxid(decoded.tree) !== zxid) throw invalid("its zxid differs from its label");
      snapshot = decoded;
      break;
    } catch (error) {
      if (!isClusterError(error, "SNAPSHOT_INVALID")) throw error;
      skipped.push({ createdMs, reason: error.message });
    }
  }
  // Also report the newer snapshots whose part 0 was not found.
  for (const { manifest, createdMs } of labels.values()) {
    if (manifest !== undefined || createdMs <= (snapshot?.createdMs ?? 0)) continue;
    skipped.push({ createdMs, reason: "it is incomplete" });
  }
  return { snapshot, skipped };
}

async function* readParts(
  replicas: readonly PartReplica[],
  partCount: number,
): AsyncGenerator<Uint8Array> {
  for (let index = 0; index < partCount; index++) {
    let data: Uint8Array | undefined;
    for (const replica of replicas.filter((each) => each.index === index)) {
      data = await replica.read();
      if (data !== undefined) break;
    }
    if (data === undefined) throw invalid(`part ${index} has no intact replica`);
    yield data;
  }
}

function invalid(reason: string): ClusterError {
  return new ClusterError("SNAPSHOT_INVALID", reason);
}
