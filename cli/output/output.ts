/** Writes command output as text or JSON, with backpressure and, on a terminal, through a pager. */

import { type ChildProcessByStdio, spawn } from "node:child_process";
import { once } from "node:events";
import type { Writable } from "node:stream";
import type { TableOptions } from "./table.ts";
import { type Paint, paintFor } from "./text.ts";

/**
 * With these options, less exits if the output fits on one screen and does not clear it, as in git.
 */
const DEFAULT_PAGER = "less";
const LESS_OPTIONS = "FRX";

type Pager = ChildProcessByStdio<Writable, null, null>;

interface PagerOptions {
  readonly isTerminal: boolean;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly output: Writable;
}

export async function pageOut(
  chunks: AsyncIterable<string>,
  { isTerminal, env, output }: PagerOptions = {
    isTerminal: process.stdout.isTTY === true,
    env: process.env,
    output: process.stdout,
  },
): Promise<void> {
  const { PAGER: pagerCommand } = env;
  const pager =
    isTerminal && pagerCommand !== "" && pagerCommand !== "cat" ? await startPager(env) : undefined;
  if (pager === undefined) {
    await writeOutAsync(output, chunks);
    return;
  }
  // EPIPE only means that the user quit the pager.
  pager.stdin.on("error", () => {});
  const closed = once(pager, "close");
  try {
    await writeOutAsync(pager.stdin, chunks);
  } finally {
    // The pager keeps this process alive until its input ends.
    pager.stdin.end();
    await closed;
  }
}

/** Returns undefined if the pager cannot be started. $PAGER is run as a shell command. */
async function startPager(env: PagerOptions["env"]): Promise<Pager | undefined> {
  const { PAGER: pagerCommand, TERM: terminal } = env;
  // On such a terminal, less waits for a key before it prints anything.
  if (pagerCommand === undefined && (!terminal || terminal === "dumb")) return undefined;
  const child = spawn(pagerCommand ?? DEFAULT_PAGER, {
    shell: pagerCommand !== undefined,
    stdio: ["pipe", "inherit", "inherit"],
    env: { LESS: LESS_OPTIONS, ...env },
  });
  try {
    await once(child, "spawn");
    return child;
  } catch {
    return undefined;
  }
}

/** Output is batched into writes of about this size. */
const CHUNK_SIZE = 64 * 1024;

/** Writes with backpressure. Stops early if the reader closes the stream. */
export async function writeOut(output: Writable, chunks: Iterable<string>): Promise<void> {
  let chunk = "";
  for (const text of chunks) {
    chunk += text;
    if (chunk.length < CHUNK_SIZE) continue;
    if (!(await writeChunk(output, chunk))) return;
    chunk = "";
  }
  await writeChunk(output, chunk);
}

/** Like `writeOut`, but writes each chunk as soon as it is produced. */
export async function writeOutAsync(
  output: Writable,
  chunks: AsyncIterable<string | Uint8Array>,
): Promise<void> {
  for await (const chunk of chunks) {
    if (!(await writeChunk(output, chunk))) return;
  }
}

/** Writes with backpressure. Returns false if the reader has closed the stream. */
export async function writeChunk(output: Writable, chunk: string | Uint8Array): Promise<boolean> {
  if (output.destroyed || output.errored) return false;
  if (output.write(chunk)) return true;
  const waiting = new AbortController();
  const { signal } = waiting;
  try {
    // A pipe to an exited process emits close and never drains.
    await Promise.race([once(output, "drain", { signal }), once(output, "close", { signal })]);
    return !output.destroyed;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EPIPE") return false;
    throw error;
  } finally {
    waiting.abort();
  }
}

export interface OutputFlags {
  readonly json?: true;
}

/** Returns the color and width settings for stdout. */
export function terminalOptions(): TableOptions & { readonly paint: Paint } {
  const { stdout, env } = process;
  const paint = paintFor(stdout, env);
  return stdout.isTTY && stdout.columns > 0 ? { paint, maxWidth: stdout.columns } : { paint };
}

/** Serializes a value as one line. Bigints become decimal strings. */
export function formatJsonLine(value: unknown): string {
  const text = JSON.stringify(value, (_, field: unknown) =>
    typeof field === "bigint" ? field.toString() : field,
  );
  return `${text}\n`;
}

export async function printJson(value: unknown): Promise<void> {
  await writeOut(process.stdout, [formatJsonLine(value)]);
}

/** Prints `value` as JSON with --json, and otherwise the lines that `format` returns for it. */
export async function print<T>(
  { json }: OutputFlags,
  value: T,
  format: (value: T, options: ReturnType<typeof terminalOptions>) => Iterable<string>,
): Promise<void> {
  if (json === true) await printJson(value);
  else await pageOut(inChunks(format(value, terminalOptions())));
}

/** Serializes the items of all pages as one JSON array, holding only one page in memory. */
export async function* formatJsonArray<T>(
  pages: AsyncIterable<readonly T[]>,
  toJson: (item: T) => unknown = (item) => item,
): AsyncGenerator<string> {
  let separator = "[";
  for await (const page of pages) {
    if (page.length === 0) continue;
    yield separator + page.map((item) => JSON.stringify(toJson(item))).join(",");
    separator = ",";
  }
  yield separator === "[" ? "[]" : "]";
}

const LINES_PER_CHUNK = 500;

async function* inChunks(lines: Iterable<string>): AsyncGenerator<string> {
  let chunk: string[] = [];
  for (const line of lines) {
    chunk.push(line);
    if (chunk.length < LINES_PER_CHUNK) continue;
    yield chunk.join("");
    chunk = [];
  }
  if (chunk.length > 0) yield chunk.join("");
}

/** Like `print`, for a text of one line. */
export function printLine(flags: OutputFlags, value: unknown, line: string): Promise<void> {
  return print(flags, value, () => [`${line}\n`]);
}

/** Prints one item per line, or a JSON array. */
export function printList(flags: OutputFlags, items: readonly (string | number)[]): Promise<void> {
  return print(flags, items, () => items.map((item) => `${item}\n`));
}
