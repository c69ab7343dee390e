/** The driver's snapshots of shared volumes. Their IDs are VOLUME@SNAPSHOT. */
import type { ResultOf } from "../../admin/api/requests.ts";
import { isSnapshotId, isVolumeId, snapshotIdOf } from "../protocol/names.ts";
import { CsiError } from "../protocol/server.ts";
import { type AdminClient, ignoreStatus } from "./admin-client.ts";
import { type ControllerHandlers, pageSnapshots, throwNotFound, toSnapshot } from "./common.ts";

export function createSnapshotHandlers(api: AdminClient): ControllerHandlers {
  return {
    async CreateSnapshot({ name: requested, sourceVolumeId: name }) {
      if (!isVolumeId(name)) throwNotFound("volume", name);
      const snapshot = snapshotIdOf(requested);
      // Kubernetes' own names contain a UUID, so only other names need this search of all volumes.
      for await (const other of snapshot === requested ? [] : scanSnapshots(api, ""))
        if (other.snapshotId.endsWith(`@${snapshot}`) && other.sourceVolumeId !== name)
          throw new CsiError("ALREADY_EXISTS", `snapshot ${other.snapshotId} has this name`);
      const creation = api.request("POST /file-systems/:name/snapshots", { name, snapshot });
      await ignoreStatus("ALREADY_EXISTS", creation);
      return { snapshot: await requireSnapshot(api, `${name}@${snapshot}`) };
    },
    async DeleteSnapshot({ snapshotId }) {
      if (isValidId(snapshotId))
        await api.remove("DELETE /file-systems/:name/snapshots/:snapshot", splitId(snapshotId));
    },
    async ListSnapshots(request) {
      const { snapshotId, sourceVolumeId, startingToken: after } = request;
      if (!snapshotId && !sourceVolumeId)
        return await pageSnapshots(request, isValidId, scanSnapshots(api, after));
      const found = await listSnapshots(api, sourceVolumeId || splitId(snapshotId).name, after);
      const selected = found.filter((each) => !snapshotId || each.snapshotId === snapshotId);
      return await pageSnapshots(request, isValidId, selected);
    },
  };
}

export function splitId(id: string) {
  const [name = ""] = id.split("@");
  return { name, snapshot: id.slice(name.length + 1) };
}

const isValidId = (id: string) =>
  isVolumeId(splitId(id).name) && isSnapshotId(splitId(id).snapshot);

/** Returns the snapshots of one volume in the order of their IDs. */
export async function listSnapshots(api: AdminClient, name: string, afterId = "") {
  if (!isVolumeId(name)) return [];
  const listing = api.request("GET /file-systems/:name/snapshots", { name });
  return ((await ignoreStatus("NOT_FOUND", listing)) ?? [])
    .map((each) =>
      toSnapshot({ ...each, name: `${name}@${each.name}`, size: each.bytes, origin: name }),
    )
    .filter(({ snapshotId }) => isValidId(snapshotId) && snapshotId > afterId)
    .sort((left, right) => (left.snapshotId < right.snapshotId ? -1 : 1));
}

export async function requireSnapshot(api: AdminClient, id: string) {
  const snapshots = await listSnapshots(api, splitId(id).name);
  return snapshots.find(({ snapshotId }) => snapshotId === id) ?? throwNotFound("snapshot", id);
}

async function* scanSnapshots(api: AdminClient, afterId: string) {
  let after: string | undefined = splitId(afterId).name;
  yield* await listSnapshots(api, after, afterId);
  while (after !== undefined) {
    const page: ResultOf<"GET /file-systems"> = await api.request("GET /file-systems", { after });
    for (const { name, usage } of page.fileSystems)
      if (!usage || usage.snapshotBytes !== undefined) yield* await listSnapshots(api, name);
    after = page.next;
  }
}
