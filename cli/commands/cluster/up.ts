/** `kelp up`: runs a complete cluster on this machine, one process per daemon. */
import { closeSync } from "node:fs";
import { join, relative } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Command } from "@commander-js/extra-typings";
import { createSupervisor, kelpProgram } from "../../../agent/host/service.ts";
import { S3_PORT } from "../../../agent/layout/daemons.ts";
import {
  DEFAULT_DIRECTORY,
  DETACHED_LOG,
  DIRECTORY_VARIABLE,
  findHostOwner,
  isDefaultDirectory,
  onDirectoryRemoved,
  readLayout,
  resolveDirectory,
} from "../../../agent/layout/data-directory.ts";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import {
  daemonsOf,
  type KindName,
  keyPath,
  type Layout,
  layoutPath,
  osdsOf,
} from "../../../agent/layout/layout.ts";
import { lockDirectory } from "../../../agent/layout/lock.ts";
import { LocalAgent } from "../../../agent/local/agent.ts";
import { type ConnectionInfo, LocalCluster } from "../../../agent/local/local-cluster.ts";
import { hostCount } from "../../../agent/local/local-layout.ts";
import { prepareDirectory } from "../../../agent/local/prepare-directory.ts";
import { type Presets, takePresets } from "../../../agent/local/presets.ts";
import { startLogRotation } from "../../../agent/supervisor/log-rotation.ts";
import { formatQuantity, shellQuote } from "../../../cluster/base/format.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { OperationError, usageError } from "../../../cluster/base/operation-error.ts";
import { becomeUser } from "../../../cluster/kv/path-owner.ts";
import { isLoopbackHost } from "../../../cluster/net/address.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { exitOnSignals, Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { describeFailure } from "../../args/errors.ts";
import { parseCount, parseErasure, parseIp, parsePositive, parseSize } from "../../args/parsers.ts";
import { addConfirmOption, type FlagsOf, requireConfirmation } from "../../args/subcommand.ts";
import { sendToParent, startDetached } from "../../connect/detached.ts";
import { onParentExit } from "../../connect/foreground.ts";
import { formatBanner } from "../../output/banner.ts";
import { formatInvocation, readInvocation } from "../../output/invocation.ts";
import { printJson, terminalOptions, writeOut } from "../../output/output.ts";

/**
 * Shutdown deadline. Gateways, OSDs and monitors stop in turn, and each may use its full timeout.
 */
const SHUTDOWN_TIMEOUT_MS = 40_000;
/** Time allowed for deregistering the agent; the monitors may already be unreachable. */
const DEREGISTER_TIMEOUT_MS = 1_000;
/** Highest S3 port, leaving room for the ports of additional gateways. */
const MAX_S3_PORT = 65_000;

export function registerUp(program: Command): void {
  declareUp(program).action((flags) => up(flags, program.version() ?? ""));
}

type Flags = FlagsOf<typeof declareUp>;

function declareUp(program: Command) {
  return addConfirmOption(program.command("up"))
    .summary("start a complete cluster on this machine")
    .description(
      "Start a complete cluster on this machine: monitors, OSDs on simulated hosts, an S3 " +
        "gateway, and block and NFS servers, each as a separate process. Prints the endpoints, " +
        "credentials and example commands. Daemons that crash are restarted. Ctrl-C stops " +
        "the cluster; its data is kept for the next start. KELP_ACCESS_KEY and " +
        "KELP_SECRET_KEY set the S3 keys, and KELP_BUCKETS lists buckets to create. Append " +
        "_FILE to a variable to read its value from a file. With --single, they default to " +
        "MINIO_ROOT_USER, MINIO_ROOT_PASSWORD and MINIO_DEFAULT_BUCKETS.",
    )
    .option(
      "--dir <path>",
      `data directory (default: $${DIRECTORY_VARIABLE} or ./${DEFAULT_DIRECTORY})`,
    )
    .option("--port <port>", `S3 port; 0 picks a free port (default: ${S3_PORT})`, parsePort)
    .option("--listen <ip>", "address of S3 and the dashboard (default: 127.0.0.1)", parseIp)
    .option("--single", "use one process, by default with one monitor and OSD, and no NBD or NFS")
    .option("--monitors <n>", "number of monitors: 1, 3 or 5 (default: 3)", parseMonitorCount)
    .option("--osds <n>", "number of OSDs (default: 4)", parsePositive)
    .option("--hosts <n>", "number of simulated hosts (default: 4)", parsePositive)
    .option(
      "--erasure [k+m]",
      "erasure-code objects and files, by default as 4+2 on K+M+1 OSDs and hosts",
      parseErasure,
    )
    .option("--gateways <n>", "number of S3 gateways (default: 1)", parseCount)
    .option("--memory <size>", "memory target for all daemons together, e.g. 2GiB", parseSize)
    .option("--tls", "require TLS on every port except NFS, and give the daemons credentials")
    .option("--no-tls", "turn TLS off again for an existing cluster")
    .option("--nbd", "run a block server for block volumes (default for a new cluster)")
    .option("--no-nbd", "turn the block server off")
    .option("--nfs", "run an NFS server for file systems (default for a new cluster)")
    .option("--no-nfs", "turn the NFS server off")
    .option("--apply <file>", "apply this file of kelp apply first, if it is new or has changed")
    .option(
      "--allow-less-protection",
      "with --apply: allow new expiry, shorter history and the like",
    )
    .option("--fresh", "delete the existing cluster and create a new one")
    .option("--detach", "run in the background; stop with kelp down")
    .option("--json", "print the connection details as JSON when ready");
}

async function up(flags: Flags, version: string): Promise<void> {
  const startMs = performance.now();
  if (flags.allowLessProtection && flags.apply === undefined)
    throw usageError("--allow-less-protection needs --apply");
  if (flags.apply === "-") throw usageError("--apply needs a file, not standard input");
  const directory = resolveDirectory(flags.dir);
  becomeUser(findHostOwner(directory));
  // A detached process needs to inherit the variables.
  const presets = takePresets(flags.detach ? { ...process.env } : process.env, flags.single);
  if (flags.fresh && readLayout(directory) !== undefined) {
    // The new cluster would refuse to start with an invalid file, so keep the old one.
    if (flags.apply !== undefined) {
      const { loadDeclaration } = await import("../../../admin/apply/file.ts");
      loadDeclaration(flags.apply, process.env, { regularFilesOnly: true });
    }
    requireConfirmation(flags, `--fresh deletes the cluster in ${directory} with all its data`);
  }
  const args = process.argv.slice(2).filter((arg) => arg !== "--detach");
  // The confirmation may have come from a prompt, which a detached process cannot repeat.
  if (flags.yes) args.push("--yes");
  const log = join(directory, DETACHED_LOG);
  const connection =
    flags.detach === true
      ? await startDetached({ command: [...kelpProgram(), ...args], log, notify })
      : await run(directory, flags, presets, version);
  if (connection === undefined) return;
  const tookMs = performance.now() - startMs;
  // Suggested commands need KELP_DIR only if this is not the default directory.
  const prefix = isDefaultDirectory(directory)
    ? ""
    : `${DIRECTORY_VARIABLE}=${shellQuote(directory)} `;
  const layout = readLayout(directory);
  const osds = layout ? osdsOf(layout) : [];
  const options = {
    ...terminalOptions(),
    tookMs,
    kelp: `${prefix}${formatInvocation(readInvocation())}`,
    osd: flags.single ? undefined : osds[osds.length >> 1]?.id,
    isDetached: flags.detach === true,
    hidesSecret: presets.key !== undefined,
    // A container's output is logged even if it has a terminal.
    hidesLink: !process.stdout.isTTY || process.pid === 1,
  };
  // Bypass the pager: it would take over the terminal and swallow Ctrl-C.
  if (flags.json === true) await printJson(connection);
  else await writeOut(process.stdout, formatBanner(connection, options));
}

/**
 * Resolves when the cluster is ready, or with undefined if shutdown starts first. The cluster keeps
 * running until the process receives a signal.
 */
async function run(
  directory: string,
  flags: Flags,
  presets: Presets,
  version: string,
): Promise<ConnectionInfo | undefined> {
  // Another user may have created the default directory since it was resolved (invariant N34).
  const lock = () => lockDirectory(resolveDirectory(flags.dir));
  const layout = await prepareDirectory(directory, flags, notify, lock);
  const launch =
    flags.single && (await import("./in-process.ts")).createInProcessLauncher(version, fail);
  const shutdown = new Shutdown(SILENT_LOG);
  const log = { ...SILENT_LOG, error: notify, flush: () => {} };
  exitOnSignals({ shutdown, process, clock: realClock, log, deadlineMs: SHUTDOWN_TIMEOUT_MS });
  startLogRotation(directory);
  const supervisor = createSupervisor(directory, { notify, launch });
  shutdown.register({ name: "daemons", phase: "drain", close: () => supervisor.close() });
  const applyFile = createFileApplier(directory, flags);
  const openAgent = async () => {
    const keyring = await openKeyring(keyPath(directory));
    const context = {
      directory,
      layout: readLayout(directory) ?? layout,
      keyring,
      supervisor,
      notify,
    };
    const restart = () => void restartAgent().catch(fail);
    const agent = new LocalAgent({ ...context, shutdown: requestShutdown, restart, fail });
    await agent.listen();
    return { agent, cluster: new LocalCluster({ ...context, agent, presets, applyFile }) };
  };
  const restartAgent = async (): Promise<void> => {
    await started;
    await agent.close();
    await cluster.close();
    ({ agent, cluster } = await openAgent());
    cluster.resume();
  };
  let { agent, cluster } = await openAgent();
  let isStopping = false;
  let isReady = false;
  const closeAgent = async (): Promise<void> => {
    isStopping = true;
    notify("stopping the cluster; press Ctrl-C again to exit immediately");
    await Promise.race([agent.close().then(() => cluster.close()), delay(DEREGISTER_TIMEOUT_MS)]);
  };
  shutdown.register({ name: "agent", phase: "stop accepting", close: closeAgent });
  onHangup(() => {
    // During shutdown another signal would count as a second Ctrl-C.
    if (!isStopping) requestShutdown();
  });
  // With --detach, the parent may exit before the cluster is ready.
  onParentExit(() => {
    if (!isReady) requestShutdown();
  });
  onDirectoryRemoved(directory, () => {
    const message = `${layoutPath(directory)} was deleted; stopped the cluster`;
    fail(new OperationError("FAILED", message));
  });
  notify(`starting ${describeLayout(layout)} in ${displayPath(directory)}`);
  if (layout.erasure) notify(`objects and files use erasure coding ${layout.erasure}`);
  if (layout.listen && !isLoopbackHost(layout.listen) && !layout.tls)
    notify(`S3 and the dashboard use plain HTTP on ${layout.listen}; --tls enables HTTPS`);
  const started = cluster.start();
  try {
    const connection = await started;
    isReady = true;
    sendToParent({ type: "ready", ready: connection });
    return connection;
  } catch (error) {
    if (!isStopping) {
      await shutdown.close().catch(() => {});
      fail(error); // Exit explicitly: open connections would keep the process alive.
    }
    return undefined;
  }
}

function createFileApplier(dir: string, { apply: path, allowLessProtection }: Flags) {
  if (path === undefined) return undefined;
  return async (waitForOsds: () => Promise<unknown>): Promise<void> => {
    const { applyAtStart } = await import("./apply-at-start.ts");
    await applyAtStart({ dir, allowLessProtection }, path, { notify, waitForOsds });
  };
}

function notify(text: string): void {
  process.stderr.write(`kelp: ${text}\n`);
  sendToParent({ type: "notice", text });
}

/** Starts a graceful shutdown, like Ctrl-C. */
function requestShutdown(): void {
  process.kill(process.pid, "SIGTERM");
}

/**
 * Calls `callback` when the terminal is closed. This includes running under nohup, because Node
 * resets the SIGHUP disposition at startup. A detached cluster has no terminal.
 */
function onHangup(callback: () => void): void {
  // The shell and the kernel may both send SIGHUP; ignore the second one.
  process.on("SIGHUP", () => {});
  process.once("SIGHUP", () => {
    // On exit Node restores the mode of open TTYs, and crashes if the terminal is gone.
    process.once("exit", () => {
      for (const handle of [0, 1, 2]) closeSync(handle);
    });
    callback();
  });
}

/** Exits immediately. The supervisor kills the daemons on exit. */
function fail(error: unknown): void {
  const { text, exitCode } = describeFailure(error, process.stderr.columns);
  process.stderr.write(text);
  process.exit(exitCode);
}

function describeLayout(layout: Layout): string {
  const count = (kind: KindName) => daemonsOf(layout, kind).length;
  return [
    formatQuantity(count("mon"), "monitor"),
    `${formatQuantity(count("osd"), "OSD")} on ${formatQuantity(hostCount(layout), "host")}`,
    formatQuantity(count("gateway"), "gateway"),
    ...(["nbd", "nfs"] as const).filter(count).map((kind) => kind.toUpperCase()),
    ...(layout.tls ? ["with TLS"] : []),
  ].join(", ");
}

function displayPath(directory: string): string {
  const relativePath = relative("", directory);
  return relativePath === "" || relativePath.startsWith("..") ? directory : `./${relativePath}`;
}

function parsePort(text: string): number {
  const port = parseCount(text);
  if (port <= MAX_S3_PORT) return port;
  throw usageError(`--port must be at most ${MAX_S3_PORT}, got ${text}`);
}

function parseMonitorCount(text: string): number {
  const count = parsePositive(text);
  if (count % 2 === 1 && count <= 5) return count;
  throw usageError("--monitors must be 1, 3 or 5");
}
