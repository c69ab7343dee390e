/** What became of the file that servers apply at startup. Needs the feature "release-0-4". */
import { bool, encode, optional, record, str, type TypeOf, tryDecode } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { readNode, updateNode } from "../zookeeper/recipe/update-node.ts";
import { STARTUP_FILE_PATH } from "./paths.ts";

export const startupFile = versioned(
  1,
  record({
    /** True while a new cluster has neither applied its file nor started without one. */
    isFirstStart: bool,
    /** The digest of the last file that was applied completely, unless another was begun since. */
    digest: optional(str),
    /** Why the latest start did not apply its file. */
    problem: optional(str),
  }),
);
type StartupFile = TypeOf<typeof startupFile>;

/** A damaged record describes an existing cluster, so that it cannot keep the servers down. */
function decodeRecord(data: Uint8Array): StartupFile {
  return tryDecode(startupFile, data) ?? { isFirstStart: false };
}

export async function readStartupFile(client: ZooKeeperClient): Promise<StartupFile | undefined> {
  const node = await readNode(client, STARTUP_FILE_PATH);
  return node && decodeRecord(node.data);
}

export function updateStartupFile(client: ZooKeeperClient, change: Partial<StartupFile>) {
  return updateNode(client, STARTUP_FILE_PATH, (data) => {
    const current = data ? decodeRecord(data) : { isFirstStart: false };
    return encode(startupFile, { ...current, ...change });
  });
}

export async function clearStartupProblem(client: ZooKeeperClient): Promise<void> {
  if ((await readStartupFile(client))?.problem !== undefined)
    await updateStartupFile(client, { problem: undefined });
}

/** Records a start without a file, after which the cluster is no longer new. */
export async function recordStartWithoutFile(client: ZooKeeperClient): Promise<void> {
  const { isFirstStart, problem } = (await readStartupFile(client)) ?? {};
  if (isFirstStart || problem !== undefined)
    await updateStartupFile(client, { isFirstStart: false, problem: undefined });
}
