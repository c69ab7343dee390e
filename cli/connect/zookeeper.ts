/** Opens a ZooKeeper session for the duration of one command. */

import { randomBytes } from "node:crypto";
import type { Command } from "commander";
import { DEFAULT_MACHINE } from "../../cluster/runtime/machine.ts";
import { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { parseConnectString } from "../../cluster/zookeeper/client/connect-string.ts";
import type { StatusListener } from "../../cluster/zookeeper/client/status-feed.ts";
import { CommandError, EXIT_CODE, toUsageError } from "../args/errors.ts";
import { DIRECTORY_HELP, findLocalCluster } from "../data-directory/data-directory.ts";
import { describeQuorumLoss, isHung, isRunning, probeMember } from "./monitor-probe.ts";

const DEFAULT_SERVER = "127.0.0.1:2181";
const SERVER_HELP =
  "ZooKeeper connect string, host:port,host:port/path (default: " +
  `$KELP_COORDINATOR, the local cluster, or ${DEFAULT_SERVER})`;

export interface ServerFlags {
  readonly server?: string;
  readonly dir?: string | undefined;
}

export function addServerOptions(command: Command): Command {
  return command.option("-s, --server <list>", SERVER_HELP).option("--dir <path>", DIRECTORY_HELP);
}

/**
 * Resolves the connect string. In order of precedence: --server, --dir, KELP_COORDINATOR, the
 * default data directory, and ZooKeeper's default address.
 */
export function resolveServer({ server, dir }: ServerFlags): { server: string; remedy?: string } {
  const { KELP_COORDINATOR: fromEnvironment } = process.env;
  const named = server ?? (dir === undefined ? fromEnvironment : undefined);
  if (named) return { server: named };
  const local = findLocalCluster(dir);
  if (local === undefined) return { server: DEFAULT_SERVER };
  return { server: local.coordinator, remedy: local.remedy };
}

/** How long to wait for a session, which is long enough for a leader election. */
const CONNECT_TIMEOUT_MS = 5000;
const PROBE_TIMEOUT_MS = 1000;
const HUNG_ADVICE =
  "The port is open but the process does not respond. It may be suspended (SIGSTOP) or overloaded.";

export interface ConnectionFlags extends ServerFlags {
  /** Each is scheme:credentials, e.g. digest:user:password. */
  readonly auth?: readonly string[];
  /** The option that names the server, for error messages. */
  readonly flag?: string;
  /** The server's jute.maxbuffer, if it is not the default. */
  readonly maxRequestSize?: number;
}

export async function withClient<T>(
  flags: ConnectionFlags,
  body: (client: ZooKeeperClient) => Promise<T>,
  onStatus?: StatusListener,
): Promise<T> {
  const { flag = "--server" } = flags;
  const { server, remedy } = resolveServer(flags);
  const client = createClient(server, flags, onStatus);
  try {
    await waitForSession(client, { server, flag, remedy });
    for (const auth of flags.auth ?? []) await authenticate(client, auth);
    return await body(client);
  } finally {
    await client.close();
  }
}

function createClient(
  servers: string,
  { maxRequestSize }: ConnectionFlags,
  onStatus: StatusListener | undefined,
): ZooKeeperClient {
  try {
    return new ZooKeeperClient({
      servers,
      ...DEFAULT_MACHINE,
      seed: randomBytes(6).readUIntBE(0, 6),
      ...(maxRequestSize === undefined ? {} : { maxRequestSize }),
      ...(onStatus === undefined ? {} : { onStatus }),
    });
  } catch (error) {
    throw toUsageError(error);
  }
}

/** Waits for a session. On timeout, throws a CommandError that diagnoses the cause. */
export async function waitForSession(
  client: ZooKeeperClient,
  {
    server,
    flag,
    remedy = `Check that it is running, or specify ${flag} host:port,host:port.`,
  }: { readonly server: string; readonly flag: string; readonly remedy?: string | undefined },
): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const timedOut = new Promise<"timeout">((resolve) => {
    timer = setTimeout(resolve, CONNECT_TIMEOUT_MS, "timeout");
  });
  const outcome = await Promise.race([client.connected(), timedOut]).finally(() =>
    clearTimeout(timer),
  );
  if (outcome !== "timeout") return;
  throw new CommandError(EXIT_CODE.failure, await diagnose(server, client.lastFailure, remedy));
}

/** Probes the servers to distinguish a lost quorum, a suspended process and a stopped cluster. */
async function diagnose(server: string, lastFailure: string, remedy: string): Promise<string> {
  const { servers } = parseConnectString(server);
  const members = await Promise.all(
    servers.map((address) => probeMember({ name: address, address }, PROBE_TIMEOUT_MS)),
  );
  const quorumLoss = members.some(isRunning) ? describeQuorumLoss(members) : undefined;
  if (quorumLoss !== undefined)
    return `${quorumLoss}\n  Run kelp quorum status to see each monitor.`;

  const hung = await Promise.all(members.map((member) => isHung(member, PROBE_TIMEOUT_MS)));
  const advice = hung.includes(true) ? HUNG_ADVICE : remedy;
  return `cannot connect to a monitor or ZooKeeper at ${server}: ${lastFailure}\n  ${advice}`;
}

async function authenticate(client: ZooKeeperClient, auth: string): Promise<void> {
  const colon = auth.indexOf(":");
  if (colon < 1) {
    throw new CommandError(
      EXIT_CODE.usage,
      "--auth expects scheme:credentials, e.g. digest:user:password",
    );
  }
  await client.addAuth(auth.slice(0, colon), auth.slice(colon + 1));
}
