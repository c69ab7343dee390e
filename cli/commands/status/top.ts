/** `kelp top`: the bottleneck and the busiest consumers, live on a terminal. */
import type { Command } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import { getTop } from "../../../admin/load/operations.ts";
import {
  CONSUMER_COLUMNS,
  CONSUMER_LABELS,
  type ConsumerView,
  describeQuiet,
  PROTOCOL_COLUMNS,
  type Top,
} from "../../../admin/view/load.ts";
import { withDeadline } from "../../../cluster/base/clock.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import { formatDuration, formatTime, sanitize } from "../../../cluster/base/format.ts";
import { pause } from "../../../cluster/base/waiters.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { parseTime } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addControllerOptions,
  type ControllerFlags,
  perform,
  withInterrupt,
} from "../../connect/controller.ts";
import { print, terminalOptions } from "../../output/output.ts";
import { numberColumn, type TableOptions, tabulate, textColumn } from "../../output/table.ts";
import { wrapHanging } from "../../output/text.ts";
import { CTRL_C, canDraw, Terminal } from "./watch.ts";

const POLL_INTERVAL_MS = 1_000;
const STALE_AFTER_MS = 3_000;

export function registerTop(program: Command): void {
  addControllerOptions(subcommand(program, "top", "show the bottleneck and who causes the load"))
    .option("--at <time>", 'show an hour of the last day, such as "3h ago"', parseTime)
    .addHelpText("after", "\nOn a terminal, the screen is updated until you press q.")
    .action(async (flags) => {
      const at = flags.at?.toFixed(0);
      if (at === undefined && !flags.json && canDraw(process.stdout, process.env))
        return await showLive(flags);
      const top = await perform(flags, getTop, { at });
      await print(flags, top, (_, options) => formatTop(top, options, at !== undefined));
    });
}

function showLive(flags: ControllerFlags): Promise<void> {
  return withInterrupt(flags, async (context, interrupted) => {
    const read = () => runOperation(context, getTop, {});
    let top = await read();
    const { stdin: input, stdout: output } = process;
    const quit = new AbortController();
    const signal = AbortSignal.any([quit.signal, interrupted]);
    const draw = (): void => {
      const lines = fitTop(top, terminalOptions(), (output.rows || 24) - 2);
      terminal.draw([...lines, "", `${formatTime(top.untilMs)} UTC    q: quit`]);
    };
    const onKey = (key: string) => (key === "q" || key === CTRL_C) && quit.abort();
    const terminal = new Terminal({ input, output, onKey, onResize: draw });
    signal.addEventListener("abort", terminal.close);
    draw();
    while (!signal.aborted) {
      const next = await withDeadline(read().catch(messageOf), STALE_AFTER_MS, realClock);
      const problem = `These figures are not current: ${next ?? "the cluster does not respond"}`;
      top = typeof next === "object" ? next : { ...top, problem };
      draw();
      await pause(context.clock, POLL_INTERVAL_MS, signal);
    }
  });
}

/** Omits the least busy consumers until the lines fit. */
function fitTop(top: Top, options: TableOptions, rowCount: number): string[] {
  const format = (consumers: readonly ConsumerView[]) =>
    formatTop({ ...top, consumers }, options, false)
      .join("")
      .trimEnd()
      .split("\n");
  const excess = Math.max(0, format(top.consumers).length - rowCount);
  const omitted = top.consumers.toSorted((a, b) => a.share - b.share).slice(0, excess);
  return format(top.consumers.filter((each) => !omitted.includes(each))).slice(0, rowCount);
}

export function formatTop(top: Top, options: TableOptions, isHour: boolean): string[] {
  const { fromMs, untilMs, seconds, findings, protocols, consumers, problem } = top;
  const toClock = (wallMs: number) => formatTime(wallMs).slice(11, 16);
  const period = `${formatTime(fromMs).slice(0, 16)} to ${toClock(untilMs)} UTC`;
  const sentences = findings.flatMap((each) =>
    isHour
      ? `From ${toClock(each.fromMs)}, for ${formatDuration(1_000 * each.seconds)}: ${each.text}`
      : [each.text, each.advice],
  );
  const paragraphs = [
    isHour && `${period}, averaged over the ${formatDuration(1_000 * seconds)} recorded`,
    problem,
    ...(findings.length > 0 ? sentences : [describeQuiet(top)]),
  ];
  const lines = paragraphs.flatMap((text) =>
    text ? `${wrapHanging(sanitize(text), options.maxWidth || 80)}\n` : [],
  );
  const protocolColumns = PROTOCOL_COLUMNS.map(([title, cell], at) =>
    (at === 0 ? textColumn : numberColumn)(title.toUpperCase(), cell),
  );
  if (protocols.length > 0) lines.push("\n", ...tabulate(protocols, options, protocolColumns));
  const columns = [
    textColumn<ConsumerView>("KIND", ({ kind }) => CONSUMER_LABELS[kind]),
    ...CONSUMER_COLUMNS.map(([title, cell]) => numberColumn(title.toUpperCase(), cell)),
    textColumn<ConsumerView>("NAME", ({ name }) => name),
  ];
  if (consumers.length > 0) lines.push("\n", ...tabulate(consumers, options, columns));
  return lines;
}
