/** `kelp cluster recover`: rebuilds the monitors from the OSDs, or repairs the map's history. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { repairIncrementals } from "../../../admin/recovery/map-history.ts";
import { type OsdExtract, openExtract } from "../../../admin/recovery/osd-extract.ts";
import {
  checkSameCluster,
  type RecoveryReport,
  recoverCluster,
  type TreeEdit,
} from "../../../admin/recovery/recover.ts";
import {
  type SkippedSnapshot,
  type SnapshotSelection,
  selectSnapshot,
} from "../../../admin/recovery/select-snapshot.ts";
import { recoverHost } from "../../../agent/host/rejoin.ts";
import { markSetupFinished } from "../../../agent/host/setup.ts";
import {
  findHostOwner,
  listStores,
  readLocalLayout,
  resolveDirectory,
  writeLayout,
} from "../../../agent/layout/data-directory.ts";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { daemonsOf, keyPath, osdDirectory, osdsOf } from "../../../agent/layout/layout.ts";
import { lockDirectory } from "../../../agent/layout/lock.ts";
import { readKeyring, writeNewKeyFile } from "../../../cluster/auth/key-file.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { formatQuantity, formatTime } from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  refusalError,
  toUsageError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { becomeUser } from "../../../cluster/kv/path-owner.ts";
import { validatePath } from "../../../cluster/zookeeper/protocol/path.ts";
import { restoreTree } from "../../../monitor/backup/restore.ts";
import { decodeSnapshot } from "../../../monitor/backup/snapshot-file.ts";
import { readZooCfg } from "../../../monitor/daemon/monitor-process.ts";
import { restoreStore } from "../../../monitor/daemon/store-backup.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { writeOutputFile } from "../../args/output-file.ts";
import { KEY_FILE_VARIABLE, type MapFlags, withCluster } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import { formatFields } from "../../output/table.ts";
import { wrapHanging } from "../../output/text.ts";
import { mountOsdDisks, notify } from "../host/devices.ts";
import { startHost } from "../host/setup.ts";
import { formatZxid, readSnapshotFile } from "../monitor/backup.ts";

export interface RecoverFlags extends MapFlags {
  readonly disk?: readonly string[];
  readonly address?: string;
  readonly port?: number;
  readonly nfs?: boolean;
  readonly systemd?: boolean;
  readonly out?: string;
  readonly keyOut?: string;
  readonly snapshot?: string;
  readonly withoutSnapshot?: true;
  readonly chroot?: string;
  readonly force?: true;
  readonly repairMap?: true;
}

export async function recover(sources: readonly string[], flags: RecoverFlags): Promise<void> {
  const { chroot, out } = flags;
  if (chroot !== undefined && (chroot === "/" || validatePath(chroot) !== undefined)) {
    throw usageError(`--chroot must be a path such as /storage, got "${chroot}"`);
  }
  if (flags.repairMap === true) return await repairMap(sources, flags);
  if (flags.disk !== undefined) return await recoverJoinedHost(sources, flags);
  const { address, port, nfs, systemd } = flags;
  if (address || port !== undefined || nfs === false || systemd !== undefined) {
    throw usageError("--address, --port, --no-nfs and --systemd need --disk");
  }
  if (out === undefined ? sources.length > 0 : sources.length === 0) {
    throw usageError(
      "specify both the OSDs and --out, or neither for a local cluster; on a joined host, use --disk",
    );
  }
  if (flags.keyOut !== undefined && out === undefined) throw usageError("--key-out needs --out");
  try {
    await (out === undefined ? recoverLocalCluster(flags) : recoverToFile(sources, out, flags));
  } catch (error) {
    throw toUsageError(error);
  }
}

async function recoverJoinedHost(others: readonly string[], flags: RecoverFlags): Promise<void> {
  const next = [
    "Rejoin each other host: run kelp host replace NAME here, and there:",
    `  kelp join TOKEN --disk /dev/NAME...${flags.systemd ? " --systemd" : ""}`,
  ];
  const setUp = async (directory: string) => {
    const keyFile = flags.keyFile ?? (process.env[KEY_FILE_VARIABLE] || keyPath(directory));
    if (!existsSync(keyFile)) {
      throw usageError(`${keyFile} does not exist; pass a backup of the key with --key-file`);
    }
    // During a rotation, hosts can rejoin only under the new key (invariant S9).
    const keyring = (await openKeyring(keyFile)).withNextKey();
    const disk = await mountOsdDisks(flags.disk ?? [], keyring);
    const sources = [...disk, ...(await mountOsdDisks(others, keyring))];
    const rebuildAndReport = async (edit: TreeEdit) => {
      const recovered = await withExtracts(sources, (all) => rebuild(all, keyring, flags, edit));
      await print(flags, recovered.report, (report) => formatRecovery(report, next));
      return recovered;
    };
    const options = { ...flags, disk, directory, keyring, notify };
    return await recoverHost({ ...options, rebuild: rebuildAndReport });
  };
  const host = await startHost(flags, setUp, { isRejoin: true }).catch((error: unknown) => {
    throw toUsageError(error);
  });
  await markSetupFinished(host.directory);
}

async function recoverToFile(
  sources: readonly string[],
  out: string,
  flags: RecoverFlags,
): Promise<void> {
  const keyFile = flags.keyFile ?? process.env[KEY_FILE_VARIABLE];
  if (!keyFile) {
    throw usageError(`no cluster key specified: use --key-file PATH or set ${KEY_FILE_VARIABLE}`);
  }
  const keyring = await openKeyring(keyFile);
  const { report, file } = await withExtracts(await mountOsdDisks(sources, keyring), (extracts) =>
    rebuild(extracts, keyring, flags),
  );
  if (flags.keyOut !== undefined) await saveClusterKey(flags.keyOut, keyring.exportClusterKeys());
  await writeOutputFile(out, file(), (path) => readSnapshotFile(path, keyring));
  const next = [
    "Run this on every monitor's host, then start the monitors and the OSDs:",
    `  kelp monitor restore ${out} --config ZOO.CFG`,
  ];
  await print(flags, { ...report, file: out }, () => formatRecovery(report, next));
}

/** Accepts a file that already holds the key, so that a failed recovery can be repeated. */
async function saveClusterKey(path: string, key: string): Promise<void> {
  const existing = await readKeyring(path).catch(() => undefined);
  if (existing?.hasClusterKey && existing.exportClusterKeys() === key) return;
  await writeNewKeyFile(path, key);
}

async function recoverLocalCluster(flags: RecoverFlags): Promise<void> {
  const directory = resolveDirectory(flags.dir);
  const layout = readLocalLayout(directory);
  if (layout === undefined) {
    throw usageError(`no local cluster exists in ${directory}; use --dir, or give OSDs and --out`);
  }
  const lock = new AbortController();
  try {
    if (!(await lockDirectory(directory, lock.signal))) {
      throw refusalError(`the cluster in ${directory} is running`, "Stop it with kelp down.");
    }
    const storeCount = listStores(directory, "mon").length;
    const monitors = daemonsOf(layout, "mon");
    if (2 * storeCount > monitors.length && flags.force !== true) {
      const problem = `${storeCount} of ${monitors.length} monitors still have a store`;
      throw refusalError(problem, "Start them with kelp up. To replace them anyway, use --force.");
    }
    const keyring = await openKeyring(flags.keyFile ?? keyPath(directory));
    const sources = osdsOf(layout).map(({ id }) => osdDirectory(directory, id));
    const { report, file } = await withExtracts(
      sources.filter((source) => existsSync(storeDirectory(source))),
      (extracts) => rebuild(extracts, keyring, flags),
    );
    const tree = restoreTree(await decodeSnapshot(file(), keyring));
    becomeUser(findHostOwner(directory));
    if (!existsSync(keyPath(directory)))
      await writeNewKeyFile(keyPath(directory), keyring.exportClusterKeys());
    await writeLayout(directory, layout);
    for (const { name } of monitors) {
      await restoreStore(await readZooCfg(join(directory, name, "zoo.cfg")), tree);
    }
    const next = ["Start the cluster with kelp up."];
    await print(flags, report, () => formatRecovery(report, next));
  } finally {
    lock.abort();
  }
}

async function rebuild(
  extracts: readonly OsdExtract[],
  keyring: Keyring,
  flags: RecoverFlags,
  edit?: TreeEdit,
) {
  if (extracts.length === 0)
    throw refusalError("no OSD could be read", "Check the paths and disks.");
  checkSameCluster(extracts);
  const { snapshot, skipped } = await chooseSnapshot(extracts, keyring, flags);
  const recovered = await recoverCluster({
    keyring,
    extracts,
    snapshot,
    chroot: flags.chroot ?? "",
    edit,
  });
  const risks = describeRisks(recovered.report);
  if (risks.length > 0 && flags.force !== true) {
    const hint = "Include every OSD that can still be read. To accept the risks, use --force.";
    throw refusalError("recovery could lose data", [...risks, hint].join("\n  "));
  }
  return { file: recovered.file, report: { ...recovered.report, skipped } };
}

async function chooseSnapshot(
  extracts: readonly OsdExtract[],
  keyring: Keyring,
  { snapshot: path, withoutSnapshot }: RecoverFlags,
): Promise<SnapshotSelection> {
  if (path !== undefined) return { snapshot: await readSnapshotFile(path, keyring), skipped: [] };
  if (withoutSnapshot === true) return { snapshot: undefined, skipped: [] };
  const parts = extracts.flatMap((extract) => extract.parts);
  const selection = await selectSnapshot(parts, keyring);
  if (selection.snapshot !== undefined) return selection;
  const hint =
    "Check the key file, or pass a backup with --snapshot FILE. To recover only the map and " +
    "lose all users, use --without-snapshot.";
  const lines = [...selection.skipped.map(describeSkipped), hint];
  throw refusalError("the OSDs hold no usable snapshot", lines.join("\n  "));
}

async function repairMap(sources: readonly string[], flags: RecoverFlags): Promise<void> {
  const offered = await withExtracts(sources, async (extracts) =>
    extracts.flatMap(({ incrementals }) => incrementals),
  );
  const report = await withCluster(flags, (session) => repairIncrementals(session, offered));
  await print(flags, report, ({ repaired, unavailable }) => {
    if (repaired.length + unavailable.length === 0) return ["the map history is complete\n"];
    return repaired.map((epoch) => `restored the incremental of epoch ${epoch}\n`);
  });
  if (report.unavailable.length === 0) return;
  throw errorWithHint(
    "FAILED",
    `no OSD provided the incremental of epoch ${report.unavailable.join(", ")}`,
    "A running OSD offers only the epochs since its start. Stop an OSD and pass its directory.",
  );
}

/** An OSD whose store is corrupt is left out with a warning, and then counts as missing. */
async function withExtracts<T>(
  sources: readonly string[],
  body: (extracts: readonly OsdExtract[]) => Promise<T>,
): Promise<T> {
  const extracts: OsdExtract[] = [];
  const progress = new Progress("reading OSDs", process.stderr);
  try {
    for (const [done, source] of sources.entries()) {
      if (process.stderr.isTTY) progress.show({ done, total: sources.length, label: source });
      try {
        extracts.push(await openExtract(source));
      } catch (error) {
        if (!isClusterError(error, "STORE_CORRUPT")) throw error;
        progress.clear();
        process.stderr.write(`kelp: skipping ${source}: ${error.message}\n`);
      }
    }
    progress.clear();
    return await body(extracts);
  } finally {
    progress.clear();
    await Promise.all(extracts.map((extract) => extract.close()));
  }
}

const COLUMNS = 80;

function formatRecovery(
  report: RecoveryReport & { readonly skipped: readonly SkippedSnapshot[] },
  nextSteps: readonly string[],
): string[] {
  const { snapshot, osds, missing, foundEpoch, epoch } = report;
  const users = formatQuantity(report.userCount, "user");
  const fields = formatFields([
    ["cluster", report.cluster],
    ["OSDs", `${osds.length} read, ${missing.length} missing`],
    ["map", `recovered up to epoch ${foundEpoch}; resumes at epoch ${epoch}`],
    ["snapshot", snapshot ? `${formatTime(snapshot.createdMs)} UTC, with ${users}` : "none"],
    ["zxid", `resumes above ${formatZxid(report.zxid)}`],
  ]);
  const losses = [
    ...describeTreeLosses(report),
    ...report.skipped.map(describeSkipped),
    `Map changes after epoch ${foundEpoch}, if there were any that no OSD stored.`,
    ...describeRisks(report),
  ];
  const lines = ["", "What may have been lost:", ...losses.map((loss) => `- ${loss}`), ""];
  const wrapped = lines.map((line) => wrapHanging(line, COLUMNS));
  const advice = ["Never start the old monitors again.", ...nextSteps];
  return [...fields, ...[...wrapped, ...advice].map((line) => `${line}\n`)];
}

function describeTreeLosses(report: RecoveryReport): string[] {
  const { snapshot, droppedSessions, droppedEphemerals } = report;
  if (snapshot === undefined) {
    return ["All users, settings, health mutes and log events, and other applications' znodes."];
  }
  const since = `${formatTime(snapshot.createdMs)} UTC (zxid ${formatZxid(snapshot.zxid)})`;
  const sessions = formatQuantity(droppedSessions, "session");
  return [
    `Changes to users, settings, health mutes, the log and other applications' znodes after ${since}.`,
    "Revocations since then: deleted keys, deleted or suspended users and revoked credentials " +
      "work again. Review kelp user ls --detail and kelp auth ls before you let clients in.",
    `All client sessions and dashboard sign-ins. The snapshot had ${sessions} and ` +
      `${formatQuantity(droppedEphemerals, "ephemeral znode")}.`,
  ];
}

function describeSkipped({ createdMs, reason }: SkippedSnapshot): string {
  return `The snapshot of ${formatTime(createdMs)} UTC was skipped: ${reason}.`;
}

/** The risks to object data, which the operator must accept with --force. */
function describeRisks({ missing, stranded }: RecoveryReport): string[] {
  const risks = stranded.map(
    ({ osd, epoch }) =>
      `The map history after epoch ${epoch} is incomplete, so osd.${osd} will discard its ` +
      "replicas when it starts. An erasure-coded object is lost if fewer than K fragments remain.",
  );
  if (missing.length === 0) return risks;
  const names = missing.map((osd) => `osd.${osd}`).join(", ");
  const risk =
    `Missing OSDs: ${names}. They may hold a newer map or snapshot, or the only replicas of ` +
    "recent writes. An OSD with a newer map cannot rejoin.";
  return [risk, ...risks];
}
