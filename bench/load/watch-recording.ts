/** Records `kelp watch` on a pseudo-terminal, which util-linux's `script` provides. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { shellQuote } from "../../cluster/base/format.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { KELP_SCRIPT } from "../../test/harness/kelp-script.ts";
import { terminalSvg } from "./terminal-svg.ts";

const TERMINAL = { columns: 80, rows: 24, screenMs: 700 } as const;
const MAX_SCREENS = 32;
/** Each redraw starts with this sequence. */
const CURSOR_HOME = "\x1b[H";
// biome-ignore lint/suspicious/noControlCharactersInRegex: matches ANSI escape sequences
const SCREEN_CONTROL = /\x1b\[[?\d]*[JKhl]/g;

/** Returns a function that stops the recording, and renders evenly spaced screens as an SVG. */
export async function recordWatch(directory: string): Promise<(title: string) => Promise<string>> {
  const watch = [process.execPath, KELP_SCRIPT, "watch", "--dir", directory].map(shellQuote);
  const command = `stty cols ${TERMINAL.columns} rows ${TERMINAL.rows}; ${watch.join(" ")}`;
  const env = { ...process.env, TERM: "xterm", NO_COLOR: "" };
  const child = spawn("script", ["-qc", command, "/dev/null"], { env });
  const closed = once(child, "close");
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text) => {
    output += text;
  });
  await waitFor("kelp watch draws", () => output.includes(CURSOR_HOME), { details: () => output });
  return async (title) => {
    child.stdin.write("q");
    await closed;
    const screens = output.replaceAll(SCREEN_CONTROL, "").split(CURSOR_HOME).slice(1);
    const step = Math.ceil(screens.length / MAX_SCREENS);
    const shown = screens.filter((_, at) => at % step === 0).map((screen) => screen.split("\r\n"));
    return terminalSvg(shown, { ...TERMINAL, title });
  };
}
