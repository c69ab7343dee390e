/**
 * Brings the map in a restored tree up to date from the OSDs, and continues it (invariant L10).
 *
 * An OSD that finds a gap in the epochs discards its PGs, so the recovered history must lead from
 * every OSD's stored map to the newest one, without skipping a number.
 *
 * The tree is the znode tree that recover.ts has restored from a snapshot. Call `mergeOsdMaps`
 * first, and then `continueMap`.
 */
import { assert } from "../../cluster/base/assert.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { writeCheckpoint } from "../../cluster/coordination/checkpoint.ts";
import { epochNode } from "../../cluster/coordination/map-nodes.ts";
import { MapPublisher } from "../../cluster/coordination/map-publisher.ts";
import { readEpochNode, readNewestMap } from "../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { RECOVERY_AUTHOR } from "../../cluster/coordination/recoveries.ts";
import { requireBaselineFeatures } from "../../cluster/map/features.ts";
import { diffMaps, nextEpoch, toIncremental } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import { encode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { Acl } from "../../cluster/zookeeper/protocol/acl.ts";
import { ANY_VERSION } from "../../cluster/zookeeper/protocol/records.ts";
import { downFields, withOsds } from "../../controller/edit/osd-edits.ts";
import { splitPoolsToLimit } from "../../controller/edit/pg-split.ts";
import {
  type Incrementals,
  readStoredIncrementals,
  tryApply,
  writeIncremental,
} from "./map-history.ts";
import type { OsdExtract } from "./osd-extract.ts";

/**
 * Epochs that the lost monitors may have published after the newest one that an OSD stored. The
 * margin is small, because every OSD has to persist each skipped epoch.
 */
export const EPOCH_MARGIN = 100;
/**
 * Pool IDs to skip, because the lost monitors may have issued some after the newest known epoch.
 */
const POOL_ID_MARGIN = 1_000;

/**
 * Takes the place of the controller's leadership check in each write, and always passes. That is
 * safe because the recovery is the tree's only writer.
 */
const CHECK = { type: "check", path: PATHS.cluster, version: ANY_VERSION } as const;

export interface TreeAccess {
  readonly client: ZooKeeperClient;
  readonly acl: readonly Acl[];
  readonly machine: RandomSource;
}

export interface MergedMap {
  readonly map: OsdMap;
  /** OSDs whose next epochs are lost. They will discard their PGs and be backfilled. */
  readonly stranded: readonly { readonly osd: OsdId; readonly epoch: Epoch }[];
}

/**
 * Writes the OSDs' incrementals to the tree, and their newest map if it is newer than the tree's.
 * Throws MAP_CORRUPT if the OSDs and the tree do not share one history, or if no OSD can catch up.
 * The tree may already be changed then.
 */
export async function mergeOsdMaps(
  { client, acl, machine }: TreeAccess,
  extracts: readonly OsdExtract[],
): Promise<MergedMap> {
  const osds = extracts
    .flatMap(({ map, ...extract }) => (map === undefined ? [] : [{ ...extract, map }]))
    .sort((left, right) => left.map.epoch - right.map.epoch);
  const records = await readStoredIncrementals(client);
  for (const record of osds.flatMap(({ incrementals }) => incrementals)) {
    if (records.get(record.epoch)?.digest === record.digest) continue;
    records.set(record.epoch, record);
    await writeIncremental(client, record, machine);
  }
  const newest = osds.at(-1)?.map;
  if (newest !== undefined && newest.epoch > (await readEpochNode(client)).epoch) {
    await writeCheckpoint({ client, check: CHECK }, newest, acl);
    const node = { epoch: newest.epoch, digest: newest.digest, checkpoint: newest.epoch };
    await client.setData(PATHS.mapEpoch, encode(epochNode, node));
  }
  const { map } = await readNewestMap(client);
  requireBaselineFeatures("the recovered cluster", map);
  // Ignore the extracts of OSDs that have since been removed or replaced.
  const members = osds.filter(({ osd, uuid }) => map.osds.get(osd)?.uuid === uuid);
  const stranded = members.filter((member) => !canCatchUp(member, records, map));
  if (stranded.length === members.length) {
    const message = `none of the OSDs has a map that leads to epoch ${map.epoch}`;
    throw new ClusterError("MAP_CORRUPT", message);
  }
  return { map, stranded: stranded.map(({ osd, map: { epoch } }) => ({ osd, epoch })) };
}

/**
 * Whether `records` lead from the OSD's map to `newest`. Returns false if an incremental is
 * missing, and throws MAP_CORRUPT if the histories differ.
 */
function canCatchUp(
  { osd, map: start }: { readonly osd: OsdId; readonly map: OsdMap },
  records: Incrementals,
  newest: OsdMap,
): boolean {
  let map: OsdMap | undefined = start;
  while (map !== undefined && map.epoch < newest.epoch) {
    const record = records.get(map.epoch + 1);
    if (record === undefined) return false;
    map = tryApply(map, record);
  }
  if (map?.digest === newest.digest) return true;
  throw new ClusterError(
    "MAP_CORRUPT",
    `epoch ${start.epoch} of osd.${osd} and epoch ${newest.epoch} belong to different histories; ` +
      "leave out any OSD or snapshot that an earlier recovery left out",
  );
}

/**
 * Publishes the epochs that follow the recovered map, and returns the last one. The first raises
 * up_thru, the next ones are empty, and the last marks all OSDs down.
 */
export async function continueMap({ client, acl, machine }: TreeAccess): Promise<Epoch> {
  const { randomBytes } = machine;
  const newest = await readNewestMap(client);
  const publisher = new MapPublisher({
    client,
    check: CHECK,
    newest,
    acl,
    log: SILENT_LOG,
    randomBytes,
  });
  let { map } = newest;
  // Publishes `edited` as the next epoch, even if nothing has changed, and advances `map`.
  const publish = async (edited: OsdMap, what: string): Promise<void> => {
    const diff = diffMaps(map, edited);
    map = diff?.map ?? { ...map, epoch: nextEpoch(map) };
    const record = {
      epoch: map.epoch,
      wallMs: Math.floor(client.clock.wallMs()),
      controller: RECOVERY_AUTHOR,
      causes: [{ author: RECOVERY_AUTHOR, what }],
      requests: [],
      entries: toIncremental(diff?.changes ?? []),
      digest: map.digest,
    };
    const undo = { epoch: map.epoch, undoEntries: [] };
    const outcome = await publisher.publish({ map, record, undo });
    assert(outcome === "published", "the recovery must be the map's only writer");
  };
  const upOsds = [...map.osds].flatMap(([osd, { up }]) => (up ? [osd] : []));
  // A primary accepts writes as soon as it sees its up_thru, possibly before any OSD has stored
  // that epoch. Peering must therefore assume that every current interval accepted writes.
  const upThru = map.epoch;
  const alive = upOsds.map((osd) => [osd, { upThru }] as const);
  await publish(withOsds(map, alive), "recovered the map from the OSDs");
  while (map.epoch < newest.map.epoch + EPOCH_MARGIN) {
    await publish(map, "skipped: the lost monitors may have used this epoch");
  }
  const down = upOsds.map((osd) => [osd, downFields(map)] as const);
  const poolIdMax = map.poolIdMax + POOL_ID_MARGIN;
  // Take the next step of any PG split. An OSD splits its PGs before it stores the epoch, so it may
  // be a step ahead of every map.
  const resumed = splitPoolsToLimit({ ...withOsds(map, down), poolIdMax });
  await publish(resumed, "marked all OSDs down after the recovery");
  await publisher.idle();
  return map.epoch;
}
