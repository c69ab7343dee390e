/**
 * The bug report archive of `kelp doctor --bundle`, a gzipped tar file.
 *
 * Its sources are allowlisted and hold no secrets by design. Every entry is also redacted here,
 * because logs include output that bypasses the logger, such as that of a crash (invariant N15).
 *
 * Redaction only matches patterns. In JSON documents it sees each string value by itself, and no
 * property names, so a short secret would pass. Do not add a source that can hold secrets.
 */
import { gzipSync } from "node:zlib";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";
import { agentFailure, requestAgent } from "../../cluster/coordination/agent-requests.ts";
import { type HostFile, MAX_HOST_FILE_BYTES } from "../../cluster/message/doctor.ts";
import { REDACTED } from "../../cluster/runtime/log-fields.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { type NamedAgent, REQUEST_TIMEOUT_MS } from "./survey.ts";

const MAX_TOTAL_FILE_BYTES = 96 << 20;
const BLOCK_SIZE = 512;
const ROOT = "kelp-report";

const PEM_BLOCK = /-----BEGIN [A-Z ]{1,40}-----[^"-]{0,16384}/g;
/** The user name and password in a URL. */
const URL_USER = /(:\/\/)[^\s"/]{1,256}@/g;
/** The path and query of a webhook's URL or a presigned URL grant access. */
const URL_PATH = /(https?:\/\/[^\s"/?#]{1,256}[/?#])[^\s"\\]{1,4096}/g;
/** A secret-like name and its value, in JSON, a header, a query or the environment. */
const NAMED_VALUE =
  /((?:secret|password|passphrase|token|signature|_sig|authorization|cookie|(?:api|auth|customer|private|url)[_-]?key)[\w-]{0,16}\\?["']?[=:] ?\\?["']?)(?:\\[^\n]|[^\n"\\]){1,4096}/gi;
/** A secret after a command-line option, after "Bearer", or after the label "secret key". */
const OPTION_VALUE =
  /(--[a-z-]{0,16}(?:secret|password|token)[a-z-]{0,16} |Bearer |secret key {2})[^\s"]{1,4096}/g;
const UUID = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/g;
/** Every secret that Kelp generates is at least this long in hexadecimal, base32 or base64. */
const MIN_TOKEN_LENGTH = 32;

/**
 * Whether `text` looks like a generated secret. Paths and identifiers use the alphabet of base64
 * too, but consist of UUIDs and short words.
 */
function isRandomToken(text: string): boolean {
  if (text.length < MIN_TOKEN_LENGTH) return false;
  const words = text.replaceAll(UUID, "").split(/[+/_-]/);
  return !words.every((word) => /^(?:[A-Z]?[a-z\d]{0,20}|[A-Z\d]{1,20})$/.test(word));
}

export function redact(text: string): string {
  return text
    .replaceAll(PEM_BLOCK, REDACTED)
    .replaceAll(URL_USER, `$1${REDACTED}@`)
    .replaceAll(URL_PATH, `$1${REDACTED}`)
    .replaceAll(NAMED_VALUE, `$1${REDACTED}`)
    .replaceAll(OPTION_VALUE, `$1${REDACTED}`)
    .replaceAll(/[\w+/-]+/g, (token) => (isRandomToken(token) ? REDACTED : token));
}

/** Returns each host's files, or the reason that they are missing. */
export async function fetchHostFiles(keyring: Keyring, hosts: readonly NamedAgent[]) {
  const maxBytes = Math.min(MAX_HOST_FILE_BYTES, Math.floor(MAX_TOTAL_FILE_BYTES / hosts.length));
  const fetches = hosts.map(async (host) => {
    const message = { type: "readHostFiles", maxBytes } as const;
    const response = await requestAgent(
      { ...host, keyring, machine: REAL_MACHINE },
      message,
      REQUEST_TIMEOUT_MS,
    );
    const files =
      response?.type === "hostFiles" ? response.files : agentFailure(response, host).message;
    return [host.name, files] as const;
  });
  return new Map(await Promise.all(fetches));
}

/**
 * Returns the redacted archive. Each of `documents` becomes a JSON file. A string in `hosts` is the
 * reason why that host's files are missing.
 */
export function formatBundle(
  documents: Readonly<Record<string, unknown>>,
  hosts: ReadonlyMap<string, readonly HostFile[] | string>,
): Uint8Array {
  const entries = Object.entries(documents).map(([name, value]) =>
    formatEntry(ROOT, `${name}.json`, `${JSON.stringify(value, toRedactedJson, 2)}\n`),
  );
  for (const [host, files] of hosts) {
    const add = (name: string, text: string) =>
      entries.push(formatEntry(`${ROOT}/hosts/${host}`, name, redact(text)));
    if (typeof files === "string") add("error.txt", files);
    else for (const { name, data } of files) add(name, decodeUtf8Lossy(data));
  }
  // Two empty blocks end a tar file.
  return gzipSync(Buffer.concat([...entries, Buffer.alloc(2 * BLOCK_SIZE)]));
}

function toRedactedJson(_: string, value: unknown): unknown {
  if (typeof value === "string" || typeof value === "bigint") return redact(`${value}`);
  return value instanceof Map || value instanceof Set ? [...value] : value;
}

/** Formats a regular file in the POSIX ustar format. */
function formatEntry(directory: string, name: string, text: string): Buffer {
  const size = Buffer.byteLength(text);
  const entry = Buffer.alloc(BLOCK_SIZE * (1 + Math.ceil(size / BLOCK_SIZE)));
  const octal = (value: number, width: number) => `${value.toString(8).padStart(width - 1, "0")}\0`;
  const mode = octal(0o600, 8);
  const owner = octal(0, 8);
  const mtime = octal(Math.floor(Date.now() / 1_000), 12);
  // The header's offsets: name 0, mode 100, checksum 148, magic 257, directory prefix 345.
  entry.write(name, 0, 100);
  // The checksum field counts as eight spaces. It is followed by the type flag.
  entry.write(`${mode}${owner}${owner}${octal(size, 12)}${mtime}${" ".repeat(8)}0`, 100);
  entry.write("ustar\u{0}00", 257);
  entry.write(directory, 345, 155);
  const checksum = entry.subarray(0, BLOCK_SIZE).reduce((sum, byte) => sum + byte);
  entry.write(octal(checksum, 7), 148);
  entry.write(text, BLOCK_SIZE);
  return entry;
}
