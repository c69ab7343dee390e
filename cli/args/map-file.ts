/** File input and output for commands, with errors that name the file. */

import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { isatty } from "node:tty";
import { isSystemError, OperationError } from "../../cluster/base/operation-error.ts";
import { readChunk, readToEnd, STANDARD_INPUT } from "../../cluster/runtime/standard-input.ts";
import { decodeBinary } from "../../crush/format/binary.ts";
import { compileText } from "../../crush/format/text.ts";
import { CrushError } from "../../crush/map/error.ts";
import type { CrushMap } from "../../crush/map/types.ts";

/** Reads a text or binary CRUSH map. Throws OperationError if the file is unreadable or invalid. */
export function readMapFile(file: string): CrushMap {
  const bytes = readInput(file);
  return withFile(file, () =>
    looksBinary(bytes) ? decodeBinary(bytes) : compileText(bytes.toString("utf8")),
  );
}

/** Reads a file, or standard input for "-". */
export function readInput(file: string): Buffer {
  return withFile(file, () => (file === "-" ? readToEnd(STANDARD_INPUT) : readFileSync(file)));
}

/** "-" reads the secret from standard input, because other local users can see command lines. */
export function readSecret(text: string, prompt = "Secret key"): string {
  if (text !== "-") return text;
  if (!isatty(0)) return readInput("-").toString().trim();
  // Node restores the terminal's settings if it exits or is interrupted during the read.
  spawnSync("stty", ["-echo"], { stdio: [0] });
  process.stderr.write(`${prompt}: `);
  const line = readChunk(STANDARD_INPUT);
  spawnSync("stty", ["echo"], { stdio: [0] });
  process.stderr.write("\n");
  return line.toString().trim();
}

export function writeOutput(file: string, data: Uint8Array | string): void {
  withFile(file, () => writeFileSync(file, data));
}

/** Runs `body` and reports its I/O and parse errors with the file name. */
export function withFile<T>(file: string, body: () => T): T {
  try {
    return body();
  } catch (error) {
    throw toFileError(file, error);
  }
}

/**
 * Wraps I/O and parse errors in an OperationError that names the file. Returns other errors unchanged.
 */
export function toFileError(file: string, cause: unknown): unknown {
  const isExpected = cause instanceof CrushError || isSystemError(cause);
  if (!isExpected) return cause;
  return new OperationError("FAILED", `${file}: ${cause.message}`, { cause });
}

/** A binary map starts with two zero bytes; a text map contains none. */
function looksBinary(bytes: Buffer): boolean {
  return bytes.subarray(0, 4).includes(0);
}
