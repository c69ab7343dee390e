/** Opens a session with any ZooKeeper server, optionally over TLS, for one command. */

import { randomBytes } from "node:crypto";
import { access, constants } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { Option } from "@commander-js/extra-typings";
import { DIRECTORY_HELP, findLocalCluster } from "../../agent/layout/data-directory.ts";
import { openKeyringAt, readAuthorities } from "../../agent/layout/keyring.ts";
import { CertificateFiles } from "../../cluster/auth/certificate-files.ts";
import { describeVerifyError } from "../../cluster/auth/tls-policy.ts";
import {
  OperationError,
  toUsageError,
  usageError,
  withUsageErrors,
} from "../../cluster/base/operation-error.ts";
import { coordinatorNetwork } from "../../cluster/coordination/identity.ts";
import {
  describeQuorumLoss,
  describeTlsFailure,
  isHung,
  isRunning,
  isTlsFailure,
  type ProbedMember,
  probeMember,
} from "../../cluster/coordination/monitor-probe.ts";
import type { StreamNetwork } from "../../cluster/net/stream.ts";
import { withTls } from "../../cluster/net/stream.ts";
import type { TlsPolicy } from "../../cluster/net/tls.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { parseConnectString } from "../../cluster/zookeeper/client/connect-string.ts";
import type { StatusListener } from "../../cluster/zookeeper/client/status-feed.ts";
import { parseDuration } from "../args/parsers.ts";
import { type FlagsOf, optionGroup } from "../args/subcommand.ts";

const DEFAULT_SERVER = "127.0.0.1:2181";
const SERVER_HELP =
  "ZooKeeper connect string, host:port,host:port/path (default: " +
  `$KELP_COORDINATOR, the local cluster, or ${DEFAULT_SERVER})`;

export type ServerFlags = Omit<FlagsOf<typeof addServerOptions>, "dir"> & {
  readonly dir?: string | undefined;
};

export const addServerOptions = optionGroup((command) =>
  command
    .option("-s, --server <list>", SERVER_HELP)
    .option("--dir <path>", DIRECTORY_HELP)
    .option(
      "--key-file <path>",
      "credential or cluster key, for TLS only (default: $KELP_KEY_FILE)",
    )
    .addOption(
      new Option("--tls-ca <file>", "use TLS, and trust the CAs in this PEM file").conflicts(
        "keyFile",
      ),
    )
    .option("--tls-cert <file>", "with --tls-ca: PEM client certificate")
    .option("--tls-key <file>", "its private key (default: in the --tls-cert file)"),
);

export interface ServerLocation {
  readonly server: string;
  /** The key file that goes with these servers, unless an option names another. */
  readonly keyFile: string | undefined;
  /** Set if the connect string was read from the layout in this directory. */
  readonly directory?: string | undefined;
  readonly remedy?: string;
}

/**
 * Resolves the connect string. In order of precedence: --server, --dir, KELP_COORDINATOR, the
 * default data directory, and ZooKeeper's default address.
 */
export function resolveServer({ server, dir, auth }: ConnectionFlags): ServerLocation {
  const { KELP_COORDINATOR: fromEnvironment, KELP_KEY_FILE: keyFile } = process.env;
  const named = server ?? (dir === undefined ? fromEnvironment : undefined);
  if (named) {
    // The key would make a connection to an unrelated ZooKeeper ensemble require the cluster's CA.
    const isUnrelated = fromEnvironment && !sharesServer(named, fromEnvironment);
    return { server: named, keyFile: isUnrelated ? undefined : keyFile };
  }
  const local = findLocalCluster(dir);
  if (local === undefined) return { server: DEFAULT_SERVER, keyFile };
  const location = { ...local, server: local.coordinator };
  if (!local.hasUntrustedOwner) return location;
  // A key that the layout's author has supplied cannot verify a server for --auth (invariant S33).
  return { ...location, keyFile: keyFile || (auth?.length ? undefined : local.keyFile) };
}

function sharesServer(left: string, right: string): boolean {
  const serversOf = (text: string): string[] => text.split("/")[0]?.split(",") ?? [];
  return serversOf(left).some((server) => serversOf(right).includes(server));
}

/** How long to wait for a session, which is long enough for a leader election. */
const DEFAULT_CONNECT_TIMEOUT = "5s";
const MAX_SLOW_CONNECT_MS = 20_000;
export const CONNECT_TIMEOUT_VARIABLE = "KELP_CONNECT_TIMEOUT";
const PROBE_TIMEOUT_MS = 1000;
const FAILURE_POLL_MS = 100;
const CLOSED_ADVICE =
  "The server closes new connections. It may require TLS or a certificate that it trusts, " +
  "or be at its connection limit.";
const HUNG_ADVICE =
  "The port is open but the process does not respond. It may be suspended (SIGSTOP) or overloaded.";

export interface ConnectionFlags extends ServerFlags {
  /** Each is scheme:credentials, e.g. digest:user:password. */
  readonly auth?: readonly string[];
  /** The server's jute.maxbuffer, if it is not the default. */
  readonly maxRequestSize?: number;
}

export interface ClientOptions {
  readonly onStatus?: StatusListener;
  /** Used instead of the servers that the flags name. */
  readonly location?: ServerLocation;
}

export async function withClient<T>(
  flags: ConnectionFlags,
  body: (client: ZooKeeperClient) => Promise<T>,
  { onStatus, location = resolveServer(flags) }: ClientOptions = {},
): Promise<T> {
  const { server, remedy } = location;
  const network = await openServerNetwork(flags, location);
  const client = createClient({ servers: server, network }, flags, onStatus);
  try {
    await waitForSession(client, { server, network, flag: "--server", remedy });
    for (const auth of flags.auth ?? []) await authenticate(client, auth);
    return await body(client);
  } finally {
    await client.close();
  }
}

function createClient(
  target: { readonly servers: string; readonly network: StreamNetwork },
  { maxRequestSize }: ConnectionFlags,
  onStatus: StatusListener | undefined,
): ZooKeeperClient {
  return withUsageErrors(
    () =>
      new ZooKeeperClient({
        ...target,
        clock: REAL_MACHINE.clock,
        seed: randomBytes(6).readUIntBE(0, 6),
        ...(maxRequestSize === undefined ? {} : { maxRequestSize }),
        ...(onStatus === undefined ? {} : { onStatus }),
      }),
  );
}

export interface WaitOptions {
  readonly server: string;
  /** The network that the client uses. */
  readonly network: StreamNetwork;
  /** The option that names the server, for error messages. */
  readonly flag: string;
  readonly remedy?: string | undefined;
  readonly waitMs?: number | undefined;
}

/**
 * Waits for a session. Throws an OperationError that diagnoses the cause on timeout, or as soon as TLS
 * fails with every server.
 */
export async function waitForSession(client: ZooKeeperClient, options: WaitOptions): Promise<void> {
  const connected = client.connected().then(() => true);
  const timeout = process.env[CONNECT_TIMEOUT_VARIABLE];
  let deadlineMs = options.waitMs ?? parseDuration(timeout || DEFAULT_CONNECT_TIMEOUT);
  const maxDeadlineMs = timeout || options.waitMs ? deadlineMs : MAX_SLOW_CONNECT_MS;
  // Counting polls leaves out the time for which this process was stalled (invariant R6).
  let waitedMs = 0;
  let hasProbed = false;
  while (!(await Promise.race([connected, delay(FAILURE_POLL_MS, false, { ref: false })]))) {
    waitedMs += FAILURE_POLL_MS;
    const isLate = waitedMs >= deadlineMs;
    if (!isLate && (hasProbed || !isTlsFailure(client.lastFailure))) continue;
    hasProbed = true;
    const members = await probeServers(options);
    if (!isLate && !members.every(({ problem }) => isTlsFailure(problem))) continue;
    const hung = await Promise.all(
      members.map((member) => isHung(member, PROBE_TIMEOUT_MS, REAL_MACHINE)),
    );
    deadlineMs *= 2;
    if (deadlineMs <= maxDeadlineMs && mayBeSlow(members, hung, client.lastFailure)) continue;
    if (client.status === "connected") continue;
    throw diagnose(members, client.lastFailure, hung.includes(true), options);
  }
}

function probeServers({ server, network }: WaitOptions): Promise<ProbedMember[]> {
  const probes = parseConnectString(server).servers.map((address) =>
    probeMember({ name: address, address }, PROBE_TIMEOUT_MS, network, REAL_MACHINE.clock),
  );
  return Promise.all(probes);
}

/** Whether waiting longer can help: a majority is running, and the client was not refused. */
function mayBeSlow(
  members: readonly ProbedMember[],
  hung: readonly boolean[],
  lastFailure: string,
): boolean {
  const isRefused = isTlsFailure(lastFailure) && !lastFailure.includes("timed out");
  if (isRefused) return false;
  const running = members.filter((member, index) => isRunning(member) || hung[index]);
  return running.length > members.length / 2;
}

export const isQuorumLoss = (error: unknown): boolean =>
  error instanceof OperationError && error.reason === "NoQuorum";

/** Distinguishes a TLS failure, a lost quorum, a suspended process and a stopped cluster. */
function diagnose(
  members: readonly ProbedMember[],
  lastFailure: string,
  isAnyHung: boolean,
  {
    server,
    flag,
    remedy = `Check that it is running, or specify ${flag} host:port,host:port.`,
  }: WaitOptions,
): OperationError {
  const tlsFailure = describeTlsFailure(members);
  if (tlsFailure !== undefined) return new OperationError("FAILED", tlsFailure);
  const quorumLoss = members.some(isRunning) ? describeQuorumLoss(members) : undefined;
  const hint = "\n  Run kelp monitor ls to see each monitor.";
  if (quorumLoss) return new OperationError("FAILED", quorumLoss + hint, { reason: "NoQuorum" });

  const reason = lastFailure.replace(/^\S+: (?:cannot connect to \S+: )?/, "");
  // Apache ZooKeeper's secure port looks hung to a plaintext probe, but it closes sessions.
  const isClosed = /closed the connection|ECONNRESET/.test(reason);
  const advice = isClosed ? CLOSED_ADVICE : isAnyHung ? HUNG_ADVICE : remedy;
  const problem = `cannot connect to a monitor or ZooKeeper at ${server}: ${reason}`;
  return new OperationError("FAILED", `${problem}\n  ${advice}`);
}

async function authenticate(client: ZooKeeperClient, auth: string): Promise<void> {
  const colon = auth.indexOf(":");
  if (colon < 1) {
    throw usageError("--auth expects scheme:credentials, e.g. digest:user:password");
  }
  await client.addAuth(auth.slice(0, colon), auth.slice(colon + 1));
}

/**
 * Returns the network on which to reach the servers. A key file supplies only certificates: the
 * session does not sign in to the cluster's accounts. The location's key file is skipped if it
 * cannot be read, since a plaintext port needs no key.
 */
export async function openServerNetwork(
  flags: ConnectionFlags,
  { keyFile: defaultKeyFile, directory }: Partial<ServerLocation>,
): Promise<StreamNetwork> {
  const { network } = REAL_MACHINE;
  const { tlsCa, tlsCert, tlsKey } = flags;
  if (tlsKey !== undefined && tlsCert === undefined) throw usageError("--tls-key needs --tls-cert");
  if (tlsCa !== undefined) return withTls(network, await createPolicy(tlsCa, flags));
  if (tlsCert !== undefined) throw usageError("--tls-cert needs --tls-ca");
  const keyFile = flags.keyFile ?? (await ifReadable(defaultKeyFile));
  if (keyFile !== undefined)
    return coordinatorNetwork(network, await openKeyringAt({ keyFile, directory }));
  if (directory !== undefined && flags.auth?.length) {
    const problem = `--auth needs a key to verify the servers that ${directory} names`;
    throw usageError(`${problem}; pass --key-file, or name them with --server`);
  }
  return network;
}

async function ifReadable(path: string | undefined): Promise<string | undefined> {
  if (path === undefined) return undefined;
  return await access(path, constants.R_OK).then(
    () => path,
    () => undefined,
  );
}

async function createPolicy(caFile: string, { tlsCert, tlsKey }: ServerFlags): Promise<TlsPolicy> {
  const ca = await readAuthorities(caFile, "--tls-ca must be the path of a PEM certificate");
  const own =
    tlsCert === undefined ? { cert: "", key: "" } : await readCertificate(tlsCert, tlsKey);
  const identity = { ...own, ca: [ca] };
  return {
    checksHostName: true,
    allowsPlaintext: () => false,
    identity: () => Promise.resolve(identity),
    admit: ({ certificate, error }) =>
      error === undefined
        ? { certificate, principal: undefined }
        : `the certificate ${describeVerifyError(error)}; check --tls-ca and --server`,
    watch: () => () => {},
  };
}

async function readCertificate(certFile: string, keyFile = certFile) {
  try {
    return await (await CertificateFiles.open({ certFile, keyFile })).current();
  } catch (error) {
    throw toUsageError(error);
  }
}
