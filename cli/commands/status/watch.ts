/** `kelp watch`: `kelp status` again and again, on a terminal that it has for itself; and lines of changes elsewhere. */
import type { Command } from "commander";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { subcommand } from "../../args/subcommand.ts";
import { type ControllerFlags, takesController } from "../../connect/controller.ts";
import { formatDuration, formatTime } from "../../output/amount.ts";
import { jsonText, screen } from "../../output/output.ts";
import type { Cell } from "../../output/table.ts";
import { changeLine, changesBetween } from "./changes.ts";
import { followCluster, type WatchedCluster } from "./cluster-feed.ts";
import { statusLines } from "./status-screen.ts";
import { canDraw, Terminal } from "./terminal.ts";

const DRAW_MS = 1_000;
/** Older pictures say how old they are. */
const FRESH_MS = 3_000;
/** For goodbyes to a cluster that may not answer. */
const GOODBYE_MS_MAX = 500;
const CTRL_C = "\x03";

export function registerWatch(program: Command): void {
  takesController(subcommand(program, "watch", "watch the whole cluster, until q or Ctrl-C"))
    .addHelpText(
      "after",
      "\nInto a pipe, a file or a dumb terminal it prints a line for each change.",
    )
    .action((flags: ControllerFlags) =>
      canDraw(process.stdout, process.env) && flags.json !== true
        ? onScreen(flags)
        : inLines(flags),
    );
}

async function onScreen(flags: ControllerFlags): Promise<void> {
  const { stdin, stdout } = process;
  const { paint } = screen();
  const ending = new AbortController();
  const end = (): void => {
    ending.abort();
    setTimeout(() => process.exit(), GOODBYE_MS_MAX).unref();
  };
  let terminal: Terminal | undefined;
  let last: { readonly cluster: WatchedCluster; readonly atMs: number } | undefined;
  const draw = (): void => {
    if (last === undefined) return;
    const { columns, rows } = stdout;
    const { cluster, atMs } = last;
    const ageMs = performance.now() - atMs;
    const now = `${formatTime(Date.now()).slice(-"00:00:00".length)} UTC, q ends`;
    const corner: Cell =
      ageMs < FRESH_MS ? now : { text: `no answer for ${formatDuration(ageMs)}`, style: "bad" };
    terminal?.draw(statusLines(cluster, { paint, columns, rows, corner }));
  };
  const timer = setInterval(draw, DRAW_MS);
  const onKey = (key: string): void => {
    if (key === CTRL_C) interrupted();
    if (key === "q") end();
  };
  const interrupted = (): void => {
    process.exitCode = EXIT_CODE.interrupted;
    end();
  };
  const close = (): void => terminal?.close();
  // What ends the process writes its last words where they stay.
  process.once("uncaughtExceptionMonitor", close);
  process.once("exit", close);
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.once(signal, interrupted);
  try {
    await followCluster(flags, ending.signal, (cluster) => {
      terminal ??= new Terminal({ input: stdin, output: stdout, onKey, onResize: draw });
      last = { cluster, atMs: performance.now() };
      draw();
    });
  } finally {
    clearInterval(timer);
    close();
  }
}

async function inLines(flags: ControllerFlags): Promise<void> {
  const { stdout } = process;
  const ending = new AbortController();
  const interrupted = (): void => {
    process.exitCode = EXIT_CODE.interrupted;
    ending.abort();
  };
  process.once("SIGINT", interrupted);
  let before: WatchedCluster | undefined;
  try {
    await followCluster(flags, ending.signal, (cluster) => {
      const changes = changesBetween(before, cluster, Date.now());
      before = cluster;
      stdout.write(changes.map(flags.json === true ? jsonText : changeLine).join(""));
      // Whoever read it has gone.
      if (stdout.destroyed || stdout.errored) ending.abort();
    });
  } finally {
    process.off("SIGINT", interrupted);
  }
}
