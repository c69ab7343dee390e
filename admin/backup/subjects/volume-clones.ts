/**
 * Decides which volumes share data, on the remote and after a rebuild of the cluster.
 *
 * On the remote, the data that a snapshot has in common with its clones is stored once, in that
 * snapshot's *shared series* (invariant P33). A rebuild restores the volumes that use one shared
 * series as clones again (invariant P34). A snapshot is identified by its volume's ID and its
 * *layer*, a number that grows with each snapshot.
 */
import { parseObjectName } from "../../../block/volume/object-map.ts";
import { MAX_LINEAGE, type Parent, type VolumeRecord } from "../../../block/volume/record.ts";
import type { ForkAddress } from "../../../client/forks.ts";
import { concerns, type Loss } from "../../../cluster/coordination/loss-list.ts";
import { MAX_SHARED_SERIES, type Manifest, type Series } from "../../repository/series.ts";
import { listShared } from "../../repository/shared-series.ts";
import { seriesToTarget } from "../../view/protection.ts";

/** `name` is that of the snapshot's shared series. */
export type ClonedSnapshot = Pick<Parent, "name" | "id" | "layer">;
export type SavedVolume = Readonly<{ series: Series; manifest: Manifest }>;

/**
 * Returns a function that lists the cloned snapshots of a volume and its ancestors, oldest first. A
 * snapshot counts as cloned if a volume in `covered`, the ones that need backups, descends from it.
 */
export function findClonedSnapshots(all: readonly VolumeRecord[], covered: typeof all) {
  const parents = new Map(all.map(({ id, parent }) => [id, parent]));
  const listAncestors = (id: string, depth = 1): Parent[] => {
    const parent = depth < MAX_LINEAGE ? parents.get(id) : undefined;
    return parent ? [...listAncestors(parent.id, depth + 1), parent] : [];
  };
  // The layers of the cloned snapshots, by volume ID.
  const layers = new Map<string, Set<number>>();
  for (const { id, layer } of covered.flatMap((volume) => listAncestors(volume.id)))
    layers.set(id, (layers.get(id) ?? new Set<number>()).add(layer));
  const listUpTo = ({ id, layer: top }: ClonedSnapshot) =>
    [...(layers.get(id) ?? [])]
      .sort((left, right) => left - right)
      .flatMap((layer) => (layer <= top ? { name: `${id}.${layer}`, id, layer } : []));
  return (volume: VolumeRecord): ClonedSnapshot[] =>
    [...listAncestors(volume.id), volume].flatMap(listUpTo).slice(0, MAX_SHARED_SERIES);
}

/**
 * Returns the index of the oldest snapshot that contains the data at `address`, or Infinity if none
 * does.
 */
export function findOldestWith(snapshots: readonly ClonedSnapshot[], address: ForkAddress): number {
  const object = snapshots.length > 0 ? parseObjectName(address.object) : undefined;
  const written = address.fork ?? object?.data?.layer ?? Infinity;
  const position = snapshots.findIndex(({ id, layer }) => id === object?.id && layer >= written);
  return position < 0 ? Infinity : position;
}

/**
 * Returns, by volume name, the volume to clone it from, or undefined for a full copy. Restore the
 * volumes in the order of the map, in which each parent precedes its clones.
 *
 * The users of a shared series become clones of the one that has most of it, among those with the
 * same owner.
 */
export function chooseParents(saved: readonly SavedVolume[]) {
  // The bytes that a volume uses of its oldest shared series.
  const firstBytes = ({ manifest }: SavedVolume) => listShared(manifest)[0]?.bytes ?? 0;
  const ownBytes = ({ manifest }: SavedVolume) => manifest.ownBytes ?? 0;
  const parents = new Map<string, SavedVolume | undefined>();
  const firstUsers = new Map<string, SavedVolume>();
  const compare = (left: SavedVolume, right: SavedVolume) =>
    firstBytes(right) - firstBytes(left) || ownBytes(left) - ownBytes(right);
  for (const volume of saved.toSorted(compare)) {
    const names = listShared(volume.manifest).map(({ name }) => `${volume.manifest.owner} ${name}`);
    // The last name is that of the newest snapshot, which has most in common with the volume.
    const candidates = names.flatMap((name) => firstUsers.get(name) ?? []);
    parents.set(volume.manifest.name, candidates.at(-1));
    for (const name of names) if (!firstUsers.has(name)) firstUsers.set(name, volume);
  }
  return parents;
}

/**
 * Whether a restored volume may become a clone of `volume`. The owners must match, because a
 * provisioner cannot read another owner's ancestors. The parent must have no recorded loss, because
 * the clone would inherit it.
 */
export function canBeParent(
  volume: VolumeRecord,
  clone: { readonly owner: string | undefined; readonly objectSize: number | undefined },
  losses: readonly Loss[],
): boolean {
  if (volume.isRemoving || volume.transfer !== undefined) return false;
  if (losses.some((loss) => concerns(loss, seriesToTarget(volume.name)))) return false;
  return volume.owner === clone.owner && volume.objectSize === clone.objectSize;
}
