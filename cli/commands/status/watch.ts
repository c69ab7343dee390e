/**
 * `kelp watch`: a live status screen on a terminal, or one line per change otherwise. It draws on
 * the alternate screen, and reads input in raw mode, so Ctrl-C arrives as a key.
 */

import type { ReadStream, WriteStream } from "node:tty";
import type { Command } from "@commander-js/extra-typings";
import { changeMap } from "../../../admin/cluster/cluster.ts";
import { runDemoAction } from "../../../admin/cluster/demo.ts";
import { quorumIncident } from "../../../admin/view/incidents.ts";
import {
  formatCount,
  formatDuration,
  formatQuantity,
  formatTime,
  sanitize,
} from "../../../cluster/base/format.ts";
import type { ClusterEvent } from "../../../cluster/coordination/cluster-log.ts";
import { countPgKinds, type PgKinds } from "../../../cluster/map/pg-state.ts";
import type { ClusterStatus } from "../../../cluster/message/query.ts";
import { EXIT_CODE } from "../../args/errors.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addControllerOptions, type ControllerFlags, perform } from "../../connect/controller.ts";
import { formatJsonLine, terminalOptions } from "../../output/output.ts";
import type { Cell } from "../../output/table.ts";
import { truncateStyled } from "../../output/text.ts";
import { followCluster, type WatchedCluster } from "./cluster-feed.ts";
import { formatWatch } from "./status-screen.ts";
import { WatchKeys } from "./watch-keys.ts";

/** Switches to the alternate screen and hides the cursor. */
const ENTER = "\x1b[?1049h\x1b[?25l";
const LEAVE = "\x1b[?25h\x1b[?1049l";
const HOME = "\x1b[H";
const CLEAR_LINE = "\x1b[2K";
const CLEAR_BELOW = "\x1b[J";

export type TerminalInput = Pick<
  ReadStream,
  "isTTY" | "setRawMode" | "on" | "off" | "resume" | "pause"
>;
export type TerminalOutput = Pick<WriteStream, "columns" | "write" | "on" | "off">;

interface TerminalOptions {
  readonly input: TerminalInput;
  readonly output: TerminalOutput;
  readonly onKey: (key: string) => void;
  readonly onResize: () => void;
}

/** Dumb terminals, such as those in editors, do not support cursor movement. */
export function canDraw(
  { isTTY }: { readonly isTTY?: boolean },
  { TERM }: Readonly<Record<string, string | undefined>>,
): boolean {
  return isTTY === true && TERM !== "dumb";
}

export class Terminal {
  readonly #options: TerminalOptions;
  #isOpen = true;

  constructor(options: TerminalOptions) {
    this.#options = options;
    const { input, output, onResize } = options;
    output.write(ENTER);
    // Leave the alternate screen first, so that a crash message stays visible.
    process.once("uncaughtExceptionMonitor", this.close).once("exit", this.close);
    output.on("resize", onResize);
    if (!input.isTTY) return;
    input.setRawMode(true);
    input.on("data", this.#onData);
    input.resume();
  }

  /**
   * Redraws the screen in one write, to avoid flicker. The lines must fit the terminal's height.
   */
  draw(lines: readonly string[]): void {
    if (!this.#isOpen) return;
    const { columns } = this.#options.output;
    const rows = lines.map((line) => `${CLEAR_LINE}${truncateStyled(line.trimEnd(), columns)}`);
    // Clear before writing the last line: clearing after a full-width line erases its last
    // character.
    const last = rows.pop() ?? "";
    this.#options.output.write(`${HOME}${[...rows, `${CLEAR_BELOW}${last}`].join("\r\n")}`);
  }

  /** Idempotent. */
  readonly close = (): void => {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    process.off("uncaughtExceptionMonitor", this.close).off("exit", this.close);
    const { input, output, onResize } = this.#options;
    output.off("resize", onResize);
    output.write(LEAVE);
    if (!input.isTTY) return;
    input.off("data", this.#onData);
    input.setRawMode(false);
    input.pause();
  };

  readonly #onData = (bytes: Buffer): void => {
    for (const key of bytes.toString()) this.#options.onKey(key);
  };
}

/**
 * A summary of the cluster. A change in the replica counts (`copies`) alone does not produce a new
 * line.
 */
export interface ClusterSummary {
  readonly type: "state";
  readonly wallMs: number;
  readonly health: ClusterStatus["health"]["status"];
  readonly checks: readonly string[];
  readonly osds: { readonly count: number; readonly up: number; readonly in: number };
  readonly pgs: PgKinds;
  readonly copies: Record<"wanted" | "missing" | "misplaced", number>;
}

export type Change = ClusterSummary | ({ readonly type: "event" } & ClusterEvent);

/** For the first snapshot, returns the state but no past events. */
export function diffSnapshots(
  before: WatchedCluster | undefined,
  after: WatchedCluster,
  wallMs: number,
): Change[] {
  const state = summarize(after.status, wallMs);
  if (before === undefined) return [state];
  const last = before.events.at(-1)?.number ?? 0;
  const newEvents = after.events.filter(({ number }) => number > last);
  const events = newEvents.map(
    ({ wallMs, level, text }) => ({ type: "event", wallMs, level, text }) as const,
  );
  const isSame = fingerprint(summarize(before.status, wallMs)) === fingerprint(state);
  return isSame ? events : [...events, state];
}

export function formatChange(change: Change): string {
  const time = formatTime(change.wallMs);
  return `${time}  ${sanitize(change.type === "event" ? change.text : formatSummary(change))}\n`;
}

function summarize(
  { health, osds, pgStates, ...status }: ClusterStatus,
  wallMs: number,
): ClusterSummary {
  const { copies, degraded, misplaced } = status;
  return {
    type: "state",
    wallMs,
    health: health.status,
    checks: health.checks.filter(({ isMuted }) => !isMuted).map(({ code }) => code),
    osds: { count: osds.count, up: osds.up, in: osds.in },
    pgs: countPgKinds(pgStates),
    copies: { wanted: copies, missing: degraded, misplaced },
  };
}

function fingerprint({ health, checks, osds, pgs }: ClusterSummary): string {
  return JSON.stringify([health, checks, osds, pgs]);
}

function formatSummary({ health, checks, osds, pgs, copies }: ClusterSummary): string {
  const pgText = Object.entries(pgs).flatMap(([name, count]) =>
    count === 0 ? [] : [`${formatCount(count)} ${name}`],
  );
  const pending = copies.missing + copies.misplaced;
  return [
    [health, ...checks].join(" "),
    `OSDs: ${osds.up} of ${osds.count} up, ${osds.in} in`,
    `PGs: ${pgText.length === 0 ? "none" : pgText.join(", ")}`,
    ...(pending === 0 ? [] : [`${formatQuantity(pending, "object")} to recover`]),
  ].join("; ");
}

const REDRAW_INTERVAL_MS = 1_000;
/** A snapshot older than this is marked as stale. */
const STALE_AFTER_MS = 3_000;
/** Time allowed for closing the session; the cluster may be unresponsive. */
const EXIT_TIMEOUT_MS = 500;
export const CTRL_C = "\x03";

export function registerWatch(program: Command): void {
  addControllerOptions(subcommand(program, "watch", "show a live status screen; press q to quit"))
    .addHelpText(
      "after",
      "\nWhile a down OSD waits to be marked out, n starts its rebuild at once.\nUnder kelp up, keys kill, restart and add OSDs, and start a demo load.\nWith --json, or if the output is not a terminal, prints one line per change.",
    )
    .action((flags) =>
      canDraw(process.stdout, process.env) && flags.json !== true
        ? watchFullScreen(flags)
        : watchLineByLine(flags),
    );
}

async function watchFullScreen(flags: ControllerFlags): Promise<void> {
  const { stdin, stdout } = process;
  const { paint } = terminalOptions();
  const abort = new AbortController();
  const quit = (): void => {
    abort.abort();
    setTimeout(() => process.exit(), EXIT_TIMEOUT_MS).unref();
  };
  const keys = new WatchKeys(({ action, ...input }) =>
    action === "rebuild"
      ? perform(flags, changeMap, { command: { type: "osdRebuild" } })
      : perform(flags, runDemoAction, { action, ...input }),
  );
  let terminal: Terminal | undefined;
  let last: { readonly cluster: WatchedCluster; readonly atMs: number } | undefined;
  const draw = (): void => {
    if (last === undefined) return;
    const [columns, rows] = [stdout.columns || 80, stdout.rows || 24];
    const { cluster, atMs } = last;
    const ageMs = performance.now() - atMs;
    const now = `${formatTime(Date.now()).slice(-"00:00:00".length)} UTC`;
    const topRight: Cell =
      ageMs < STALE_AFTER_MS
        ? now
        : { text: `no response for ${formatDuration(ageMs)}`, style: "bad" };
    const footer = keys.formatFooter(cluster, paint);
    terminal?.draw(formatWatch(cluster, footer, { paint, columns, rows, topRight }));
  };
  const timer = setInterval(draw, REDRAW_INTERVAL_MS);
  const onKey = (key: string): void => {
    if (key === CTRL_C) onInterrupt();
    if (key === "q") quit();
    if (last !== undefined) void keys.press(key, last.cluster).then(draw);
    draw();
  };
  const onInterrupt = (): void => {
    process.exitCode = EXIT_CODE.interrupted;
    quit();
  };
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.once(signal, onInterrupt);
  const onSnapshot = (cluster: WatchedCluster): void => {
    terminal ??= new Terminal({ input: stdin, output: stdout, onKey, onResize: draw });
    last = { cluster, atMs: performance.now() };
    draw();
  };
  try {
    await followCluster(flags, abort.signal, onSnapshot, () => {
      last &&= { ...last, cluster: { ...last.cluster, incidents: [quorumIncident([])] } };
    });
  } finally {
    clearInterval(timer);
    terminal?.close();
  }
}

async function watchLineByLine(flags: ControllerFlags): Promise<void> {
  const { stdout } = process;
  const abort = new AbortController();
  const onInterrupt = (): void => {
    process.exitCode = EXIT_CODE.interrupted;
    abort.abort();
  };
  process.once("SIGINT", onInterrupt);
  let before: WatchedCluster | undefined;
  try {
    await followCluster(flags, abort.signal, (cluster) => {
      const changes = diffSnapshots(before, cluster, Date.now());
      before = cluster;
      stdout.write(changes.map(flags.json === true ? formatJsonLine : formatChange).join(""));
      // The reader closed the pipe.
      if (stdout.destroyed || stdout.errored) abort.abort();
    });
  } finally {
    process.off("SIGINT", onInterrupt);
  }
}
