/** `kelp up`: a whole cluster on this machine, with one command. */
import { closeSync } from "node:fs";
import { join, relative } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import type { Command } from "commander";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { readClusterKey } from "../../../cluster/coordination/key-file.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { endOnSignals, Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError, failureOf } from "../../args/failure.ts";
import { countOperand, positiveOperand, sizeOperand } from "../../args/operand.ts";
import { onceOrphaned } from "../../connect/foreground.ts";
import { Agent } from "../../local-cluster/agent.ts";
import { claim } from "../../local-cluster/claim.ts";
import {
  DETACHED_LOG,
  DIRECTORY,
  DIRECTORY_VARIABLE,
  directoryOf,
  onceGone,
  readLayout,
} from "../../local-cluster/data-directory.ts";
import { report, startDetached } from "../../local-cluster/detached.ts";
import {
  HOST,
  hostCount,
  keyPath,
  type Layout,
  layoutPath,
  S3_PORT,
} from "../../local-cluster/layout.ts";
import { LocalCluster } from "../../local-cluster/local-cluster.ts";
import { type Ready, readyLines, shellWord } from "../../local-cluster/ready-report.ts";
import { type Settling, settle } from "../../local-cluster/settle.ts";
import { Supervisor } from "../../local-cluster/supervisor.ts";
import { formatNumberOf } from "../../output/amount.ts";
import { type OutputFlags, printJson, screen } from "../../output/output.ts";
import { writeOut } from "../../output/write-out.ts";

const MAIN = fileURLToPath(new URL("../../main.js", import.meta.url));
/** Three layers, each of which may need all the time that a daemon gives itself. */
const CLOSE_MS_MAX = 40_000;
/** For goodbyes to a tree that may have nobody to take them. */
const GOODBYE_MS_MAX = 1_000;
/** Of S3, with room for further gateways behind it. */
const PORT_MAX = 65_000;

interface Flags extends OutputFlags, Settling {
  readonly dir?: string;
  readonly detach?: true;
}

export function registerUp(program: Command): void {
  program
    .command("up")
    .summary("start a whole cluster on this machine")
    .description(
      "Starts a whole cluster on this machine, of real processes: monitors, OSDs on pretended hosts, and an S3 gateway. Prints where it " +
        "is, keys, and lines to paste. What ends by itself starts again. Ctrl-C ends all; the next start goes on with the same data.",
    )
    .option("--dir <path>", `where all data is (${DIRECTORY_VARIABLE}, or ./${DIRECTORY})`)
    .option("--port <port>", `of S3 (${S3_PORT}); 0: any that is free`, portOperand)
    .option("--monitors <n>", "1, 3 or 5 (3)", monitorsOperand)
    .option("--osds <n>", "how many OSDs (4)", positiveOperand)
    .option("--hosts <n>", "on how many pretended hosts (4)", positiveOperand)
    .option("--gateways <n>", "how many S3 gateways (1)", positiveOperand)
    .option("--memory <size>", "what all daemons together may take, as 2GiB", sizeOperand)
    .option("--fresh", "delete what is there and begin anew")
    .option("--detach", "go on behind this terminal; kelp down ends it")
    .option("--json", "print one line of JSON when it is ready")
    .action(up);
}

async function up(flags: Flags): Promise<void> {
  const startMs = performance.now();
  const directory = directoryOf(flags.dir);
  const ready =
    flags.detach === true
      ? await startDetached({ command: ownCommand(), log: join(directory, DETACHED_LOG), tell })
      : await run(directory, flags);
  if (ready === undefined) return;
  const tookMs = performance.now() - startMs;
  // Other commands look where this one does if nobody says where.
  const isFound = directory === directoryOf(undefined);
  const prefix = isFound ? "" : `${DIRECTORY_VARIABLE}=${shellWord(directory)} `;
  const { osds = [] } = readLayout(directory) ?? {};
  const osd = osds[osds.length >> 1]?.id ?? 0;
  const text = { ...screen(), tookMs, prefix, osd, isDetached: flags.detach === true };
  // Never through a pager, which would have the terminal that Ctrl-C is for.
  if (flags.json === true) await printJson(ready);
  else await writeOut(process.stdout, readyLines(ready, text));
}

/** Resolves when the cluster is ready; it goes on until a signal ends the process. Undefined if that comes first. */
async function run(directory: string, flags: Flags): Promise<Ready | undefined> {
  const layout = await settle(directory, flags, tell, claim);
  const key = await readClusterKey(keyPath(directory));
  const shutdown = new Shutdown(SILENT_LOG);
  const log = { ...SILENT_LOG, error: tell, flush: () => {} };
  endOnSignals({ shutdown, process, clock: realClock, log, deadlineMs: CLOSE_MS_MAX });
  const logDirectory = join(directory, "log");
  const program = [process.execPath, MAIN] as const;
  const supervisor = new Supervisor({ program, logDirectory, clock: realClock, tell });
  shutdown.register({ name: "daemons", phase: "finish running", close: () => supervisor.close() });
  const place = { directory, layout, key, supervisor, tell };
  const agent = new Agent({ ...place, end, fail });
  await agent.listen();
  const cluster = new LocalCluster({ ...place, agent });
  let isEnding = false;
  let isReady = false;
  const sayGoodbye = async (): Promise<void> => {
    isEnding = true;
    tell("ends the cluster; a second Ctrl-C ends it at once");
    await Promise.race([agent.close().then(() => cluster.close()), delay(GOODBYE_MS_MAX)]);
  };
  shutdown.register({ name: "agent", phase: "stop accepting", close: sayGoodbye });
  onceHungUp(() => {
    // After Ctrl-C it would count as a second one.
    if (!isEnding) end();
  });
  // Whoever waits for a detached cluster may give up before it is ready.
  onceOrphaned(() => {
    if (!isReady) end();
  });
  onceGone(directory, () => {
    const what = `${layoutPath(directory)} is gone, and its cluster has ended`;
    fail(new CommandError(EXIT_CODE.failure, what));
  });
  tell(`starts ${describe(layout)} in ${shown(directory)}`);
  try {
    const ready = await cluster.start();
    isReady = true;
    report({ type: "ready", ready });
    return ready;
  } catch (error) {
    if (!isEnding) {
      await shutdown.close().catch(() => {});
      fail(error); // What could not say goodbye would keep the process for ever.
    }
    return undefined;
  }
}

function tell(text: string): void {
  process.stderr.write(`kelp: ${text}\n`);
  report({ type: "told", text });
}

/** In order, as Ctrl-C does. */
function end(): void {
  process.kill(process.pid, "SIGTERM");
}

/** When the terminal is closed. A detached cluster has none, and what nohup does Node undoes at its start. */
function onceHungUp(callback: () => void): void {
  // The shell and the kernel may each say so.
  process.on("SIGHUP", () => {});
  process.once("SIGHUP", () => {
    // At its exit Node resets a terminal that is still open, and crashes if that is gone.
    process.once("exit", () => {
      for (const handle of [0, 1, 2]) closeSync(handle);
    });
    callback();
  });
}

/** The daemons end with this process. */
function fail(error: unknown): void {
  const { text, exitCode } = failureOf(error, process.stderr.columns);
  process.stderr.write(text);
  process.exit(exitCode);
}

function ownCommand(): readonly [string, ...string[]] {
  const words = process.argv.slice(2).filter((word) => word !== "--detach");
  return [process.execPath, MAIN, ...words];
}

function describe(layout: Layout): string {
  const { monitors, osds, gateways } = layout;
  return [
    formatNumberOf(monitors, "monitor"),
    `${formatNumberOf(osds.length, "OSD")} on ${formatNumberOf(hostCount(layout), "host")}`,
    formatNumberOf(gateways, "gateway"),
  ].join(", ");
}

function shown(directory: string): string {
  const near = relative("", directory);
  return near.startsWith("..") ? directory : `./${near}`;
}

function portOperand(text: string): number {
  const port = countOperand(text);
  if (port <= PORT_MAX) return port;
  throw new CommandError(EXIT_CODE.usage, `--port: ${text} is no port that ${HOST} has to spare`);
}

function monitorsOperand(text: string): number {
  const count = positiveOperand(text);
  if (count % 2 === 1 && count <= 5) return count;
  throw new CommandError(EXIT_CODE.usage, "--monitors: an ensemble is of 1, 3 or 5");
}
