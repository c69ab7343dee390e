/** The parts of the controller service that both drivers share. */
import { lookup } from "node:dns/promises";
import type { VolumeEntry } from "../../admin/view/volume-schemas.ts";
import { BLOCK_SERVICE } from "../../block/volume/environment.ts";
import { formatAddress, parseAddress } from "../../cluster/net/address.ts";
import { FS_SERVICE } from "../../fs/catalog/environment.ts";
import { type DriverKind, findUnsupported } from "../protocol/capabilities.ts";
import type { StringMap } from "../protocol/protobuf.ts";
import { CsiError, type Handlers, type RequestOf } from "../protocol/server.ts";
import type { CapacityRange, CONTROLLER, Snapshot } from "../protocol/services.ts";
import type { AdminClient } from "./admin-client.ts";

export type ControllerHandlers = Handlers<typeof CONTROLLER>;

export const COMMON_FEATURES = [
  "CREATE_DELETE_VOLUME",
  "PUBLISH_UNPUBLISH_VOLUME",
  "GET_CAPACITY",
  "EXPAND_VOLUME",
  "CREATE_DELETE_SNAPSHOT",
  "LIST_SNAPSHOTS",
] as const;

const SERVICES = { block: BLOCK_SERVICE, shared: FS_SERVICE };
const DEFAULT_SIZE = 2 ** 30;
const SIZE_UNIT = 4_096;
const MAX_LISTED_SNAPSHOTS = 1_000;

export function createQueries(
  api: AdminClient,
  kind: DriverKind,
  requireVolume: (api: AdminClient, id: string) => Promise<unknown>,
): ControllerHandlers {
  return {
    async ValidateVolumeCapabilities({ volumeId, volumeCapabilities }) {
      await requireVolume(api, volumeId);
      const message = findUnsupported(kind, volumeCapabilities);
      return message === undefined ? { confirmed: { volumeCapabilities } } : { message };
    },
    async GetCapacity({ parameters: { pool = SERVICES[kind].poolName } }) {
      const { availableBytes } = await api.request("GET /capacity", { pool });
      return { availableCapacity: availableBytes };
    },
  };
}

/** `snapshots` starts after the request's token, which is a snapshot ID. */
export async function pageSnapshots(
  { maxEntries, startingToken, sourceVolumeId }: RequestOf<typeof CONTROLLER, "ListSnapshots">,
  isValidId: (id: string) => boolean,
  snapshots: AsyncIterable<Snapshot> | Iterable<Snapshot>,
) {
  if (maxEntries < 0) throw new CsiError("INVALID_ARGUMENT", "maxEntries must not be negative");
  if (startingToken && !isValidId(startingToken))
    throw new CsiError("ABORTED", `invalid starting token ${JSON.stringify(startingToken)}`);
  const limit = Math.min(maxEntries || MAX_LISTED_SNAPSHOTS, MAX_LISTED_SNAPSHOTS);
  const entries: { snapshot: Snapshot }[] = [];
  for await (const snapshot of snapshots) {
    if (sourceVolumeId && snapshot.sourceVolumeId !== sourceVolumeId) continue;
    if (entries.length === limit)
      return { entries, nextToken: entries.at(-1)?.snapshot.snapshotId };
    entries.push({ snapshot });
  }
  return { entries };
}

type SnapshotFields = Pick<VolumeEntry, "name" | "size" | "origin" | "createdMs">;

export function toSnapshot({ name, size, origin = "", createdMs }: SnapshotFields) {
  return {
    snapshotId: name,
    sourceVolumeId: origin,
    sizeBytes: size,
    creationTime: { seconds: Math.floor(createdMs / 1_000), nanos: (createdMs % 1_000) * 1e6 },
    readyToUse: true,
  };
}

export function throwNotFound(kind: "volume" | "snapshot" | "node", id: string): never {
  throw new CsiError("NOT_FOUND", `${kind} ${JSON.stringify(id)} does not exist`);
}

export function throwAttached(volumeId: string, node: string): never {
  throw new CsiError("FAILED_PRECONDITION", `volume ${volumeId} is attached to ${node}`);
}

/** Rejects a misspelled parameter. Those with a slash belong to the orchestrator. */
export function checkParameters(parameters: StringMap, known: readonly string[]): StringMap {
  const unknown = Object.keys(parameters).find((key) => !known.includes(key) && !key.includes("/"));
  if (unknown === undefined) return parameters;
  throw new CsiError(
    "INVALID_ARGUMENT",
    `unknown storage class parameter ${JSON.stringify(unknown)}; expected ${known.join(", ")}`,
  );
}

export function isInRange(size: number, range: CapacityRange | null): boolean {
  return size >= (range?.requiredBytes ?? 0) && size <= (range?.limitBytes || size);
}

export function chooseSize(
  range: CapacityRange | null,
  min: number,
  max: number,
  defaultSize = DEFAULT_SIZE,
): number {
  const { requiredBytes = 0, limitBytes = 0 } = range ?? {};
  if (requiredBytes < 0 || limitBytes < 0)
    throw new CsiError("INVALID_ARGUMENT", "the capacity must not be negative");
  const limit = Math.min(limitBytes || max, max);
  const wanted = requiredBytes || Math.min(defaultSize, limit - (limit % SIZE_UNIT));
  const size = Math.max(Math.ceil(wanted / SIZE_UNIT) * SIZE_UNIT, min);
  if (size <= limit) return size;
  throw new CsiError("OUT_OF_RANGE", `the volume needs ${size} bytes, but the limit is ${limit}`);
}

/** Replaces the name in `host:port` with its address. Nodes cannot resolve the name of a Service. */
export async function resolveAddress(address: string, family: 0 | 4 = 0): Promise<string> {
  const { host, port } = parseAddress(address);
  return formatAddress((await lookup(host, family)).address, port);
}
