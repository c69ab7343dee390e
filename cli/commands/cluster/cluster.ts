/**
 * `kelp cluster`: creates a cluster in the monitors or an external ZooKeeper, and shows its
 * identity.
 */

import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import type { Command } from "commander";
import { type InitResult, initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { deriveCoordinatorIdentity } from "../../../cluster/coordination/identity.ts";
import { createKeyFile, readClusterKey } from "../../../cluster/coordination/key-file.ts";
import { readEpochNode } from "../../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import { withRetries } from "../../../cluster/zookeeper/recipe/retry.ts";
import { CommandError, EXIT_CODE } from "../../args/errors.ts";
import {
  type ClusterLocation,
  COORDINATOR_VARIABLE,
  KEY_FILE_VARIABLE,
  resolveCluster,
  withCluster,
  withSession,
} from "../../connect/coordinator.ts";
import type { MapFlags } from "../../connect/latest-map.ts";
import { addQueryOptions } from "../../connect/latest-map.ts";
import { withClient } from "../../connect/zookeeper.ts";
import { printJson } from "../../output/output.ts";
import { formatFields } from "../../output/table.ts";

export function registerCluster(program: Command): void {
  const cluster = program
    .command("cluster")
    .summary("create a cluster or show its identity")
    .description("Create a cluster on a coordinator, or show its identity.");
  addQueryOptions(cluster.command("init"))
    .summary("create a cluster and, if needed, its key file")
    .description(
      "Create a cluster on a coordinator: Kelp's monitors or ZooKeeper 3.8 or later. Its " +
        "state is stored under /kelp and is accessible only with the cluster key. The key " +
        "file is created if it does not exist. A failed run can safely be repeated; an " +
        "existing cluster is never overwritten.",
    )
    .action(init);
  addQueryOptions(cluster.command("info"))
    .summary("show the cluster ID, creation time and epoch")
    .description("Show the cluster ID, its creation time and the current map epoch.")
    .action(info);
}

async function init(flags: MapFlags): Promise<void> {
  const location = resolveCluster(flags);
  const { isNew, key } = await readOrCreateKey(location);
  const result = await withSession({ coordinator: location.coordinator, key }, (client) =>
    initCluster(client, {
      id: randomUUID(),
      wallMs: Date.now(),
      acl: deriveCoordinatorIdentity(key).acl,
    }),
  );
  if (result.type === "exists") throw clusterExistsError(location);
  if (flags.json === true) await printJson({ ...result.cluster, ...location, isNewKey: isNew });
  else process.stdout.write(formatInitReport(result, { ...location, isNew }));
}

/**
 * Reads the key file, or creates it if no cluster exists yet. A new key is kept even if init then
 * fails: znodes created so far are protected by it, and a retry needs the same key.
 */
async function readOrCreateKey({
  coordinator,
  keyFile,
}: ClusterLocation): Promise<{ readonly isNew: boolean; readonly key: Uint8Array }> {
  if (existsSync(keyFile)) return { isNew: false, key: await readClusterKey(keyFile) };
  // There is no key yet. A server that requires the digest scheme accepts any password.
  const auth = ["digest:kelp-init:"];
  await withClient({ server: coordinator, flag: "--coordinator", auth }, async (client) => {
    if ((await client.exists(PATHS.cluster)) !== undefined)
      throw clusterExistsError({ coordinator, keyFile });
  });
  return { isNew: true, key: await createKeyFile(keyFile) };
}

function clusterExistsError({ coordinator }: ClusterLocation): CommandError {
  return new CommandError(
    EXIT_CODE.failure,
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
    "Copy it, with mode 600, to every host that runs a daemon. To point daemons and",
    "commands at this cluster, run:",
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
    if (flags.json === true) {
      await printJson({ ...cluster, coordinator, epoch, checkpoint });
      return;
    }
    const lines = formatFields([
      ["cluster", cluster.id],
      ["at", coordinator],
      ["created", new Date(cluster.createdMs).toISOString()],
      ["format", String(cluster.format)],
      ["epoch", String(epoch)],
    ]);
    process.stdout.write(lines.join(""));
  });
}
