/** The node service for shared volumes, which it mounts over NFSv4.1. */

import { parseAddress } from "../../cluster/net/address.ts";
import { checkCapabilities, isReaderOnly } from "../protocol/capabilities.ts";
import { formatSharedNodeId, isVolumeId, MAX_NODE_ADDRESSES } from "../protocol/names.ts";
import { CsiError } from "../protocol/server.ts";
import { listFeatures } from "../protocol/services.ts";
import {
  checkPath,
  createCommonHandlers,
  type NodeHandlers,
  publish,
  requireEntry,
} from "./common.ts";
import type { Host } from "./host.ts";

/** The storage class's mount options follow these, and so override them. */
const MOUNT_OPTIONS = ["vers=4.1", "hard", "nosuid", "nodev"];

export function createSharedNode(nodeName: string, host: Host): NodeHandlers {
  return {
    ...createCommonHandlers(host),
    NodeGetCapabilities: async () => listFeatures("STAGE_UNSTAGE_VOLUME", "GET_VOLUME_STATS"),
    NodeGetInfo: async () => ({
      nodeId: formatSharedNodeId(nodeName, await listSourceAddresses(host)),
    }),
    async NodeStageVolume({ volumeId, publishContext, stagingTargetPath: path, volumeCapability }) {
      checkCapabilities("shared", [volumeCapability]);
      checkPath(path);
      if (!isVolumeId(volumeId))
        throw new CsiError("NOT_FOUND", `volume ${volumeId} does not exist`);
      const server = parseAddress(requireEntry(publishContext, "server"));
      if ((await host.findMount(path)) !== undefined) return;
      await host.mount("nfs4", `${server.host}:/${volumeId}`, path, [
        ...MOUNT_OPTIONS,
        ...(volumeCapability.mount?.mountFlags ?? []),
        ...(isReaderOnly(volumeCapability) ? ["ro"] : []),
        `addr=${server.host}`,
        `port=${server.port}`,
      ]);
    },
    async NodeUnstageVolume({ stagingTargetPath }) {
      checkPath(stagingTargetPath);
      await host.unmount(stagingTargetPath);
    },
    async NodePublishVolume(request) {
      checkCapabilities("shared", [request.volumeCapability]);
      await publish(host, request);
    },
  };
}

/** An element of the output of `ip -json address`. */
interface Link {
  readonly operstate?: string;
  readonly addr_info?: readonly { readonly local?: string; readonly prefixlen?: number }[];
}

/**
 * Lists the addresses from which the server may see this node connect. Which one it is depends on
 * the route, which changes with a failover: an overlay network uses that of its tunnel or bridge.
 */
async function listSourceAddresses(host: Host): Promise<string[]> {
  const { stdout } = await host.run("ip", ["-json", "-4", "address", "show", "primary"]);
  const addresses = (JSON.parse(stdout) as Link[])
    // kube-proxy's IPVS mode assigns the addresses of all Services to a link that is down.
    .filter(({ operstate }) => operstate !== "DOWN")
    .map(({ addr_info = [] }) =>
      addr_info.filter(({ local }) => local && !/^(?:127|169\.254)\./.test(local)),
    )
    // A link's further /32 addresses are virtual ones, which move between nodes.
    .flatMap((entries) => entries.filter(({ prefixlen }, index) => index === 0 || prefixlen !== 32))
    .flatMap(({ local }) => local ?? []);
  if (addresses.length === 0) throw new CsiError("UNAVAILABLE", "this node has no IPv4 address");
  return [...new Set(addresses)].slice(0, MAX_NODE_ADDRESSES);
}
