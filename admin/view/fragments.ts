/** The fragments of erasure-coded pools, as the CLI and the dashboard show them. */
import type { ErasureProfile } from "../../cluster/erasure/profile.ts";
import type { ClusterStatus } from "../../cluster/message/query.ts";
import type { ObjectPiece } from "./schemas.ts";

/** Names a position, counting from 1: "data 1" to "data K", then "parity 1" to "parity M". */
export function formatPosition({ k }: ErasureProfile, position: number): string {
  return position < k ? `data ${position + 1}` : `parity ${position - k + 1}`;
}

/**
 * Returns the OSDs that store each position of a stripe: none if the fragment is missing, and two
 * while it moves. A replicated piece has no positions.
 */
export function listHolders({ erasure, fragments = [] }: ObjectPiece): number[][] {
  const stored = fragments.filter(({ state }) => state === "stored");
  return Array.from({ length: erasure ? erasure.k + erasure.m : 0 }, (_, index) =>
    stored.filter(({ position }) => position === index).map(({ osd }) => osd),
  );
}

/** Explains what missing fragments mean for reads. Returns undefined if none is missing. */
export function describeMissingFragments(pieces: readonly ObjectPiece[]): string | undefined {
  const countMissing = (piece: ObjectPiece) =>
    listHolders(piece).filter(({ length }) => length === 0).length;
  const degraded = pieces.filter((piece) => countMissing(piece) > 0);
  if (degraded.length === 0) return undefined;
  const unreadable = degraded.filter((piece) => countMissing(piece) > (piece.erasure?.m ?? 0));
  return unreadable.length > 0
    ? `Too few fragments were found to read ${unreadable.length} of these stripes.`
    : `Fragments are missing from ${degraded.length} of these stripes. Reads use the remaining ones.`;
}

/** Splits the cluster's degraded count into erasure-coded fragments and replicas. */
export function countDegraded({ degraded, erasurePools }: ClusterStatus) {
  const fragments = erasurePools.reduce((sum, pool) => sum + pool.degraded, 0);
  return { fragments, replicas: degraded - fragments };
}
