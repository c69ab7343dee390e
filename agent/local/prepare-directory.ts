/**
 * Prepares the data directory for `kelp up`: reconciles the options with any existing cluster,
 * creates the key, chooses free ports and writes the layout.
 */

import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { createKeyFile } from "../../cluster/auth/key-file.ts";
import { formatBytes, formatQuantity } from "../../cluster/base/format.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import { requireBaseline } from "../../osd/daemon/baseline.ts";
import { storeDirectory } from "../../osd/daemon/data-directory.ts";
import { minimumMemory } from "../layout/daemons.ts";
import {
  countMonitorStores,
  createDataDirectory,
  emptyDirectory,
  hasCluster,
  readLayout,
  requireStateFile,
  withDirectoryErrors,
  writeLayout,
} from "../layout/data-directory.ts";
import {
  findLayoutConflict,
  keyPath,
  type Layout,
  type LayoutOptions,
  layoutPath,
  newLayout,
  osdDirectory,
  updateLayout,
} from "../layout/layout.ts";
import { directoryBusyError, findRunningAgent } from "./agent-client.ts";
import { assignPorts } from "./free-ports.ts";

const MIB = 1 << 20;

export interface PrepareOptions extends LayoutOptions {
  /** Delete any existing cluster first. */
  readonly fresh?: true;
}

/** `lock` acquires the directory lock. It is called before any existing file is changed. */
export async function prepareDirectory(
  directory: string,
  options: PrepareOptions,
  notify: (text: string) => void,
  lock: (directory: string) => Promise<boolean> = async () => true,
): Promise<Layout> {
  await requireStateFile(layoutPath(directory));
  if (options.fresh !== true) await requireStateFile(keyPath(directory));
  const running = await findRunningAgent(directory).catch((error: unknown) => {
    // --fresh must work even if the old layout is unreadable.
    if (options.fresh === true) return undefined;
    throw error;
  });
  if (running !== undefined) {
    const hint = `Stop it with kelp down --dir ${directory}`;
    throw errorWithHint(
      "REJECTED",
      `the cluster in ${directory} is already running (pid ${running.pid})`,
      hint,
    );
  }
  const existing = options.fresh === true ? undefined : readLayout(directory);
  const problem = existing === undefined ? undefined : findLayoutConflict(existing, options);
  if (problem !== undefined) {
    const hint = "Omit that option to start it, or use --fresh to delete it and create a new one.";
    throw errorWithHint("REJECTED", `a cluster already exists in ${directory}: ${problem}`, hint);
  }
  const layout =
    existing === undefined ? newLayout(randomUUID(), options) : updateLayout(existing, options);
  requireMemory(layout);
  if (existing !== undefined) requireMonitorStores(directory, existing);
  for (const { id } of existing?.osds ?? []) await requireBaseline(osdDirectory(directory, id));
  // Validation is complete; the steps below modify the directory.
  const exists = hasCluster(directory);
  if (!exists) await createDataDirectory(directory);
  if (!(await lock(directory))) throw directoryBusyError(directory);
  if (exists && options.fresh === true)
    await withDirectoryErrors(directory, () => emptyDirectory(directory));
  if (!existsSync(keyPath(directory))) await createKeyFile(keyPath(directory));
  const { ports, reassignments } = await assignPorts(layout.ports);
  // Report only client-facing ports.
  const reported = reassignments.filter(({ listener }) =>
    /^(?:mon|gateway|nbd|nfs)\.\d+$/.test(listener),
  );
  if (reported.length > 0) {
    const busyPorts = reported.map(({ from }) => from).join(", "); // In use, or privileged.
    notify(
      `port ${busyPorts} unavailable; using ${reported.map(({ to }) => to).join(", ")} instead`,
    );
  }
  const final = { ...layout, ports };
  await writeLayout(directory, final);
  return final;
}

/** Empty monitors would create a new map under the cluster's ID, which the OSDs must not follow. */
function requireMonitorStores(directory: string, layout: Layout): void {
  const hasOsdStore = layout.osds.some(({ id }) =>
    existsSync(storeDirectory(osdDirectory(directory, id))),
  );
  if (!hasOsdStore || countMonitorStores(directory, layout) > 0) return;
  throw errorWithHint(
    "REJECTED",
    `the monitors in ${directory} have lost their stores`,
    `Rebuild them from the OSDs with kelp cluster recover --dir ${directory}`,
  );
}

function requireMemory(layout: Layout): void {
  const { memory, osds } = layout;
  const minimum = minimumMemory(layout);
  if (memory === undefined || memory >= minimum) return;
  const message = `${formatBytes(memory)} of memory is not enough for ${formatQuantity(osds.length, "OSD")}`;
  throw errorWithHint(
    "REJECTED",
    message,
    `Use at least --memory ${Math.ceil(minimum / MIB)}MiB, or fewer --osds.`,
  );
}
