/**
 * The controller service for block volumes.
 *
 * A CSI snapshot must outlive its volume, whereas Kelp's snapshots are removed with theirs. It is
 * therefore a clone that is never attached.
 */
import type { VolumeEntry, VolumePage } from "../../admin/view/volume-schemas.ts";
import { MAX_VOLUME_SIZE, SNAPSHOT_PREFIX } from "../../block/volume/record.ts";
import { checkCapabilities, isReaderOnly } from "../protocol/capabilities.ts";
import {
  isBlockNodeId,
  isSnapshotId,
  isVolumeId,
  snapshotIdOf,
  volumeIdOf,
} from "../protocol/names.ts";
import { CsiError, type RequestOf } from "../protocol/server.ts";
import { type CONTROLLER, type ContentSource, listFeatures } from "../protocol/services.ts";
import { type AdminClient, ignoreRemoved } from "./admin-client.ts";
import {
  COMMON_FEATURES,
  type ControllerHandlers,
  checkParameters,
  chooseSize,
  createQueries,
  isInRange,
  pageSnapshots,
  resolveAddress,
  throwAttached,
  throwNotFound,
  toSnapshot,
} from "./common.ts";

const MIN_SIZE = 16 << 20;
/** mkfs.xfs refuses file systems below 300 MiB. */
const MIN_XFS_SIZE = 320 << 20;

type Request<M extends keyof typeof CONTROLLER.methods> = RequestOf<typeof CONTROLLER, M>;

export function createBlockController(api: AdminClient): ControllerHandlers {
  return {
    ...createQueries(api, "block", requireVolume),
    ControllerGetCapabilities: async () =>
      listFeatures(...COMMON_FEATURES, "CLONE_VOLUME", "PUBLISH_READONLY"),
    async CreateVolume(request) {
      const { name: volumeId, size: capacityBytes } = await createVolume(api, request);
      return { volume: { volumeId, capacityBytes, contentSource: request.volumeContentSource } };
    },
    async DeleteVolume({ volumeId }) {
      if (!isVolumeId(volumeId)) return;
      // A node that has lost its sessions may still have the volume mounted.
      const [grant] = (await findVolume(api, volumeId))?.initiators ?? [];
      if (grant !== undefined) throwAttached(volumeId, grant.initiator);
      await api.remove("DELETE /volumes/:volume", { volume: volumeId });
    },
    ControllerPublishVolume: async (request) => ({ publishContext: await publish(api, request) }),
    async ControllerUnpublishVolume({ volumeId: volume, nodeId }) {
      if (!isVolumeId(volume)) return;
      // An empty node ID means all nodes.
      const grants = nodeId ? [{ initiator: nodeId }] : (await findVolume(api, volume))?.initiators;
      for (const { initiator } of grants ?? [])
        if (isBlockNodeId(initiator))
          await api.remove("DELETE /volumes/:volume/initiators/:initiator", { volume, initiator });
    },
    async ControllerExpandVolume({ volumeId, capacityRange }) {
      const volume = await requireVolume(api, volumeId);
      const size = chooseSize(capacityRange, volume.size, MAX_VOLUME_SIZE, 0);
      if (size > volume.size)
        await api.request("PATCH /volumes/:volume", { volume: volumeId, size });
      return { capacityBytes: size, nodeExpansionRequired: true };
    },
    async CreateSnapshot({ name, sourceVolumeId: source }) {
      if (!isVolumeId(source)) throwNotFound("volume", source);
      const volume = snapshotIdOf(name);
      const clone = await api.request("PUT /volumes/:volume", { volume, source });
      return { snapshot: toSnapshot(clone) };
    },
    async DeleteSnapshot({ snapshotId }) {
      if (isSnapshotId(snapshotId))
        await api.remove("DELETE /volumes/:volume", { volume: snapshotId });
    },
    ListSnapshots: (request) => pageSnapshots(request, isSnapshotId, scanSnapshots(api, request)),
  };
}

function findVolume(api: AdminClient, volume: string) {
  return ignoreRemoved(api.request("GET /volumes/:volume", { volume }));
}

async function requireVolume(api: AdminClient, id: string): Promise<VolumeEntry> {
  const volume = isVolumeId(id) && (await findVolume(api, id));
  return volume || throwNotFound("volume", id);
}

async function findSnapshot(api: AdminClient, id: string): Promise<VolumeEntry | undefined> {
  return isSnapshotId(id) ? await findVolume(api, id) : undefined;
}

async function requireSource(api: AdminClient, { snapshot, volume }: ContentSource) {
  if (volume) return await requireVolume(api, volume.volumeId);
  if (!snapshot) throw new CsiError("INVALID_ARGUMENT", "unsupported kind of content source");
  const id = snapshot.snapshotId;
  return (await findSnapshot(api, id)) ?? throwNotFound("snapshot", id);
}

async function createVolume(api: AdminClient, request: Request<"CreateVolume">) {
  const { name, capacityRange, volumeCapabilities, volumeContentSource: content } = request;
  checkCapabilities("block", volumeCapabilities);
  const { pool } = checkParameters(request.parameters, ["pool"]);
  const source = content?.volume?.volumeId ?? content?.snapshot?.snapshotId;
  const volume = volumeIdOf(name);
  // A retry must succeed even if the source has grown or been deleted in the meantime.
  const existing = await findVolume(api, volume);
  if (existing !== undefined) {
    const isSame = existing.origin === source && (pool ?? existing.pool) === existing.pool;
    if (isSame && isInRange(existing.size, capacityRange)) return existing;
    throw new CsiError(
      "ALREADY_EXISTS",
      `volume ${existing.name} already exists with another size, pool or source`,
    );
  }
  const usesXfs = volumeCapabilities.some(({ mount }) => mount?.fsType === "xfs");
  const sourceSize = content ? (await requireSource(api, content)).size : 0;
  const minSize = Math.max(sourceSize, usesXfs ? MIN_XFS_SIZE : MIN_SIZE);
  const size = chooseSize(capacityRange, minSize, MAX_VOLUME_SIZE);
  return await api.request("PUT /volumes/:volume", { volume, size, pool, source });
}

async function publish(api: AdminClient, request: Request<"ControllerPublishVolume">) {
  const { volumeId: volume, nodeId: initiator, volumeCapability } = request;
  checkCapabilities("block", [volumeCapability]);
  if (!isBlockNodeId(initiator)) throwNotFound("node", initiator);
  const { origin } = await requireVolume(api, volume);
  const access = request.readonly || isReaderOnly(volumeCapability) ? "read" : "write";
  // A copy of a mounted file system has to replay its journal, even for a read-only mount.
  const needsReplay = volumeCapability.mount !== null && origin !== undefined;
  const { target, portals, wwid, secret } = await api.request(
    "PUT /volumes/:volume/initiators/:initiator",
    { volume, initiator, access: needsReplay ? "write" : access, isExclusive: true },
  );
  const addresses = await Promise.all(portals.map((portal) => resolveAddress(portal)));
  // Read this after the grant, when no other node can write (invariant K1).
  const { size, isUnwritten } = await api.request("GET /volumes/:volume", { volume });
  const context = { target, portals: addresses.join(), wwid, secret, access };
  return isUnwritten ? { ...context, unwrittenSize: `${size}` } : context;
}

async function* scanSnapshots(api: AdminClient, request: Request<"ListSnapshots">) {
  if (request.snapshotId) {
    const volume = await findSnapshot(api, request.snapshotId);
    if (volume !== undefined) yield toSnapshot(volume);
    return;
  }
  for (let after: string | undefined = request.startingToken; after !== undefined;) {
    const page: VolumePage = await api.request("GET /volumes", { prefix: SNAPSHOT_PREFIX, after });
    for (const volume of page.volumes)
      if (isSnapshotId(volume.name) && volume.state !== "removing") yield toSnapshot(volume);
    after = page.next;
  }
}
