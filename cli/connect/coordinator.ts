/**
 * Finds the cluster's coordinator (its monitors or an external ZooKeeper) and key, from options,
 * the environment, a `kelp up` data directory or this host's directory, and opens an authenticated
 * session.
 */
import type { Command } from "@commander-js/extra-typings";
import { DIRECTORY_HELP, findLayout, findLocalCluster } from "../../agent/layout/data-directory.ts";
import { type KeyLocation, openKeyringAt } from "../../agent/layout/keyring.ts";
import { type HostMembership, isJoined } from "../../agent/layout/layout.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { errorWithHint, OperationError, usageError } from "../../cluster/base/operation-error.ts";
import type { ControllerAccess } from "../../cluster/coordination/client-messenger.ts";
import {
  type ClusterIdentity,
  readCluster,
  requireFinishedUpgrade,
} from "../../cluster/coordination/cluster-node.ts";
import {
  loadRevocations,
  renewIfDue,
  unlockKeyring,
} from "../../cluster/coordination/credential-renewal.ts";
import { coordinatorNetwork, openCoordinator } from "../../cluster/coordination/identity.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { Machine } from "../../cluster/runtime/machine.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { type FlagsOf, optionGroup } from "../args/subcommand.ts";
import type { OutputFlags } from "../output/output.ts";
import { waitForSession } from "./zookeeper.ts";

export const COORDINATOR_VARIABLE = "KELP_COORDINATOR";
export const KEY_FILE_VARIABLE = "KELP_KEY_FILE";

const LOCAL_HINT = "For a local cluster, run kelp up, or pass its data directory with --dir PATH.";
const S3_KEYS_HINT = "For the commands that need only S3 keys, see kelp bucket --help.";

export type CoordinatorFlags = FlagsOf<typeof addClusterOptions>;

export interface ClusterLocation extends KeyLocation {
  readonly coordinator: string;
  /** Advice to print if the coordinator is unreachable. */
  readonly remedy?: string;
  /** Set if the location comes from this host's directory. */
  readonly host?: HostMembership | undefined;
}

export const addClusterOptions = optionGroup((command) => {
  // Commands such as `osd run` already use --dir for the OSD's data directory.
  const hasDir = command.options.some(({ long }) => long === "--dir");
  const withDir: Command<[], { dir?: string | undefined }> = hasDir
    ? command
    : command.option("--dir <path>", DIRECTORY_HELP);
  return withDir
    .option(
      "--coordinator <list>",
      "connect string of the monitors or ZooKeeper, host:port,host:port/path " +
        `(default: $${COORDINATOR_VARIABLE})`,
    )
    .option("--key-file <path>", `credential or cluster key (default: $${KEY_FILE_VARIABLE})`);
});

/**
 * Order of precedence: --coordinator, --dir, KELP_COORDINATOR, the default data directory. Throws a
 * usage error if the coordinator or the key file is unknown.
 */
export function resolveCluster(flags: CoordinatorFlags): ClusterLocation {
  const { env } = process;
  const { dir } = flags;
  const coordinator = flags.coordinator ?? (dir === undefined ? env[COORDINATOR_VARIABLE] : "");
  if (!coordinator) {
    const local = findLocalCluster(dir);
    // A storage host must not displace the operator's key with one of its own (invariant S33).
    const usesVariable = local?.hasUntrustedOwner || local?.host?.hasClusterKey === false;
    const keyFile = flags.keyFile || (usesVariable && env[KEY_FILE_VARIABLE]);
    if (local !== undefined && keyFile) return { ...local, keyFile };
    if (local?.host?.hasClusterKey === false) {
      const problem = `${local.host.name} joined without the monitor role, so it has no cluster key`;
      const hint = "Run this on a monitor's host, or pass an admin credential with --key-file.";
      throw errorWithHint("INVALID", problem, hint);
    }
    if (local !== undefined) return local;
  }
  const keyFile = flags.keyFile ?? env[KEY_FILE_VARIABLE];
  if (coordinator && keyFile) return { coordinator, keyFile };
  const missing = [
    !coordinator &&
      `no coordinator specified: use --coordinator host:port,host:port or set ${COORDINATOR_VARIABLE}`,
    !keyFile && `no cluster key specified: use --key-file PATH or set ${KEY_FILE_VARIABLE}`,
  ].filter(Boolean);
  const s3Hint = "AWS_ENDPOINT_URL" in env ? `\n  ${S3_KEYS_HINT}` : "";
  const hint = coordinator ? "" : `\n  ${LOCAL_HINT}${s3Hint}`;
  throw usageError(`${missing.join("\n  ")}${hint}`);
}

/** Returns undefined unless the command addresses this host's cluster, and its address is wrong. */
export async function findLocalIncident({ coordinator, dir }: CoordinatorFlags) {
  if (coordinator || (dir === undefined && process.env[COORDINATOR_VARIABLE])) return undefined;
  const found = findLayout(dir);
  if (!found || !isJoined(found.layout)) return undefined;
  const { findAddressIncident } = await import("../../agent/host/address-incident.ts");
  return await findAddressIncident(found.directory, found.layout);
}

/** Resolves the key file for a command that needs no coordinator. */
export function resolveKeyFile(flags: CoordinatorFlags): string {
  const fromEnvironment = flags.dir === undefined ? process.env[KEY_FILE_VARIABLE] : undefined;
  return flags.keyFile || fromEnvironment || resolveCluster(flags).keyFile;
}

export interface ClusterSession extends ClusterLocation {
  readonly client: ZooKeeperClient;
  readonly keyring: Keyring;
  readonly machine: Machine;
  readonly cluster: ClusterIdentity;
}

/** Runs `body` with a session. Throws if no cluster exists or the key does not match. */
export async function withCluster<T>(
  flags: CoordinatorFlags,
  body: (session: ClusterSession) => Promise<T>,
): Promise<T> {
  const location = resolveCluster(flags);
  const keyring = await openKeyringAt(location);
  return await withSession({ ...location, keyring }, async (client) => {
    const cluster = await readCluster(client);
    if (cluster !== undefined)
      return await body({ ...location, machine: REAL_MACHINE, client, keyring, cluster });
    const hint =
      location.remedy === undefined
        ? "create one with kelp cluster init"
        : "wait until kelp up reports that it is ready";
    throw new OperationError("FAILED", `no cluster exists at ${location.coordinator}; ${hint}`);
  });
}

interface SessionOptions extends Omit<ClusterLocation, "keyFile"> {
  readonly keyring: Keyring;
  /** How long to wait for the coordinator. */
  readonly waitMs?: number | undefined;
}

/** Runs `body` with a session authenticated by the key, without checking that a cluster exists. */
export async function withSession<T>(
  { coordinator, keyring, remedy, waitMs }: SessionOptions,
  body: (client: ZooKeeperClient) => Promise<T>,
): Promise<T> {
  const client = openCoordinator({ coordinator, keyring, ...REAL_MACHINE, renews: false });
  try {
    const network = coordinatorNetwork(REAL_MACHINE.network, keyring);
    await waitForSession(client, {
      server: coordinator,
      network,
      flag: "--coordinator",
      remedy,
      waitMs,
    });
    await prepareKeyring({ machine: REAL_MACHINE, client, keyring });
    await requireFinishedUpgrade(client);
    return await body(client);
  } finally {
    await client.close();
  }
}

async function prepareKeyring(session: ControllerAccess): Promise<void> {
  await unlockKeyring(session);
  // A wrong key is reported later, with a better explanation.
  await withRetries(session.client, () => ignoreError("NOAUTH", loadRevocations(session)));
  await renewIfDue(session).catch((error: Error) => {
    process.stderr.write(`kelp: cannot renew the certificate: ${error.message}\n`);
  });
}

export interface MapFlags extends CoordinatorFlags, OutputFlags {}

export const addQueryOptions = optionGroup((command) =>
  addClusterOptions(command).option("--json", "print the result as JSON"),
);

/** Reads the cluster map from the coordinator, so it works without a controller. */
export async function withMap<T>(
  flags: MapFlags,
  body: (map: OsdMap, session: ClusterSession) => Promise<T>,
): Promise<T> {
  return await withCluster(
    flags,
    async (session) => await body(await readLatestMap(session.client), session),
  );
}
