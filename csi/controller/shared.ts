/** The controller service for shared volumes. Each is a file system whose quota is its size. */
import { setTimeout as delay } from "node:timers/promises";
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
import {
  createSnapshotHandlers,
  listSnapshots,
  requireSnapshot,
  splitId,
} from "./shared-snapshots.ts";

const MIN_SIZE = 1 << 20;
const MAX_SIZE = Number.MAX_SAFE_INTEGER;
const CLONE_WAIT_MS = 20_000;
const CLONE_POLL_MS = 500;

/** Pods run as any user, and the kubelet and many images change the owner of their volume. */
const EXPORT_OPTIONS = { squashesRoot: false, trustsLoopback: false };
const ROOT = { mode: 0o777 };

export function createSharedController(api: AdminClient): ControllerHandlers {
  return {
    ...createQueries(api, "shared", requireFileSystem),
    ...createSnapshotHandlers(api),
    ControllerGetCapabilities: async () => listFeatures(...COMMON_FEATURES),
    async CreateVolume(request) {
      const entry = await ensureFileSystem(api, request);
      if (entry.isCloning) await waitForClone(api, entry.name);
      const contentSource = request.volumeContentSource;
      return { volume: { volumeId: entry.name, capacityBytes: entry.maxBytes, contentSource } };
    },
    async DeleteVolume({ volumeId }) {
      const fileSystem = await findFileSystem(api, volumeId);
      if (fileSystem === undefined) return;
      const [grant] = fileSystem.grants;
      if (grant !== undefined) throwAttached(volumeId, grant.host);
      // A snapshot is a part of its file system. The orchestrator retries until the last one is gone.
      const mayHaveSnapshots = !fileSystem.usage || fileSystem.usage.snapshotBytes !== undefined;
      if (mayHaveSnapshots && (await listSnapshots(api, volumeId)).length > 0)
        throw new CsiError("FAILED_PRECONDITION", `volume ${volumeId} still has snapshots`);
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

async function ensureFileSystem(
  api: AdminClient,
  request: RequestOf<typeof CONTROLLER, "CreateVolume">,
) {
  const { capacityRange, parameters } = request;
  checkCapabilities("shared", request.volumeCapabilities);
  const origin = request.volumeContentSource?.snapshot?.snapshotId;
  if (request.volumeContentSource && origin === undefined)
    throw new CsiError("INVALID_ARGUMENT", "the source of a shared volume must be a snapshot");
  const { pool, group, clients = "" } = checkParameters(parameters, ["pool", "group", "clients"]);
  const name = volumeIdOf(request.name);
  const ranges: string[] = clients.match(/[^\s,]+/g) ?? [];
  const create = async () => {
    const usedBytes = origin === undefined ? 0 : (await requireSnapshot(api, origin)).sizeBytes;
    const maxBytes = chooseSize(capacityRange, Math.max(MIN_SIZE, usedBytes), MAX_SIZE);
    const settings = { ...EXPORT_OPTIONS, pool, group, maxBytes, clients: ranges };
    if (origin === undefined)
      return await api.request("POST /file-systems", { ...settings, name, root: ROOT });
    const input = { ...settings, ...splitId(origin), clone: name, isReadOnly: false };
    return await api.request("POST /file-systems/:name/snapshots/:snapshot/clones", input);
  };
  // A retry must succeed even if the snapshot has been deleted in the meantime.
  const entry =
    (await findFileSystem(api, name)) ??
    (await ignoreStatus("ALREADY_EXISTS", create())) ??
    (await findFileSystem(api, name));
  const isSame =
    entry && (pool ?? entry.pool) === entry.pool && (group ?? entry.group) === entry.group;
  if (isSame && entry.origin === origin && isInRange(entry.maxBytes, capacityRange)) return entry;
  throw new CsiError(
    "ALREADY_EXISTS",
    `file system ${name} already exists with another owner, size, pool, group or source`,
  );
}

/** ABORTED tells the orchestrator that the creation continues, and that it should ask again. */
async function waitForClone(api: AdminClient, name: string): Promise<void> {
  for (let waitedMs = 0; waitedMs < CLONE_WAIT_MS; waitedMs += CLONE_POLL_MS) {
    await delay(CLONE_POLL_MS);
    if (!(await requireFileSystem(api, name)).isCloning) return;
  }
  throw new CsiError("ABORTED", `the files are still being copied; see kelp fs info ${name}`);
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
