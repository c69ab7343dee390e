/** The node service for block volumes. The iSCSI sessions belong to the host's iscsid. */
import type { Initiator } from "../../block/initiator/initiator.ts";
import { type IscsiAccess, parseTargetName } from "../../block/volume/initiators.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { checkCapabilities } from "../protocol/capabilities.ts";
import { formatBlockNodeId } from "../protocol/names.ts";
import { CsiError, type RequestOf } from "../protocol/server.ts";
import { listFeatures, type NODE } from "../protocol/services.ts";
import {
  checkPath,
  createCommonHandlers,
  isRawDevice,
  type NodeHandlers,
  publish,
  requireEntry,
  requireMount,
} from "./common.ts";
import { Disk } from "./disk.ts";
import type { Host, Mount } from "./host.ts";

type StageRequest = RequestOf<typeof NODE, "NodeStageVolume">;

export function createBlockNode(nodeName: string, host: Host, initiator: Initiator): NodeHandlers {
  const nodeId = formatBlockNodeId(nodeName);
  return {
    ...createCommonHandlers(host),
    NodeGetCapabilities: async () =>
      listFeatures("STAGE_UNSTAGE_VOLUME", "GET_VOLUME_STATS", "EXPAND_VOLUME"),
    NodeGetInfo: async () => ({ nodeId }),
    async NodeStageVolume(request) {
      checkCapabilities("block", [request.volumeCapability]);
      checkPath(request.stagingTargetPath);
      const access = readAccess(request, nodeId);
      const device = await initiator.connect(access);
      try {
        await mountDevice(host, device, request);
      } catch (error) {
        // The kubelet does not unstage after a final error, so report one only if nothing remains.
        await initiator.disconnect(access.target).catch(() => {
          throw new CsiError("UNAVAILABLE", messageOf(error));
        });
        throw error;
      }
    },
    async NodeUnstageVolume({ volumeId, stagingTargetPath }) {
      checkPath(stagingTargetPath);
      const target = await findTarget(initiator, volumeId);
      if (target) await abandonIfRevoked(initiator, target);
      await host.unmount(stagingTargetPath);
      if (target) await initiator.disconnect(target);
    },
    async NodePublishVolume(request) {
      const { volumeId, volumeCapability } = request;
      checkCapabilities("block", [volumeCapability]);
      const connection = volumeCapability.block && (await requireConnection(initiator, volumeId));
      await publish(host, request, connection?.device);
    },
    async NodeExpandVolume({ volumeId, volumePath, stagingTargetPath, capacityRange }) {
      const { target, device } = await requireConnection(initiator, volumeId);
      const size = await initiator.rescan(target);
      if (size < (capacityRange?.requiredBytes ?? 0))
        throw new CsiError("UNAVAILABLE", `volume ${volumeId} still has only ${size} bytes`);
      // The pod's own mount may be read-only.
      const mount = (await host.findMount(stagingTargetPath)) ?? (await host.findMount(volumePath));
      await grow(new Disk(host, device, size), mount);
      return { capacityBytes: size };
    },
  };
}

function readAccess({ volumeId, publishContext }: StageRequest, username: string): IscsiAccess {
  const read = (key: string) => requireEntry(publishContext, key);
  const target = read("target");
  if (parseTargetName(target)?.name !== volumeId)
    throw new CsiError("INVALID_ARGUMENT", `${target} is not the target of volume ${volumeId}`);
  const portals = read("portals").split(",");
  return { target, portals, lun: 0, wwid: read("wwid"), username, secret: read("secret") };
}

async function mountDevice(host: Host, device: string, request: StageRequest): Promise<void> {
  const { stagingTargetPath: path, volumeCapability, publishContext } = request;
  if (volumeCapability.mount === null) return;
  const { fsType, mountFlags } = volumeCapability.mount;
  const { access, unwrittenSize } = publishContext;
  const disk = new Disk(host, device, await host.readDeviceSize(device));
  if ((await host.findMount(path)) === undefined) {
    const isReadOnly = access === "read" || mountFlags.includes("ro");
    const type = isReadOnly
      ? await disk.identify()
      : await disk.prepare(fsType === "xfs" ? "xfs" : "ext4", Number(unwrittenSize));
    // A clone has the UUID of its source, and XFS would refuse to mount both.
    const options = [
      ...mountFlags,
      isReadOnly ? "ro" : "rw",
      ...(type === "xfs" ? ["nouuid"] : []),
    ];
    await host.mount(type, device, path, options);
  }
  // A volume can be larger than its source, and then gets no NodeExpandVolume call.
  await grow(disk, await requireMount(host, path));
}

/** For a raw block volume, the kubelet can pass a path that is not a mount point. */
async function grow(disk: Disk, mount: Mount | undefined): Promise<void> {
  if (mount && !isRawDevice(mount) && !mount.options.includes("ro"))
    await disk.grow(mount.type, mount.path);
}

async function findTarget(initiator: Initiator, volumeId: string): Promise<string | undefined> {
  return (await initiator.listTargets()).find((each) => parseTargetName(each)?.name === volumeId);
}

async function requireConnection(initiator: Initiator, volumeId: string) {
  const target = await findTarget(initiator, volumeId);
  const device = target && (await initiator.findDevice(target));
  if (target && device) return { target, device };
  throw new CsiError("NOT_FOUND", `volume ${volumeId} is not staged on this node`);
}

/** Unmounting would wait for an unreachable target. Cached writes are dropped only once fenced. */
async function abandonIfRevoked(initiator: Initiator, target: string): Promise<void> {
  if (await initiator.isReachable(target)) return;
  if (!(await initiator.isRevoked(target)))
    throw new CsiError("UNAVAILABLE", `no server of ${target} is reachable; see kelp status`);
  await initiator.abandon(target);
}
