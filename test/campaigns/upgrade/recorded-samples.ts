/** Runs samples.ts, which needs its own process, on the files in releases/. */
import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { promisify } from "node:util";
import { RELEASES } from "./releases.ts";

const FILES = readdirSync(RELEASES)
  .filter((name) => name.endsWith(".tsv"))
  .map((name) => `${RELEASES}/${name}`);

const toLines = (text: string) => text.match(/^.+\n/gm) ?? [];

export function readSamples(): string[] {
  return FILES.flatMap((file) => toLines(readFileSync(file, "utf8")));
}

/** Decodes the recorded samples with this build, and encodes them again. */
export function reencodeSamples(): Promise<string[]> {
  return runScript(FILES);
}

/** Alters the recorded samples as a later build could, and returns those that this build still decodes. */
export function listAcceptedFutureSamples(): Promise<string[]> {
  return runScript(["--future", ...FILES]);
}

export async function listNewSamples(): Promise<string[]> {
  const recorded = new Set(readSamples());
  return (await runScript([])).filter((line) => !recorded.has(line));
}

async function runScript(args: readonly string[]): Promise<string[]> {
  const argv = ["build/test/campaigns/upgrade/samples.js", ...args];
  return toLines(
    (await promisify(execFile)(process.execPath, argv, { maxBuffer: 64 << 20 })).stdout,
  );
}
