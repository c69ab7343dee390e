/** `kelp monitor backup` and `restore`: snapshot files of the whole znode tree. */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { type Command, Option } from "@commander-js/extra-typings";
import { findClusterRoots, restoreSubtree } from "../../../admin/znodes/restore-subtree.ts";
import { openKeyring, openKeyringAt } from "../../../agent/layout/keyring.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import {
  formatBytes,
  formatCount,
  formatQuantity,
  formatTime,
} from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  isSystemError,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { loginOf } from "../../../cluster/coordination/identity.ts";
import { asUser } from "../../../cluster/kv/path-owner.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { parseConnectString } from "../../../cluster/zookeeper/client/connect-string.ts";
import { BackupDownload } from "../../../monitor/backup/backup-service.ts";
import type { ByteSource } from "../../../monitor/backup/byte-source.ts";
import { extractZnodes, restoreTree } from "../../../monitor/backup/restore.ts";
import {
  decodeSnapshot,
  encodeSnapshot,
  type TreeSnapshot,
} from "../../../monitor/backup/snapshot-file.ts";
import { readOwnedZooCfg } from "../../../monitor/daemon/monitor-process.ts";
import { readStoppedTree, restoreStore } from "../../../monitor/daemon/store-backup.ts";
import { readAdminWrappedKeys } from "../../../monitor/daemon/stored-credentials.ts";
import { lastZxid } from "../../../monitor/tree/state.ts";
import { writeOutputFile } from "../../args/output-file.ts";
import { parseSize } from "../../args/parsers.ts";
import type { FlagsOf } from "../../args/subcommand.ts";
import { addQueryOptions, resolveCluster, withSession } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { formatFields } from "../../output/table.ts";
import { withTransfer } from "../znode/migrate.ts";
import { parsePath } from "../znode/znode.ts";

export function registerMonitorBackup(monitor: Command): void {
  registerBackup(monitor);
  declareRestore(monitor).action(restore);
}

function registerBackup(monitor: Command): void {
  addQueryOptions(monitor.command("backup"))
    .summary("save the znode tree to an encrypted file")
    .description(
      "Save a consistent snapshot of the whole znode tree, with ACLs and stats, to a file " +
        "that is encrypted with the cluster key. By default the snapshot comes from the " +
        "running monitors and includes every write acknowledged so far.",
    )
    .requiredOption("--out <file>", "snapshot file to write")
    .option("--config <file>", "read the store of the stopped monitor with this zoo.cfg instead")
    .action(async (flags) => {
      const { out, config } = flags;
      const save = (file: ByteSource, keyring: Keyring): Promise<TreeSnapshot> =>
        writeOutputFile(out, file, (path) => readSnapshotFile(path, keyring));
      let snapshot: TreeSnapshot;
      if (config === undefined) {
        const location = resolveCluster(flags);
        const source = { ...location, keyring: await openKeyringAt(location) };
        snapshot = await withSession(source, (client) =>
          save(new BackupDownload({ ...source, client, machine: REAL_MACHINE }), source.keyring),
        );
      } else {
        const { cfg, owner, keyring } = await openMonitor(config, flags.keyFile);
        const stopped = await asUser(owner, () => readStoppedTree(cfg));
        const wrappedKeys = readAdminWrappedKeys(stopped, cfg.chroot);
        keyring.unlock(wrappedKeys);
        const { records } = extractZnodes(stopped);
        const info = { createdMs: Date.now(), isRecovered: false };
        const keys = { keyring, adminKeys: wrappedKeys, random: REAL_MACHINE };
        snapshot = await save(encodeSnapshot(records, info, keys), keyring);
      }
      const { tree, createdMs } = snapshot;
      const { size } = await stat(out);
      const result = {
        file: out,
        size,
        createdMs,
        zxid: lastZxid(tree),
        znodes: tree.znodes.count,
      };
      await print(flags, result, ({ zxid, znodes }) =>
        formatFields([
          ["file", `${out} (${formatBytes(size)})`],
          ["contents", `${formatQuantity(znodes, "znode")} at zxid ${formatZxid(zxid)}`],
        ]),
      );
    });
}

type RestoreFlags = FlagsOf<typeof declareRestore>;

function declareRestore(monitor: Command) {
  return addQueryOptions(monitor.command("restore"))
    .summary("restore a subtree or a stopped monitor from a snapshot")
    .description(
      "Restore a snapshot file. With --path, replace one subtree on the running monitors, and " +
        "delete its znodes that the snapshot lacks. With --config, create a stopped monitor's " +
        "store from the whole snapshot: do this on every member, then start them all to form a " +
        "new ensemble. An existing store is renamed, not deleted.",
    )
    .argument("<file>", "snapshot file")
    .addOption(
      new Option("--path <path>", "subtree to restore").argParser(parsePath).conflicts("config"),
    )
    .addOption(
      new Option("--to <path>", "restore it to another path")
        .argParser(parsePath)
        .conflicts("config"),
    )
    .addOption(
      new Option("--auth <scheme:credentials...>", "credentials for its ACLs").conflicts("config"),
    )
    .addOption(
      new Option("--max-request-size <size>", "the monitors' jute.maxbuffer, if raised")
        .conflicts("config")
        .argParser(parseSize),
    )
    .option("--config <file>", "restore the store of the stopped monitor with this zoo.cfg")
    .addOption(
      new Option("--force", "restore a store's cluster map without checking the OSDs").conflicts(
        "path",
      ),
    );
}

async function restore(file: string, flags: RestoreFlags): Promise<void> {
  if (flags.path !== undefined) await restoreOnline(file, flags.path, flags);
  else if (flags.config !== undefined) await restoreOffline(file, flags.config, flags);
  else throw usageError("specify --path for running monitors, or --config for a stopped one");
}

async function restoreOnline(file: string, path: string, flags: RestoreFlags): Promise<void> {
  const { to = path } = flags;
  const location = resolveCluster(flags);
  const { coordinator } = location;
  const keyring = await openKeyringAt(location);
  const { tree, createdMs } = await readSnapshotFile(file, keyring);
  // The paths in a snapshot are absolute, so the cluster's chroot does not apply.
  const server = parseConnectString(coordinator).servers.join(",");
  // This identity passes enforce.auth, and keeps access to the znodes of an interrupted restore.
  const identity = `digest:${loginOf(keyring, "owner")}`;
  const auth = [identity, ...(flags.auth ?? [])];
  const counts = await withTransfer(
    { ...flags, auth },
    (transfer) =>
      restoreSubtree({ ...transfer, tree, path, to, maxRequestSize: flags.maxRequestSize }),
    { ...location, server },
  );
  const parts = Object.entries(counts).map(([what, count]) => `${formatCount(count)} ${what}`);
  await print(flags, { path: to, createdMs, ...counts }, () =>
    formatFields([
      ["subtree", to],
      ["snapshot", `${formatTime(createdMs)} UTC`],
      ["znodes", parts.join(", ")],
    ]),
  );
}

async function restoreOffline(file: string, config: string, flags: RestoreFlags): Promise<void> {
  const { cfg, owner, keyring } = await openMonitor(config, flags.keyFile);
  const snapshot = await readSnapshotFile(file, keyring);
  if (!snapshot.isRecovered && flags.force !== true && findClusterRoots(snapshot.tree).length > 0) {
    throw errorWithHint(
      "REJECTED",
      `${file} contains a cluster map, which may be older than the OSDs' maps; nothing was changed`,
      `Run kelp cluster recover --snapshot ${file} instead. Use --force only if no OSD has run ` +
        "since the backup: an OSD that has seen a newer map will not start.",
    );
  }
  const tree = restoreTree(snapshot);
  const movedTo = await asUser(owner, () => restoreStore(cfg, tree));
  const { records: _, ...summary } = tree;
  const result = { store: cfg.storeDir, movedTo, createdMs: snapshot.createdMs, ...summary };
  const sessions = formatQuantity(tree.droppedSessions, "session");
  const dropped = `${sessions}, ${formatQuantity(tree.droppedEphemerals, "ephemeral znode")}`;
  await print(flags, result, () => [
    ...formatFields([
      ["store", cfg.storeDir],
      ...(movedTo === undefined ? [] : [["old store", movedTo] as const]),
      ["snapshot", `${formatTime(snapshot.createdMs)} UTC`],
      ["restored", `${formatQuantity(tree.znodeCount, "znode")} at zxid ${formatZxid(tree.zxid)}`],
      // A recovery has already dropped and reported the clients' sessions.
      ...(snapshot.isRecovered ? [] : [["dropped", dropped] as const]),
    ]),
    "\nRestore the same file on every other member before you start the monitors.\n",
  ]);
}

async function openMonitor(config: string, keyFile: string | undefined) {
  const { cfg, owner } = await readOwnedZooCfg(config);
  const path = keyFile ?? cfg.clusterKeyFile;
  const reader = keyFile === undefined ? owner : undefined;
  if (path) return { cfg, owner, keyring: await asUser(reader, () => openKeyring(path)) };
  throw usageError("no cluster key specified: use --key-file PATH or set kelp.clusterKeyFile");
}

export async function readSnapshotFile(path: string, keyring: Keyring): Promise<TreeSnapshot> {
  const file = createReadStream(path);
  return await decodeSnapshot(file, keyring).catch((cause: unknown) => {
    if (!isSystemError(cause) && !isClusterError(cause, "SNAPSHOT_INVALID")) throw cause;
    throw new OperationError("FAILED", `cannot read ${path}: ${cause.message}`, { cause });
  });
}

export function formatZxid(zxid: number): string {
  return `0x${zxid.toString(16)}`;
}
