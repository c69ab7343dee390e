/** Detects an unfinished upgrade from the maps in stopped OSDs, without changing a file. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import {
  type FeatureMap,
  predatesBaseline,
  unfinishedUpgradeError,
} from "../../cluster/map/features.ts";
import { locateEntryPoint } from "../../cluster/runtime/installation.ts";
import { locateMetadata } from "../store/metadata-device.ts";
import { createScratchCopy } from "../store/offline-store.ts";
import { storeDirectory } from "./data-directory.ts";

const CHILD_MODULE = locateEntryPoint("osd/daemon/stored-features-main.js");
const CHILD_OPTIONS = { timeout: 30_000, killSignal: "SIGKILL" } as const;

/**
 * Throws UPGRADE_UNFINISHED if every readable map lacks a baseline feature. One map with the
 * features is enough, because the other OSDs may have been down when they were enabled.
 */
export async function refuseUnfinishedUpgrade(directories: readonly string[]): Promise<void> {
  let refusal: Error | undefined;
  for (const directory of directories) {
    const map = await readStoredMap(directory).catch(ignoreUnreadableStore);
    if (map === undefined || map.epoch === 0) continue;
    if (!predatesBaseline(map)) return;
    refusal ??= unfinishedUpgradeError(directory, map);
  }
  if (refusal !== undefined) throw refusal;
}

/**
 * If a store cannot be read, its OSD is running, has no store yet, or will report its damage itself.
 * A child process that did not start says nothing about the store, so the check fails.
 */
function ignoreUnreadableStore(cause: NodeJS.ErrnoException): undefined {
  if (!cause.syscall?.startsWith("spawn")) return undefined;
  const problem = `cannot start ${process.execPath} to check the OSDs for an unfinished upgrade: ${cause.code}`;
  const hint = "Check that the OSDs' user may run it, and the limits on processes and memory.";
  throw errorWithHint("FAILED", problem, hint);
}

/**
 * Uses a child process, because a damaged table can make LevelDB kill its process (invariant D9).
 * Ignores the journal, so the map of an OSD that crashed may be a few epochs behind.
 */
async function readStoredMap(directory: string): Promise<FeatureMap> {
  const metadata = await locateMetadata(storeDirectory(directory));
  const copy = await createScratchCopy(join(metadata, "meta"));
  try {
    const args = [fileURLToPath(CHILD_MODULE), copy.directory];
    const { stdout } = await promisify(execFile)(process.execPath, args, CHILD_OPTIONS);
    const { epoch, features } = JSON.parse(stdout);
    return { epoch, features: new Set(features) };
  } finally {
    await copy.remove();
  }
}
