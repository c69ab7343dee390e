/** `kelp up --detach`: the same command in a session of its own, which goes on when this one and its terminal are gone. */
import { spawn } from "node:child_process";
import { closeSync, fstatSync, mkdirSync, readFileSync } from "node:fs";
import { dirname } from "node:path";
import { EXIT_CODE } from "../args/exit-code.ts";
import { CommandError } from "../args/failure.ts";
import { usable } from "./data-directory.ts";
import type { Ready } from "./ready-report.ts";
import { openLog } from "./supervisor.ts";

/** What it reports to the process that started it, until that one is gone. */
export type Report =
  | { readonly type: "told"; readonly text: string }
  | { readonly type: "ready"; readonly ready: Ready };

export interface DetachedOptions {
  /** The program and its words, without --detach. */
  readonly command: readonly [string, ...string[]];
  /** For what it says later. */
  readonly log: string;
  readonly tell: (text: string) => void;
}

/** Resolves when it is ready; throws if it ends instead. */
export async function startDetached({ command, log: path, tell }: DetachedOptions): Promise<Ready> {
  const directory = dirname(path);
  const log = await usable(directory, () => {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    // Another one may run already, and writes there, too.
    return openLog(path);
  });
  const from = fstatSync(log).size;
  const [program, ...words] = command;
  const child = spawn(program, words, { detached: true, stdio: ["ignore", "ignore", log, "ipc"] });
  closeSync(log);
  const told = new Set<string>();
  const outcome = await new Promise<Ready | number | null>((resolve, reject) => {
    child.on("message", (message) => {
      const report = message as Report;
      if (report.type === "ready") resolve(report.ready);
      else {
        told.add(report.text);
        tell(report.text);
      }
    });
    child.once("close", resolve);
    child.once("error", reject);
  });
  // From here on nothing keeps this process.
  if (child.connected) child.disconnect();
  child.unref();
  if (typeof outcome === "object" && outcome !== null) return outcome;
  const said = readFileSync(path).subarray(from).toString();
  const news = said
    .replaceAll(/^kelp: /gm, "")
    .split("\n")
    .filter((line) => !told.has(line));
  // Who ended in order, as kelp down has it, was not ready all the same.
  const failures = Object.values(EXIT_CODE).filter((code) => code !== EXIT_CODE.ok);
  const exitCode = failures.find((code) => code === outcome) ?? EXIT_CODE.failure;
  throw new CommandError(exitCode, news.join("\n").trim() || "it ended before it was ready");
}

export function report(one: Report): void {
  // Whoever has gone meanwhile need not know.
  if (process.connected) process.send?.(one, undefined, undefined, () => {});
}
