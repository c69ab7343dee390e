/** Runs samples.ts, which needs its own process, on the files in releases/. */
import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { promisify } from "node:util";

const DIRECTORY = "test/campaigns/upgrade/releases";
const FILES = readdirSync(DIRECTORY)
  .filter((name) => name.endsWith(".tsv"))
  .map((name) => `${DIRECTORY}/${name}`);

const toLines = (text: string) => text.match(/^.+\n/gm) ?? [];

export function readSamples(): string[] {
  return FILES.flatMap((file) => toLines(readFileSync(file, "utf8")));
}

/** Decodes the recorded samples with this build, and encodes them again. */
export function reencodeSamples(): Promise<string[]> {
  return runScript(FILES);
}

export async function listNewSamples(): Promise<string[]> {
  const recorded = new Set(readSamples());
  return (await runScript([])).filter((line) => !recorded.has(line));
}

async function runScript(files: readonly string[]): Promise<string[]> {
  const args = ["build/test/campaigns/upgrade/samples.js", ...files];
  return toLines(
    (await promisify(execFile)(process.execPath, args, { maxBuffer: 64 << 20 })).stdout,
  );
}
