/**
 * `npm run pictures`: kills and adds an OSD with the keys of `kelp watch`, and saves the README's
 * recording and screenshot. Needs Chromium, and util-linux's `script` for the pseudo-terminal.
 */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { chromium, type Page } from "playwright-core";
import { shellQuote } from "../../cluster/base/format.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { KELP_SCRIPT } from "../../test/harness/kelp-script.ts";
import { type LocalKelp, withLocalKelp } from "./local-kelp.ts";
import { terminalSvg } from "./terminal-svg.ts";

const TERMINAL = { columns: 80, rows: 24, screenMs: 700 } as const;
const MAX_SCREENS = 48;
const DATA_BYTES = 600 << 20;
const READING_MS = 6_000;
/** Each redraw starts with this sequence. */
const CURSOR_HOME = "\x1b[H";
// biome-ignore lint/suspicious/noControlCharactersInRegex: matches ANSI escape sequences
const SCREEN_CONTROL = /\x1b\[[?\d]*[JKhl]/g;

async function record(kelp: LocalKelp, page: Page): Promise<void> {
  const watch = [process.execPath, KELP_SCRIPT, "watch", "--dir", kelp.directory].map(shellQuote);
  const command = `stty cols ${TERMINAL.columns} rows ${TERMINAL.rows}; ${watch.join(" ")}`;
  const env = { ...process.env, TERM: "xterm", NO_COLOR: "" };
  const child = spawn("script", ["-qc", command, "/dev/null"], { env });
  const closed = once(child, "close");
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (text) => {
    output += text;
  });
  const waitForScreen = (pattern: RegExp) => {
    const details = () => output.slice(output.lastIndexOf(CURSOR_HOME));
    return waitFor(`the screen shows ${pattern}`, () => pattern.test(details()), {
      details,
      timeoutMs: 180_000,
    });
  };
  try {
    await waitForScreen(/start demo load/);
    child.stdin.write("l");
    await waitForScreen(/\d{3} requests/);
    await delay(READING_MS);
    await waitForScreen(/All PGs are clean/);
    output = "";
    child.stdin.write("k1");
    await delay(READING_MS / 2);
    child.stdin.write("\r");
    await waitForScreen(/rebuild now/);
    await delay(READING_MS);
    child.stdin.write("n");
    await delay(READING_MS / 3);
    child.stdin.write("\r");
    await waitForScreen(/ [3-9]\d%, /);
    await page.screenshot({ path: "docs/dashboard.png" });
    await waitForScreen(/All PGs are clean/);
    await delay(READING_MS);
    child.stdin.write("a\r");
    await waitForScreen(/Rebalancing/);
    await waitForScreen(/All PGs are clean/);
    await delay(READING_MS);
  } finally {
    child.stdin.write("q");
    await closed;
  }
  const screens = output.replaceAll(SCREEN_CONTROL, "").split(CURSOR_HOME).slice(1);
  const step = Math.ceil(screens.length / MAX_SCREENS);
  const shown = screens.filter((_, at) => at % step === 0).map((screen) => screen.split("\r\n"));
  const title = "An OSD is killed, another is added, and the cluster rebalances";
  await writeFile("docs/healing.svg", terminalSvg(shown, { ...TERMINAL, title }));
}

await withLocalKelp(async (kelp) => {
  await kelp.up("--no-nbd", "--no-nfs");
  const file = join(kelp.directory, "big.bin");
  await writeFile(file, randomBytes(DATA_BYTES));
  await kelp.run("bucket", "create", "s3://demo");
  await kelp.run("s3", "cp", file, "s3://demo/");
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium" });
  try {
    const page = await browser.newPage({
      viewport: { width: 1280, height: 800 },
      reducedMotion: "reduce",
    });
    await page.goto((await kelp.run("dashboard")).trim());
    await page.getByRole("link", { name: "Cluster", exact: true }).first().click();
    await record(kelp, page);
  } finally {
    await browser.close();
  }
});
