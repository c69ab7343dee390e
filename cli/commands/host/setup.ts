/**
 * The steps that `kelp bootstrap` and `kelp join` share: checking the host, saving what the cluster
 * has granted, and starting the daemons.
 *
 * Until host.json exists, the host's secret is kept in a marker file. A second run finds it there,
 * and is granted the same host and OSDs again.
 */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile, realpath, rm, rmdir } from "node:fs/promises";
import { connect } from "node:net";
import { hostname } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { InvalidArgumentError } from "@commander-js/extra-typings";
import { waitUntil } from "../../../admin/operations/context.ts";
import {
  type Applicant,
  deriveStores,
  type Grant,
  isHostName,
} from "../../../agent/host/join-protocol.ts";
import { checkDisk, findOsdPort, requireFreePorts } from "../../../agent/host/preflight.ts";
import { findServicePid } from "../../../agent/host/service.ts";
import { installUnit, requireSystemd } from "../../../agent/host/systemd.ts";
import { withDirectoryErrors } from "../../../agent/layout/data-directory.ts";
import {
  agentKeyPath,
  HOST_DIRECTORY_HELP,
  HOST_FORMAT,
  HOST_PORTS,
  type HostLayout,
  writeHostLayout,
} from "../../../agent/layout/host-layout.ts";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import {
  caPath,
  credentialPath,
  keyPath,
  RESTORE_ADVICE,
  S3_PORT,
  tlsDirectory,
} from "../../../agent/layout/layout.ts";
import { lockDirectory } from "../../../agent/layout/lock.ts";
import { toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import {
  type HostRole,
  hostCredentials,
  MAX_DISKS_PER_JOIN,
} from "../../../cluster/coordination/host-store.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { isHostAddress, SECRET_SIZE } from "../../../cluster/coordination/join-tokens.ts";
import { readLatestMap } from "../../../cluster/coordination/map-reader.ts";
import { createDirectory } from "../../../cluster/kv/durable-directory.ts";
import { DEFAULT_MACHINE } from "../../../cluster/runtime/machine.ts";
import { claimDirectory } from "../../../osd/daemon/data-directory.ts";
import { writeOutputFile } from "../../args/output-file.ts";
import { integerParser } from "../../args/parsers.ts";
import { optionGroup } from "../../args/subcommand.ts";
import { startService } from "../../connect/detached.ts";
import { DelayedProgress } from "../../output/delayed-progress.ts";
import type { OutputFlags } from "../../output/output.ts";

const START_TIMEOUT_MS = 120_000;
const KINDS = ["bootstrap", "join"] as const;
type Kind = (typeof KINDS)[number];

export interface SetupFlags extends OutputFlags {
  readonly address?: string;
  readonly disk?: readonly string[];
  readonly name?: string;
  readonly port?: number;
  readonly dir?: string;
  readonly systemd?: true;
}

export const addSetupOptions = optionGroup((command) =>
  command
    .option("--disk <path...>", "empty directories, one for each disk and OSD")
    .option("--name <name>", "name of this host (default: its short host name)")
    .option("--port <port>", `S3 port (default: ${S3_PORT})`, integerParser(65_535))
    .option("--dir <path>", HOST_DIRECTORY_HELP)
    .option("--systemd", "run as a systemd service that starts at boot")
    .option("--json", "print the result as JSON"),
);

export function parseHostAddress(text: string): string {
  if (!isHostAddress(text)) throw new InvalidArgumentError("Expected an IP address of this host.");
  // The server compares it with the address of the connection, which is in canonical form.
  return text.includes(":") ? new URL(`http://[${text}]`).hostname.slice(1, -1) : text;
}

export function notify(text: string): void {
  process.stderr.write(`kelp: ${text}\n`);
}

export interface SetupPlan {
  readonly kind: Kind;
  readonly directory: string;
  readonly applicant: Applicant;
  readonly disks: readonly { readonly disk: string; readonly port: number }[];
  readonly s3Port: number;
  /** True if an earlier run was interrupted. */
  readonly isResumed: boolean;
}

interface SetupRequest {
  readonly kind: Kind;
  readonly directory: string;
  readonly address: string;
  readonly roles: readonly HostRole[];
  /** Whether the host may have to run a monitor, and needs those ports. */
  readonly mayRunMonitor: boolean;
}

const markerPath = (directory: string, kind: Kind): string => join(directory, `${kind}.pending`);

/** Validates the options and the host. Changes nothing. */
export async function planSetup(request: SetupRequest, flags: SetupFlags): Promise<SetupPlan> {
  const { kind, directory, address, roles } = request;
  const { disk: paths = [], port: s3Port = S3_PORT } = flags;
  const name = flags.name ?? hostname().toLowerCase().split(".")[0] ?? "";
  if (!isHostName(name)) {
    const rule = 'up to 40 lower-case letters, digits and "-"';
    throw usageError(`invalid host name "${name}"; pass --name with ${rule}`);
  }
  if (roles.includes("osd") !== paths.length > 0) {
    throw usageError(
      paths.length > 0
        ? "the token does not grant the osd role; omit --disk"
        : "--disk is required",
    );
  }
  if (paths.length > MAX_DISKS_PER_JOIN) {
    throw usageError(`at most ${MAX_DISKS_PER_JOIN} disks can be given; use kelp osd add for more`);
  }
  const saved = await withDirectoryErrors(directory, () => readMarker(directory, kind));
  const hostSecret = saved ?? randomBytes(SECRET_SIZE);
  const applicant = { name, address, roles, disks: paths.length, hostSecret };
  const stores = deriveStores(applicant);
  const disks: { disk: string; port: number }[] = [];
  for (const [index, path] of paths.entries()) {
    const others = disks.map(({ disk }) => disk);
    const disk = await checkDisk(resolve(path), { directory, others, uuid: stores[index] });
    const taken = disks.map(({ port }) => port);
    disks.push({ disk, port: await findOsdPort(address, taken) });
  }
  const { agent, join, controller, dashboard, monitor, peers } = HOST_PORTS;
  await requireFreePorts(address, [
    agent,
    ...(roles.includes("monitor") ? [join, controller, dashboard] : []),
    ...(request.mayRunMonitor ? [monitor, peers] : []),
    ...(roles.includes("gateway") ? [s3Port] : []),
  ]);
  if (flags.systemd) requireSystemd();
  return { kind, directory, applicant, disks, s3Port, isResumed: saved !== undefined };
}

/** Returns the secret of an interrupted run. Throws if the directory has another cluster's files. */
async function readMarker(directory: string, kind: Kind): Promise<Uint8Array | undefined> {
  const path = markerPath(directory, kind);
  const secret = existsSync(path) ? await readFile(path) : undefined;
  if (secret?.byteLength === SECRET_SIZE) return secret;
  const names = [...KINDS.map((each) => `${each}.pending`), "cluster.json", "key", "tls", "mon.1"];
  const found = names.find((name) => existsSync(join(directory, name)));
  if (found === undefined) return undefined;
  const problem = `${directory} already contains ${found}, but no host.json`;
  const hint = `For a new host, choose another --dir. Otherwise host.json was lost. ${RESTORE_ADVICE}`;
  throw errorWithHint("INVALID", problem, hint);
}

/**
 * Runs `work` with the directory locked and the marker written. `undo` restores the directory, for
 * use when the cluster is known to be unchanged.
 */
export async function withMarker<Result>(
  { kind, directory, applicant, isResumed }: SetupPlan,
  work: (undo: () => Promise<void>) => Promise<Result>,
): Promise<Result> {
  const isNew = !existsSync(directory);
  const lock = new AbortController();
  await withDirectoryErrors(directory, () => createDirectory(directory));
  if (!(await lockDirectory(directory, lock.signal))) {
    throw usageError(`another kelp command is using ${directory}`);
  }
  try {
    const marker = markerPath(directory, kind);
    await writeOutputFile(marker, [applicant.hostSecret]);
    return await work(async () => {
      if (isResumed) return;
      await rm(marker);
      if (isNew) await rmdir(directory);
    });
  } finally {
    lock.abort();
  }
}

/** The layout of a host that has no OSDs yet. */
export function baseLayout(
  { applicant: { name, address, roles }, s3Port }: SetupPlan,
  grant: Pick<HostLayout, "cluster" | "id" | "coordinator" | "externalTls" | "serverLines">,
): HostLayout {
  const { cluster, id, coordinator, externalTls, serverLines } = grant;
  const shared = { cluster, coordinator, externalTls, serverLines };
  return { format: HOST_FORMAT, id, name, address, roles, s3Port, ...shared, osds: [] };
}

/** Saves the keys, claims the disks and completes the setup by writing host.json. */
export async function saveGrant(
  plan: SetupPlan,
  grant: Grant & Pick<HostLayout, "serverLines">,
): Promise<HostLayout> {
  const { kind, directory, applicant, disks } = plan;
  const { name: host } = applicant;
  const names = hostCredentials(host);
  const files = new Map([
    [caPath(directory), grant.authority],
    [keyPath(directory), grant.clusterKey && `${toHex(grant.clusterKey)}\n`],
    [credentialPath(directory, names.agent), grant.agent],
    [credentialPath(directory, names.gateway), grant.gateway],
  ]);
  const osds = [];
  for (const [index, { osd, uuid, credential }] of grant.osds.entries()) {
    const slot = disks[index];
    if (slot === undefined) continue;
    await claimDirectory(slot.disk, grant.cluster, undefined, uuid);
    files.set(credentialPath(directory, `osd.${osd}`), credential);
    osds.push({ id: osd, host, isKilled: false, ...slot });
  }
  const layout = { ...baseLayout(plan, grant), osds };
  await withDirectoryErrors(directory, async () => {
    await createDirectory(tlsDirectory(directory));
    for (const [path, text] of files) if (text) await writeOutputFile(path, [utf8(text)]);
    await writeHostLayout(directory, layout);
    await rm(markerPath(directory, kind));
  });
  return layout;
}

/** Throws unless the options describe the existing host, in which case the setup is a repeat. */
export async function requireSameHost(layout: HostLayout, flags: SetupFlags): Promise<void> {
  const { name = layout.name, address = layout.address, port = layout.s3Port, disk = [] } = flags;
  const paths = await Promise.all(disk.map((path) => realpath(path).catch(() => path)));
  const isSame =
    name === layout.name &&
    address === layout.address &&
    port === layout.s3Port &&
    paths.every((path) => layout.osds.some((osd) => osd.disk === path));
  if (isSame) return;
  const problem = `this host is already set up as ${layout.name} at ${layout.address}, with other options`;
  const hint = `To add a disk, run kelp osd add --host ${layout.name} --disk PATH.`;
  throw errorWithHint("INVALID", problem, hint);
}

/** Starts the daemons unless they are running, and waits until the OSDs and the gateway are up. */
export async function startHost(directory: string, layout: HostLayout, flags: SetupFlags) {
  notify(`starting the daemons of ${layout.name}`);
  if (flags.systemd) await installUnit(directory, layout);
  else if ((await findServicePid(directory)) === undefined) await startService(directory);
  const keyring = await openKeyring(agentKeyPath(directory, layout));
  const client = openCoordinator({ coordinator: layout.coordinator, keyring, ...DEFAULT_MACHINE });
  const whyNotStarted = async (): Promise<string | undefined> => {
    const map = await readLatestMap(client);
    const up = [...map.osds].flatMap(([id, { up }]) => (up ? [id as number] : []));
    const down = layout.osds.find(({ id, isKilled }) => !isKilled && !up.includes(id));
    if (down !== undefined) return `osd.${down.id} is not up`;
    const isServing = !layout.roles.includes("gateway") || (await isListening(layout));
    return isServing ? undefined : "the gateway is not listening";
  };
  try {
    const hint = `The daemons keep trying. Their logs are in ${join(directory, "log")}.`;
    await waitUntil(whyNotStarted, {
      timeoutMs: START_TIMEOUT_MS,
      hint,
      progress: new DelayedProgress(),
    });
  } finally {
    await Promise.race([client.close(), delay(1_000, undefined, { ref: false })]);
  }
}

function isListening({ address, s3Port }: HostLayout): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(s3Port, address, () => {
      socket.destroy();
      resolve(true);
    });
    socket.on("error", () => resolve(false));
  });
}

export function describeRestart({ systemd, dir }: SetupFlags): string {
  if (systemd) return "The daemons run as kelp.service, and start at boot.";
  const option = dir === undefined ? "" : ` --dir ${dir}`;
  return `The daemons run in the background. After a reboot: kelp agent --detach${option}`;
}
