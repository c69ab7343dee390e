/** `kelp monitor backup` and `restore`: snapshot files of the whole znode tree. */

import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import type { Command } from "commander";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { formatBytes, formatQuantity, formatTime } from "../../../cluster/base/format.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import { BackupDownload } from "../../../monitor/backup/backup-service.ts";
import type { ByteSource } from "../../../monitor/backup/byte-source.ts";
import { extractZnodes, restoreTree } from "../../../monitor/backup/restore.ts";
import {
  decodeSnapshot,
  encodeSnapshot,
  type Snapshot,
} from "../../../monitor/backup/snapshot-file.ts";
import type { ZooCfg } from "../../../monitor/config/zoo-cfg.ts";
import { readZooCfg } from "../../../monitor/daemon/monitor-process.ts";
import { readStoppedTree, restoreStore } from "../../../monitor/daemon/store-backup.ts";
import { readAdminEscrows } from "../../../monitor/daemon/stored-credentials.ts";
import { lastZxid, type Tree } from "../../../monitor/tree/state.ts";
import { ROOT } from "../../../monitor/tree/znode.ts";
import { CommandError, EXIT_CODE, errorWithHint, isSystemError } from "../../args/errors.ts";
import { writeOutputFile } from "../../args/output-file.ts";
import { resolveCluster, withSession } from "../../connect/coordinator.ts";
import { openKeyring } from "../../connect/keyring.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { type OutputFlags, print } from "../../output/output.ts";
import { formatFields } from "../../output/table.ts";

interface BackupFlags extends MapFlags {
  readonly out: string;
  readonly config?: string;
}

interface RestoreFlags extends OutputFlags {
  readonly config: string;
  readonly keyFile?: string;
  readonly force?: true;
}

export function registerMonitorBackup(monitor: Command): void {
  addQueryOptions(monitor.command("backup"))
    .summary("save the znode tree to an encrypted file")
    .description(
      "Save a consistent snapshot of the whole znode tree, with ACLs and stats, to a file " +
        "that is encrypted with the cluster key. By default the snapshot comes from the " +
        "running monitors and includes every write acknowledged so far.",
    )
    .requiredOption("--out <file>", "snapshot file to write")
    .option("--config <file>", "read the store of the stopped monitor with this zoo.cfg instead")
    .action(backUp);
  monitor
    .command("restore")
    .summary("create a stopped monitor's store from a snapshot")
    .description(
      "Create a stopped monitor's store from a snapshot file. Restore the same file on every " +
        "member, then start them all: they form a new ensemble. Sessions and ephemeral znodes " +
        "are dropped. An existing store is renamed, not deleted.",
    )
    .argument("<file>", "snapshot file")
    .requiredOption("--config <file>", "path to zoo.cfg")
    .option("--key-file <path>", "cluster key file (default: kelp.clusterKeyFile in zoo.cfg)")
    .option("--force", "restore a cluster map without comparing it with the OSDs' maps")
    .option("--json", "print the result as JSON")
    .action(restore);
}

async function backUp(flags: BackupFlags): Promise<void> {
  const { out, config } = flags;
  const save = (file: ByteSource, keyring: Keyring): Promise<Snapshot> =>
    writeOutputFile(out, file, (path) => readSnapshotFile(path, keyring));
  let snapshot: Snapshot;
  if (config === undefined) {
    const location = resolveCluster(flags);
    const source = { ...location, keyring: await openKeyring(location.keyFile) };
    snapshot = await withSession(source, (client) =>
      save(new BackupDownload({ ...source, client }), source.keyring),
    );
  } else {
    const cfg = await readZooCfg(config);
    const keyring = await readKey(cfg, flags.keyFile);
    const stopped = await readStoppedTree(cfg);
    const escrows = readAdminEscrows(stopped, cfg.chroot);
    const { records } = extractZnodes(stopped);
    const info = { createdMs: Date.now(), isRecovered: false };
    snapshot = await save(encodeSnapshot(records, info, keyring, escrows), keyring);
  }
  const { tree, createdMs } = snapshot;
  const { size } = await stat(out);
  const result = { file: out, size, createdMs, zxid: lastZxid(tree), znodes: tree.znodes.count };
  await print(flags, result, ({ zxid, znodes }) =>
    formatFields([
      ["file", `${out} (${formatBytes(size)})`],
      ["contents", `${formatQuantity(znodes, "znode")} at zxid ${formatZxid(zxid)}`],
    ]),
  );
}

async function restore(file: string, flags: RestoreFlags): Promise<void> {
  const cfg = await readZooCfg(flags.config);
  const snapshot = await readSnapshotFile(file, await readKey(cfg, flags.keyFile));
  if (!snapshot.isRecovered && flags.force !== true && hasClusterMap(snapshot.tree)) {
    throw errorWithHint(
      EXIT_CODE.rejected,
      `${file} contains a cluster map, which may be older than the OSDs' maps; nothing was changed`,
      `Run kelp cluster recover --snapshot ${file} instead. Use --force only if no OSD has run ` +
        "since the backup: an OSD that has seen a different map discards its data.",
    );
  }
  const tree = restoreTree(snapshot);
  const movedTo = await restoreStore(cfg, tree);
  const { records: _, ...summary } = tree;
  const result = { store: cfg.storeDir, movedTo, createdMs: snapshot.createdMs, ...summary };
  const sessions = formatQuantity(tree.droppedSessions, "session");
  await print(flags, result, () => [
    ...formatFields([
      ["store", cfg.storeDir],
      ...(movedTo === undefined ? [] : [["old store", movedTo] as const]),
      ["snapshot", `${formatTime(snapshot.createdMs)} UTC`],
      ["restored", `${formatQuantity(tree.znodeCount, "znode")} at zxid ${formatZxid(tree.zxid)}`],
      ["dropped", `${sessions}, ${formatQuantity(tree.droppedEphemerals, "ephemeral znode")}`],
    ]),
    "\nRestore the same file on every other member before you start the monitors.\n",
  ]);
}

/** Searches the whole tree, because a cluster can live under a chroot. */
function hasClusterMap({ znodes }: Tree): boolean {
  const pending = [ROOT];
  for (let id = pending.pop(); id !== undefined; id = pending.pop()) {
    if (znodes.pathOf(id).endsWith(PATHS.mapEpoch)) return true;
    for (const child of znodes.children(id)) pending.push(child);
  }
  return false;
}

async function readKey(cfg: ZooCfg, keyFile = cfg.clusterKeyFile): Promise<Keyring> {
  if (keyFile !== undefined) return await openKeyring(keyFile);
  const message = "no cluster key specified: use --key-file PATH or set kelp.clusterKeyFile";
  throw new CommandError(EXIT_CODE.usage, message);
}

export async function readSnapshotFile(path: string, keyring: Keyring): Promise<Snapshot> {
  const file = createReadStream(path);
  return await decodeSnapshot(file, keyring).catch((cause: unknown) => {
    if (!isSystemError(cause) && !isClusterError(cause, "SNAPSHOT_INVALID")) throw cause;
    throw new CommandError(EXIT_CODE.failure, `cannot read ${path}: ${cause.message}`, { cause });
  });
}

export function formatZxid(zxid: number): string {
  return `0x${zxid.toString(16)}`;
}
