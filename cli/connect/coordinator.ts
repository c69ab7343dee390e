/**
 * How a command finds its cluster: where the tree is, and the key that opens it. Both come from a flag or from the
 * environment, so that a shell that has them set once needs neither; or from the directory in which `kelp up` keeps a cluster.
 */
import type { Command } from "commander";
import { type ClusterIdentity, readCluster } from "../../cluster/coordination/cluster-node.ts";
import { openTree } from "../../cluster/coordination/identity.ts";
import { readClusterKey } from "../../cluster/coordination/key-file.ts";
import { tcpNetwork } from "../../cluster/net/tcp.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { StatusListener } from "../../cluster/zookeeper/client/status-feed.ts";
import { EXIT_CODE } from "../args/exit-code.ts";
import { CommandError } from "../args/failure.ts";
import { untilConnected } from "../commands/znode/connection.ts";
import { DIRECTORY_HELP, localPlace } from "../local-cluster/data-directory.ts";

export const COORDINATOR_VARIABLE = "KELP_COORDINATOR";
export const KEY_FILE_VARIABLE = "KELP_KEY_FILE";

const LOCAL_HINT =
  "kelp up starts a cluster that is found without either; one in another directory by --dir PATH";

export interface CoordinatorFlags {
  readonly coordinator?: string;
  readonly keyFile?: string;
  readonly dir?: string | undefined;
}

export interface ClusterPlace {
  readonly coordinator: string;
  readonly keyFile: string;
  /** What helps if nobody answers there, where that is known. */
  readonly remedy?: string;
}

/** Adds the flags to a command. */
export function takesCoordinator(command: Command): Command {
  // To a command that is about an OSD's directory the word means that one.
  if (!command.options.some(({ long }) => long === "--dir")) {
    command.option("--dir <path>", DIRECTORY_HELP);
  }
  return command
    .option(
      "--coordinator <list>",
      `the monitors, or any ZooKeeper: host:port,host:port/path (${COORDINATOR_VARIABLE})`,
    )
    .option("--key-file <path>", `the file with the cluster key (${KEY_FILE_VARIABLE})`);
}

/**
 * What a flag says counts more than the environment, and a coordinator more than a directory. Throws what a person can do
 * something about.
 */
export function placeOf(flags: CoordinatorFlags): ClusterPlace {
  const { env } = process;
  const { dir } = flags;
  const coordinator = flags.coordinator ?? (dir === undefined ? env[COORDINATOR_VARIABLE] : "");
  if (!coordinator) {
    const local = localPlace(dir);
    if (local !== undefined) return { ...local, ...(flags.keyFile && { keyFile: flags.keyFile }) };
  }
  const keyFile = flags.keyFile ?? env[KEY_FILE_VARIABLE];
  if (coordinator && keyFile) return { coordinator, keyFile };
  const missing = [
    ...(coordinator
      ? []
      : [
          `where the coordinator is: --coordinator host:port,host:port, or ${COORDINATOR_VARIABLE}`,
        ]),
    ...(keyFile ? [] : [`which key it has: --key-file PATH, or ${KEY_FILE_VARIABLE}`]),
  ];
  const hint = coordinator ? "" : `\n  ${LOCAL_HINT}`;
  throw new CommandError(EXIT_CODE.usage, `say ${missing.join("\n  and ")}${hint}`);
}

export interface Tree extends ClusterPlace {
  readonly client: ZooKeeperClient;
  readonly key: Uint8Array;
  readonly cluster: ClusterIdentity;
}

/** A session for one command, in a cluster that is there and takes the key. */
export async function withTree<T>(
  flags: CoordinatorFlags,
  body: (tree: Tree) => Promise<T>,
  onStatus?: StatusListener,
): Promise<T> {
  const place = placeOf(flags);
  const key = await readClusterKey(place.keyFile);
  return await withSession({ ...place, key, onStatus }, async (client) => {
    const cluster = await readCluster(client);
    if (cluster !== undefined) return await body({ ...place, client, key, cluster });
    const hint =
      place.remedy === undefined
        ? "make one with kelp cluster init"
        : "kelp up, which makes one, says when it is ready";
    throw new CommandError(
      EXIT_CODE.failure,
      `there is no cluster at ${place.coordinator}; ${hint}`,
    );
  });
}

/** A session with the key's identity, whatever is there. */
export async function withSession<T>(
  {
    coordinator,
    key,
    remedy,
    onStatus,
  }: Pick<ClusterPlace, "coordinator" | "remedy"> & {
    readonly key: Uint8Array;
    readonly onStatus?: StatusListener | undefined;
  },
  body: (client: ZooKeeperClient) => Promise<T>,
): Promise<T> {
  const client = openTree({
    coordinator,
    key,
    clock: realClock,
    network: tcpNetwork,
    renews: false,
    ...(onStatus === undefined ? {} : { onStatus }),
  });
  try {
    await untilConnected(client, { server: coordinator, flag: "--coordinator", remedy });
    return await body(client);
  } finally {
    await client.close();
  }
}
