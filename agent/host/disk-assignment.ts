/**
 * Decides which OSD runs on each disk of a rejoining host (invariants N14 and O14).
 *
 * A disk that holds one of the host's OSDs keeps it. Empty disks replace the host's absent OSDs,
 * those that are on none of its disks. Any further empty disks become new OSDs.
 */
import { previewDisk, requireSoundPeers } from "../../admin/cluster/replace-osd.ts";
import type { OperationContext } from "../../admin/core/context.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import { refusalError } from "../../cluster/base/operation-error.ts";
import { MAX_DISKS_PER_JOIN } from "../../cluster/coordination/host-store.ts";
import { requireNoRotation } from "../../cluster/coordination/key-rotation.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { findOsdByUuid } from "../../controller/membership/boot.ts";
import { deviceWeights } from "../../controller/stats/osd-df.ts";
import { type Applicant, deriveStores, type EmptyDisk } from "./join-protocol.ts";

interface Assignment {
  readonly uuid: string;
  /** Undefined if the disk becomes a new OSD. */
  readonly osd: OsdId | undefined;
  /** The store to create. It is set if the disk is empty, and the map does not have its UUID yet. */
  readonly store: EmptyDisk | undefined;
}

/**
 * Returns one assignment per disk, in the applicant's order, or throws a refusal. `owned` has the
 * host's OSDs. Changes nothing in the cluster. Errors name disks by UUID, for which the host
 * substitutes their paths.
 */
export async function assignDisks(
  context: OperationContext,
  map: OsdMap,
  owned: OsdMap["osds"],
  applicant: Applicant,
) {
  const disks = matchStores(map, owned, applicant);
  const empty = disks.flatMap(({ uuid, store }) => (store ? [{ uuid, bytes: store.bytes }] : []));
  if (empty.length === 0) return disks;
  await requireNoRotation(context.session, "add an empty disk");
  // The largest disk goes to the largest OSD, so that the least data moves.
  const weights = deviceWeights(map.crush);
  const absent = [...owned.keys()].filter((osd) => !disks.some((disk) => disk.osd === osd));
  absent.sort((left, right) => (weights.get(right) ?? 0) - (weights.get(left) ?? 0));
  empty.sort((left, right) => right.bytes - left.bytes);
  if (empty.length > absent.length && !applicant.roles.includes("osd"))
    throw refusalError("the token does not grant the osd role", "Omit the additional disks.");
  const force = applicant.replacement?.force === true;
  const replacedByUuid = new Map<string, OsdId>();
  for (const [index, osd] of absent.entries()) {
    const disk = empty[index];
    if (disk === undefined) break;
    await requireReplaceable(context, osd);
    await requireSoundPeers(context, map, osd);
    await previewDisk(context, map, { osd, disk: disk.uuid, bytes: disk.bytes, force });
    replacedByUuid.set(disk.uuid, osd);
  }
  return disks.map((disk) => ({ ...disk, osd: disk.osd ?? replacedByUuid.get(disk.uuid) }));
}

/**
 * Throws if the OSD may not be replaced. Never give this command a `store`: with one, it destroys
 * the OSD, and without one it only checks.
 */
async function requireReplaceable(context: OperationContext, osd: OsdId): Promise<void> {
  await context.execute({ type: "osdReplace", osd });
}

/** Looks up each disk's UUID in the map. Throws if the host may not use one of the disks. */
function matchStores(map: OsdMap, owned: OsdMap["osds"], applicant: Applicant): Assignment[] {
  const { stores = [], hostSecret, replacement } = applicant;
  const derived = deriveStores({ hostSecret, disks: MAX_DISKS_PER_JOIN });
  return stores.map((uuid, index) => {
    const refuse = (problem: string, hint = "Omit it from --disk.") =>
      refusalError(`${uuid} ${problem}`, hint);
    if (stores.indexOf(uuid) !== index)
      throw refuse("and another disk hold the same OSD", "Omit the outdated copy.");
    const store = replacement?.emptyDisks.find((each) => each.uuid === uuid);
    const osd = findOsdByUuid(map, uuid);
    if (osd === undefined) {
      // A new store's UUID must derive from the host's secret, so that the host cannot choose it.
      if (store && derived.includes(uuid)) return { uuid, osd, store };
      throw refuse("holds an OSD that was removed, destroyed or replaced");
    }
    if (!owned.has(osd))
      throw refuse(
        `holds osd.${osd} of another host`,
        "Omit it, and use kelp disk add afterwards.",
      );
    // An empty disk may have a known UUID only if an interrupted rejoin has registered it. That
    // store has never booted, so its `born` is 0 (invariant O28).
    if (store && owned.get(osd)?.born !== 0) throw refuse(`lacks the data of osd.${osd}`);
    return { uuid, osd, store: undefined };
  });
}
