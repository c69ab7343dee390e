/**
 * `kelp cluster`: creates a cluster in the monitors or an external ZooKeeper, shows its identity,
 * and recovers it.
 */

import { randomBytes, randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { CONFIG_TABLES } from "../../../admin/view/settings.ts";
import { openKeyringAt, readTlsSettings } from "../../../agent/layout/keyring.ts";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { OperationError, withUsageErrors } from "../../../cluster/base/operation-error.ts";
import { checkEntry, setCentralConfig } from "../../../cluster/coordination/central-config.ts";
import { type InitResult, initCluster } from "../../../cluster/coordination/cluster-node.ts";
import type { CentralEntry } from "../../../cluster/coordination/config-scopes.ts";
import { readEpochNode } from "../../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import { CLUSTER_KEY_SIZE } from "../../../cluster/wire/handshake.ts";
import { withRetries } from "../../../cluster/zookeeper/recipe/retry.ts";
import { znodeExists } from "../../../cluster/zookeeper/recipe/znode-exists.ts";
import { integerParser, parseDuration } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addQueryOptions,
  type ClusterLocation,
  COORDINATOR_VARIABLE,
  KEY_FILE_VARIABLE,
  type MapFlags,
  resolveCluster,
  withCluster,
  withSession,
} from "../../connect/coordinator.ts";
import { print, printJson } from "../../output/output.ts";
import { formatFields } from "../../output/table.ts";
import { parseHostAddress } from "../host/setup.ts";
import { registerBlocklist } from "./blocklist.ts";
import { registerFlag } from "./flag.ts";
import type { RecoverFlags } from "./recover.ts";

export function registerCluster(program: Command): void {
  const cluster = subcommand(program, "cluster", "create or recover a cluster, and set its flags");
  registerInit(cluster);
  addQueryOptions(cluster.command("info").aliases(["show", "stat"]))
    .summary("show the cluster ID, creation time and epoch")
    .description("Show the cluster ID, its creation time and the current map epoch.")
    .action(info);
  registerRecovery(cluster);
  registerFlag(cluster);
  registerBlocklist(cluster);
}

function registerInit(cluster: Command): void {
  addQueryOptions(cluster.command("init"))
    .summary("create a cluster and, if needed, its key file")
    .description(
      "Create a cluster on a coordinator: Kelp's monitors or ZooKeeper 3.8 or later. Its " +
        "state is stored under /kelp, accessible only with its key and credentials. The key " +
        "file is created if it does not exist. A failed run can safely be repeated; an " +
        "existing cluster is never overwritten.",
    )
    .option("--if-not-exists", "succeed without changes if a cluster with this key exists")
    .option(
      "--wait <duration>",
      "how long to wait for the coordinator (default: 5s)",
      parseDuration,
    )
    .option(
      "--set <setting>",
      "initial setting of a new cluster, e.g. controller/pool-default-size=2 (repeatable)",
      collectSetting,
    )
    .action(async (flags) => {
      const { wait: waitMs, set: settings = [] } = flags;
      const location = resolveCluster(flags);
      const { coordinator } = location;
      const { isNew, keyring } = await readOrCreateKey(location, waitMs);
      const result = await withSession({ coordinator, keyring, waitMs }, (client) =>
        initCluster(client, {
          id: randomUUID(),
          wallMs: Date.now(),
          prepare: async () => {
            for (const entry of settings) await setCentralConfig(client, CONFIG_TABLES, entry);
          },
        }),
      );
      if (result.type === "exists" && flags.ifNotExists !== true)
        throw clusterExistsError(location);
      if (flags.json === true) await printJson({ ...result.cluster, ...location, isNewKey: isNew });
      else if (result.type === "exists")
        process.stdout.write(`cluster ${result.cluster.id} exists\n`);
      else process.stdout.write(formatInitReport(result, { ...location, isNew }));
    });
}

/** The actions are loaded on demand, because they import most of the monitor and the OSD. */
function registerRecovery(cluster: Command): void {
  addQueryOptions(cluster.command("snapshots"))
    .summary("list the snapshots of the znode tree in the pool")
    .description("List the scheduled snapshots of the znode tree, newest first.")
    .action(async (flags) => (await import("./snapshots.ts")).listSnapshots(flags));
  const rebuildOptions = ["out", "keyOut", "snapshot", "withoutSnapshot", "chroot", "force"];
  addQueryOptions(cluster.command("recover"))
    .summary("rebuild lost monitors from the OSDs")
    .description(
      "Rebuild the monitors' state from stopped OSDs: the map from the OSDs, and everything " +
        "else from the newest snapshot in their pools. Needs the cluster key or an admin " +
        "credential. Without arguments, recovers the local cluster in place. With --disk, " +
        "restores and starts this joined host, so that the others can rejoin. With --out, writes " +
        "a file for kelp monitor restore. Reports what may have been lost.",
    )
    .argument("[osds...]", "OSD data directories, or files from kelp osd extract")
    .addOption(
      new Option("--disk <path...>", "the disks that hold this joined host's OSDs").conflicts([
        "out",
        "keyOut",
        "chroot",
        "repairMap",
      ]),
    )
    .option(
      "--address <ip>",
      "with --disk: this host's address, if it has changed",
      parseHostAddress,
    )
    .option("--port <port>", "with --disk: the S3 port, if not the default", integerParser(65_535))
    .option("--no-nfs", "with --disk: run no NFS server")
    .option("--systemd", "with --disk: run as a systemd service, as for kelp join")
    .option("--no-systemd", "with --disk: run in the background instead")
    .option("--out <file>", "snapshot file to write")
    .option("--key-out <file>", "also write the cluster key, if only an admin credential is left")
    .option("--snapshot <file>", "use this file from kelp monitor backup, not the pool's snapshot")
    .addOption(
      new Option("--without-snapshot", "recover only the map and lose all users").conflicts(
        "snapshot",
      ),
    )
    .option("--chroot <path>", "the path in the cluster's connect string, if it has one")
    .option("--force", "continue although OSDs are missing or monitors still have stores")
    .addOption(
      new Option(
        "--repair-map",
        "only replace missing map incrementals, in a cluster that has a quorum",
      ).conflicts(rebuildOptions),
    )
    .action(async (osds, flags) => {
      const { recover } = await import("./recover.ts");
      await recover(osds, flags satisfies Pick<typeof flags, keyof RecoverFlags>);
    });
}

function collectSetting(argument: string, previous: readonly CentralEntry[] = []): CentralEntry[] {
  const [, who, name = "", text = ""] = /^([^/=]+)\/([^=]+)=(.*)$/.exec(argument) ?? [];
  if (who === undefined) throw new InvalidArgumentError("Expected WHO/NAME=VALUE.");
  withUsageErrors(() => checkEntry(CONFIG_TABLES, { who, name, text }));
  return [...previous, { who, name, text }];
}

/**
 * Reads the key file, or creates it if no cluster exists yet. A new key is kept even if init then
 * fails: znodes created so far are protected by it, and a retry needs the same key.
 */
async function readOrCreateKey(
  location: ClusterLocation,
  waitMs: number | undefined,
): Promise<{ readonly isNew: boolean; readonly keyring: Keyring }> {
  const { coordinator, keyFile } = location;
  if (existsSync(keyFile)) return { isNew: false, keyring: await openKeyringAt(location) };
  // Look for an existing cluster with a throwaway key, so that a refusal leaves no key file.
  const keyring = new Keyring(randomBytes(CLUSTER_KEY_SIZE), await readTlsSettings());
  await withSession({ coordinator, keyring, waitMs }, async (client) => {
    if (await znodeExists(client, PATHS.cluster))
      throw clusterExistsError({ coordinator, keyFile });
  });
  await createKeyFile(keyFile);
  return { isNew: true, keyring: await openKeyringAt(location) };
}

function clusterExistsError({ coordinator }: ClusterLocation): OperationError {
  return new OperationError(
    "FAILED",
    `a cluster already exists at ${coordinator}; nothing was changed\n` +
      "  To identify it, run kelp cluster info with its --key-file.\n" +
      "  To create a second cluster on these servers, create a znode for it and use " +
      "that as a chroot: --coordinator host:port/node.",
  );
}

function formatInitReport(
  { cluster }: InitResult,
  { coordinator, keyFile, isNew }: ClusterLocation & { readonly isNew: boolean },
): string {
  const origin = isNew ? "created" : "existing";
  return [
    `cluster   ${cluster.id}`,
    `at        ${coordinator}`,
    `key file  ${keyFile} (${origin})`,
    "",
    "The key file grants full access to the cluster. Back it up and keep it secret.",
    "Only monitors need it; give other daemons a credential from kelp auth create.",
    "To point commands at this cluster, run:",
    "",
    `  export ${COORDINATOR_VARIABLE}=${coordinator}`,
    `  export ${KEY_FILE_VARIABLE}=${keyFile}`,
    "  kelp cluster info",
    "",
  ].join("\n");
}

async function info(flags: MapFlags): Promise<void> {
  await withCluster(flags, async ({ client, cluster, coordinator }) => {
    const { epoch, checkpoint } = await withRetries(client, () => readEpochNode(client));
    const lines = formatFields([
      ["cluster", cluster.id],
      ["at", coordinator],
      ["created", new Date(cluster.createdMs).toISOString()],
      ["format", String(cluster.format)],
      ["epoch", String(epoch)],
    ]);
    await print(flags, { ...cluster, coordinator, epoch, checkpoint }, () => lines);
  });
}
