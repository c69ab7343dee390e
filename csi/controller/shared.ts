/** The controller service for shared volumes. Each is a file system whose quota is its size. */
import type { FileSystemEntry } from "../../admin/view/file-system-schemas.ts";
import { checkCapabilities } from "../protocol/capabilities.ts";
import { isVolumeId, parseSharedNodeId, volumeIdOf } from "../protocol/names.ts";
import { CsiError, type RequestOf } from "../protocol/server.ts";
import { type CONTROLLER, listFeatures } from "../protocol/services.ts";
import { type AdminClient, ignoreRemoved, ignoreStatus } from "./admin-client.ts";
import {
  COMMON_FEATURES,
  type ControllerHandlers,
  checkParameters,
  chooseSize,
  createQueries,
  isInRange,
  resolveAddress,
  throwAttached,
  throwNotFound,
} from "./common.ts";

const MIN_SIZE = 1 << 20;
const MAX_SIZE = Number.MAX_SAFE_INTEGER;

/** Pods run as any user, and the kubelet and many images change the owner of their volume. */
const EXPORT_OPTIONS = { squashesRoot: false, trustsLoopback: false, root: { mode: 0o777 } };

export function createSharedController(api: AdminClient): ControllerHandlers {
  return {
    ...createQueries(api, "shared", requireFileSystem),
    ControllerGetCapabilities: async () => listFeatures(...COMMON_FEATURES),
    async CreateVolume(request) {
      const { name, maxBytes } = await createFileSystem(api, request);
      return { volume: { volumeId: name, capacityBytes: maxBytes } };
    },
    async DeleteVolume({ volumeId }) {
      const fileSystem = await findFileSystem(api, volumeId);
      if (fileSystem === undefined) return;
      const [grant] = fileSystem.grants;
      if (grant !== undefined) throwAttached(volumeId, grant.host);
      await api.remove("DELETE /file-systems/:name", { name: volumeId });
    },
    async ControllerPublishVolume({ volumeId: name, nodeId, volumeCapability }) {
      checkCapabilities("shared", [volumeCapability]);
      const { host, addresses } = parseSharedNodeId(nodeId) ?? throwNotFound("node", nodeId);
      const fileSystem = await requireFileSystem(api, name);
      const server = await resolveAddress(chooseMountAddress(fileSystem), 4);
      await api.request("PUT /file-systems/:name/grants/:host", { name, host, addresses });
      return { publishContext: { server } };
    },
    async ControllerUnpublishVolume({ volumeId: name, nodeId }) {
      if (!isVolumeId(name)) return;
      // An empty node ID means all nodes.
      const grants = nodeId
        ? [parseSharedNodeId(nodeId)]
        : (await findFileSystem(api, name))?.grants;
      for (const grant of grants ?? [])
        if (grant)
          await api.remove("DELETE /file-systems/:name/grants/:host", { name, host: grant.host });
    },
    async ControllerExpandVolume({ volumeId, capacityRange }) {
      const current = (await requireFileSystem(api, volumeId)).maxBytes;
      const maxBytes = chooseSize(capacityRange, Math.max(current, MIN_SIZE), MAX_SIZE, 0);
      // 0 means that an operator has removed the quota.
      if (current > 0 && maxBytes > current)
        await api.request("PATCH /file-systems/:name", { name: volumeId, maxBytes });
      return { capacityBytes: maxBytes };
    },
  };
}

async function findFileSystem(api: AdminClient, id: string): Promise<FileSystemEntry | undefined> {
  if (!isVolumeId(id)) return undefined;
  return await ignoreRemoved(api.request("GET /file-systems/:name", { name: id }));
}

async function requireFileSystem(api: AdminClient, id: string): Promise<FileSystemEntry> {
  return (await findFileSystem(api, id)) ?? throwNotFound("volume", id);
}

async function createFileSystem(
  api: AdminClient,
  request: RequestOf<typeof CONTROLLER, "CreateVolume">,
) {
  const { capacityRange, parameters } = request;
  checkCapabilities("shared", request.volumeCapabilities);
  if (request.volumeContentSource)
    throw new CsiError("INVALID_ARGUMENT", "shared volumes do not support snapshots or clones");
  const { pool, group, clients = "" } = checkParameters(parameters, ["pool", "group", "clients"]);
  const name = volumeIdOf(request.name);
  const creation = api.request("POST /file-systems", {
    ...EXPORT_OPTIONS,
    name,
    pool,
    group,
    clients: clients.match(/[^\s,]+/g) ?? [],
    maxBytes: chooseSize(capacityRange, MIN_SIZE, MAX_SIZE),
  });
  const entry =
    (await ignoreStatus("ALREADY_EXISTS", creation)) ?? (await findFileSystem(api, name));
  const isSame =
    entry && (pool ?? entry.pool) === entry.pool && (group ?? entry.group) === entry.group;
  if (isSame && isInRange(entry.maxBytes, capacityRange)) return entry;
  throw new CsiError(
    "ALREADY_EXISTS",
    `file system ${name} already exists with another owner, size, pool or group`,
  );
}

/** A mount cannot move to another address. Under Helm, a group's servers advertise one Service. */
function chooseMountAddress({ floatingAddress, servers, group }: FileSystemEntry): string {
  if (floatingAddress !== undefined) return floatingAddress;
  const [address, ...others] = new Set(servers.map((server) => server.address));
  if (address === undefined)
    throw new CsiError("UNAVAILABLE", `no NFS server of group ${group} is running`);
  if (others.length === 0) return address;
  throw new CsiError(
    "FAILED_PRECONDITION",
    `the NFS servers of group ${group} have no common address, so mounts would hang after a failover; add a floating address with kelp endpoint set --address`,
  );
}
