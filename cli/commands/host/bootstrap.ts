/** `kelp bootstrap`: creates a cluster with this machine as its first host. */
import { randomBytes, randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import type { Command } from "@commander-js/extra-typings";
import { createToken } from "../../../admin/operations/credentials.ts";
import { formatSignInLink, SignIns } from "../../../admin/operations/sign-ins.ts";
import { admitHost, DEFAULT_TOKEN_LIFETIME_MS } from "../../../agent/host/admission.ts";
import { POOL_SIZE_SETTING } from "../../../agent/host/growth.ts";
import type { Grant } from "../../../agent/host/join-protocol.ts";
import { requireLocalAddress } from "../../../agent/host/preflight.ts";
import { createHostSupervisor } from "../../../agent/host/service.ts";
import {
  HOST_PORTS,
  type HostLayout,
  listHostDaemons,
  readHostLayout,
  resolveHostDirectory,
  s3UrlOf,
  serverLineOf,
  writeMonitorConfig,
} from "../../../agent/layout/host-layout.ts";
import {
  COORDINATOR_TLS_VARIABLE,
  hostTlsSettings,
  readAuthorities,
} from "../../../agent/layout/keyring.ts";
import { caPath, keyPath } from "../../../agent/layout/layout.ts";
import { bootstrapCluster } from "../../../agent/local/bootstrap.ts";
import { SNAPSHOTS } from "../../../agent/local/local-cluster.ts";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { formatDuration } from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { readCluster } from "../../../cluster/coordination/cluster-node.ts";
import { HOST_ROLES } from "../../../cluster/coordination/host-store.ts";
import { HOSTS_PATH, PATHS } from "../../../cluster/coordination/paths.ts";
import { formatAddress } from "../../../cluster/net/tcp.ts";
import { CLUSTER_KEY_SIZE } from "../../../cluster/wire/handshake.ts";
import { parseConnectString } from "../../../cluster/zookeeper/client/connect-string.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { withCluster, withSession } from "../../connect/coordinator.ts";
import { printJson, terminalOptions, writeOut } from "../../output/output.ts";
import {
  addSetupOptions,
  baseLayout,
  describeRestart,
  notify,
  parseHostAddress,
  planSetup,
  requireSameHost,
  type SetupFlags,
  type SetupPlan,
  saveGrant,
  startHost,
  withMarker,
} from "./setup.ts";

const FIRST_HOST_ID = 1;

interface Flags extends SetupFlags {
  readonly address: string;
  readonly coordinator?: string;
  readonly coordinatorTls?: string;
}

export function registerBootstrap(program: Command): void {
  addSetupOptions(program.command("bootstrap"))
    .summary("create a cluster with this machine as its first host")
    .description(
      "Create a cluster with this machine as its first host. Starts a monitor, an OSD for " +
        "each disk and an S3 gateway in the background, all with TLS. Prints S3 keys and the " +
        "kelp join command for the other hosts. If it is interrupted, run it again.",
    )
    .requiredOption(
      "--address <ip>",
      "address at which other hosts reach this one",
      parseHostAddress,
    )
    .option("--coordinator <list>", "use an existing ZooKeeper: host:port,host:port/path")
    .option("--coordinator-tls <file>", 'CA certificate of that ZooKeeper, or "off" for plaintext')
    .action(bootstrap);
}

async function bootstrap(flags: Flags): Promise<void> {
  const directory = resolveHostDirectory(flags.dir);
  const existing = readHostLayout(directory);
  if (existing !== undefined) {
    if (existing.id !== FIRST_HOST_ID) {
      const problem = `this host has already joined a cluster as ${existing.name}`;
      throw usageError(`${problem}; start its daemons with kelp agent`);
    }
    await requireSameHost(existing, flags);
  }
  const layout = existing ?? (await createCluster(directory, flags));
  await startHost(directory, layout, flags);
  await printSummary(directory, layout, flags);
}

async function createCluster(directory: string, flags: Flags): Promise<HostLayout> {
  const { address } = flags;
  const externalTls = await readExternalTls(flags);
  const mayRunMonitor = externalTls === undefined;
  await requireLocalAddress(address);
  const request = { directory, address, roles: HOST_ROLES, mayRunMonitor };
  const plan = await planSetup({ kind: "bootstrap", ...request }, flags);
  const layout = baseLayout(plan, {
    cluster: randomUUID(),
    id: FIRST_HOST_ID,
    coordinator: flags.coordinator ?? formatAddress(address, HOST_PORTS.monitor),
    externalTls,
    serverLines: mayRunMonitor ? [serverLineOf({ id: FIRST_HOST_ID, address })] : undefined,
  });
  const tls = hostTlsSettings(externalTls);
  const hasKey = existsSync(keyPath(directory));
  const keyring = hasKey
    ? await Keyring.open(keyPath(directory), tls)
    : new Keyring(randomBytes(CLUSTER_KEY_SIZE), tls);
  await keyring.certificate(); // Loads the X.509 library before any connection can time out.
  if (!mayRunMonitor && !hasKey) await requireUnusedCoordinator(layout, keyring);
  return await withMarker(plan, async () => {
    notify(`creating a cluster on ${layout.name}`);
    if (!hasKey) await createKeyFile(keyPath(directory), keyring.clusterKey);
    const grant = await initialize(plan, layout, keyring, flags);
    return await saveGrant(plan, { ...grant, serverLines: layout.serverLines });
  });
}

async function readExternalTls({ coordinator, coordinatorTls }: Flags) {
  if ((coordinator === undefined) !== (coordinatorTls === undefined)) {
    throw usageError("--coordinator and --coordinator-tls must be given together");
  }
  if (coordinator !== undefined) parseConnectString(coordinator);
  if (coordinatorTls === undefined || coordinatorTls === "off") return coordinatorTls;
  return await readAuthorities(coordinatorTls, '--coordinator-tls must be "off" or a PEM file');
}

function requireUnusedCoordinator({ coordinator }: HostLayout, keyring: Keyring): Promise<void> {
  return withSession({ coordinator, keyring }, async (client) => {
    if ((await client.exists("/")) === undefined) {
      throw usageError(
        `the path in ${coordinator} does not exist; create it with kelp znode create`,
      );
    }
    if ((await client.exists(PATHS.root)) === undefined) return;
    const hint = "Add this host with kelp join, or append another /path to --coordinator.";
    throw errorWithHint("REJECTED", `a cluster already exists at ${coordinator}`, hint);
  });
}

/** Initializes the cluster and adds this host to it, using a temporary monitor or controller. */
async function initialize(
  plan: SetupPlan,
  layout: HostLayout,
  keyring: Keyring,
  { coordinatorTls }: Flags,
): Promise<Grant> {
  const { directory, applicant } = plan;
  const { coordinator, externalTls } = layout;
  await writeMonitorConfig(directory, layout);
  // Until host.json exists, the controller takes its TLS settings from the environment.
  if (externalTls !== undefined) process.env[COORDINATOR_TLS_VARIABLE] = coordinatorTls;
  const daemon = assertDefined(listHostDaemons(layout, directory)[0], "a monitor or controller");
  const supervisor = createHostSupervisor(directory, { notify: () => {} });
  const start = async (): Promise<void> => {
    supervisor.run(daemon);
    const reason = await supervisor.waitForStartup(daemon.name);
    if (reason === undefined) return;
    throw new OperationError("FAILED", `${daemon.name} exited with ${reason}`);
  };
  try {
    if (externalTls === undefined) await start();
    return await withSession({ coordinator, keyring }, async (client) => {
      const snapshots = externalTls === undefined ? SNAPSHOTS : [];
      const settings = [{ ...POOL_SIZE_SETTING, text: "1" }, ...snapshots];
      await bootstrapCluster(client, { id: layout.cluster, keyring, settings });
      await ensurePath(client, HOSTS_PATH);
      if (externalTls !== undefined) await start();
      const { id: cluster } = assertDefined(await readCluster(client), "the new cluster");
      const context = { client, keyring, cluster, coordinator, externalTls };
      const result = await admitHost(context, applicant);
      if (result.type === "granted") return result;
      throw errorWithHint("REJECTED", result.message, `To start over, delete ${directory}.`);
    });
  } finally {
    await supervisor.close();
  }
}

async function printSummary(directory: string, layout: HostLayout, flags: Flags): Promise<void> {
  const summary = await withCluster({ dir: directory }, async (session) => {
    const { client, keyring } = session;
    const key = await bootstrapCluster(client, { id: layout.cluster, keyring });
    const url = `https://${formatAddress(layout.address, HOST_PORTS.dashboard)}`;
    const { accessKey, secretKey } = key;
    const link = await new SignIns(client, keyring).create("link", { accessKey, secretKey });
    return {
      s3: { endpoint: s3UrlOf(layout), accessKey, secretKey: secretKey.reveal() },
      caFile: caPath(directory),
      dashboard: formatSignInLink(url, link),
      token: (await createToken(session, HOST_ROLES, DEFAULT_TOKEN_LIFETIME_MS)).token,
    };
  });
  if (flags.json === true) return await printJson(summary);
  const { paint } = terminalOptions();
  const { s3, caFile, dashboard, token } = summary;
  const lines = [
    `${paint("good", "Ready")} after ${formatDuration(performance.now())}.`,
    `  S3          ${paint("strong", s3.endpoint)}`,
    `  access key  ${s3.accessKey}`,
    `  secret key  ${s3.secretKey}`,
    `  CA          ${caFile}`,
    "",
    "Open the dashboard. The link works once; kelp dashboard prints another.",
    `  ${dashboard}`,
    "",
    "Run this on two more hosts, for three replicas. Keep the token secret; it is",
    "valid for 24 hours, and kelp token create prints another.",
    `  ${paint("strong", `kelp join ${token} --disk DIR${flags.systemd ? " --systemd" : ""}`)}`,
    "",
    describeRestart(flags),
  ];
  await writeOut(process.stdout, [`${lines.join("\n")}\n`]);
}
