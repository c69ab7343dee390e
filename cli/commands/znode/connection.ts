/** A session for one command: connected before, closed after. */
import { randomBytes } from "node:crypto";
import type { Command } from "commander";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import type { StatusListener } from "../../../cluster/zookeeper/client/status-feed.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { asWrongUsage, CommandError } from "../../args/failure.ts";
import { DIRECTORY_HELP, localPlace } from "../../local-cluster/data-directory.ts";

const USUAL_SERVER = "127.0.0.1:2181";
const SERVER_HELP = `host:port,host:port/path (KELP_COORDINATOR, those of kelp up, or ${USUAL_SERVER})`;

export interface ServerFlags {
  readonly server?: string;
  readonly dir?: string;
}

/** Adds the flags to a command. */
export function takesServer(command: Command): Command {
  return command.option("-s, --server <list>", SERVER_HELP).option("--dir <path>", DIRECTORY_HELP);
}

/**
 * Where other commands look, too, and in the same order: what is named, by a flag or else by the environment, counts more than a
 * directory. A tree of its own needs no key, so there is a last resort.
 */
export function serverOf({ server, dir }: ServerFlags): { server: string; remedy?: string } {
  const { KELP_COORDINATOR: usual } = process.env;
  const named = server ?? (dir === undefined ? usual : undefined);
  if (named) return { server: named };
  const local = localPlace(dir);
  if (local === undefined) return { server: USUAL_SERVER };
  return { server: local.coordinator, remedy: local.remedy };
}

/** Long enough for an ensemble that elects a leader just now. */
const CONNECT_MS_MAX = 5000;

export interface ConnectionFlags extends ServerFlags {
  /** scheme:credentials, as in digest:user:password. */
  readonly auth?: readonly string[];
  /** By which flag the command takes the server. */
  readonly flag?: string;
}

export async function withClient<T>(
  flags: ConnectionFlags,
  body: (client: ZooKeeperClient) => Promise<T>,
  onStatus?: StatusListener,
): Promise<T> {
  const { flag = "--server" } = flags;
  const { server, remedy } = serverOf(flags);
  const client = clientOf(server, onStatus);
  try {
    await untilConnected(client, { server, flag, remedy });
    for (const auth of flags.auth ?? []) await authenticate(client, auth);
    return await body(client);
  } finally {
    await client.close();
  }
}

function clientOf(servers: string, onStatus: StatusListener | undefined): ZooKeeperClient {
  try {
    return new ZooKeeperClient({
      servers,
      network: tcpNetwork,
      clock: realClock,
      seed: randomBytes(6).readUIntBE(0, 6),
      ...(onStatus === undefined ? {} : { onStatus }),
    });
  } catch (error) {
    throw asWrongUsage(error);
  }
}

/** Throws what a person can do something about, naming the flag that says where the servers are. */
export async function untilConnected(
  client: ZooKeeperClient,
  {
    server,
    flag,
    remedy = `Check that it runs, and name it with ${flag} host:port,host:port.`,
  }: { readonly server: string; readonly flag: string; readonly remedy?: string | undefined },
): Promise<void> {
  const { promise, cancel } = timeout(CONNECT_MS_MAX);
  try {
    const outcome = await Promise.race([client.connected(), promise]);
    if (outcome !== "late") return;
  } finally {
    cancel();
  }
  throw new CommandError(
    EXIT_CODE.failure,
    `no ZooKeeper or Kelp monitor answers at ${server}: ${client.lastFailure}\n  ${remedy}`,
  );
}

function timeout(durationMs: number): { promise: Promise<"late">; cancel: () => void } {
  let cancel = (): void => {};
  const promise = new Promise<"late">((resolve) => {
    const timer = realClock.after(durationMs, () => resolve("late"));
    cancel = () => timer.cancel();
  });
  return { promise, cancel };
}

async function authenticate(client: ZooKeeperClient, auth: string): Promise<void> {
  const colon = auth.indexOf(":");
  if (colon < 1) {
    throw new CommandError(
      EXIT_CODE.usage,
      "--auth takes a scheme and its credentials, as in digest:user:password",
    );
  }
  await client.addAuth(auth.slice(0, colon), auth.slice(colon + 1));
}
