/**
 * The text of a key file: a credential, or the cluster key as hexadecimal digits. During a rotation
 * the file has a second generation, after a line `# next` or `# previous`.
 */
import { configError } from "../base/error.ts";
import { CLUSTER_KEY_SIZE } from "../wire/handshake.ts";
import { type Credential, parseCredential } from "./credential.ts";
import { isClusterKeySize } from "./secrets.ts";

/** The generations in a key file. At most one of `next` and `previous` is set. */
export interface KeySet<T> {
  readonly current: T;
  readonly next?: T | undefined;
  readonly previous?: T | undefined;
}

export function splitKeyFile(text: string): KeySet<string> {
  const separator = /^# (next|previous)\r?\n/m.exec(text);
  if (separator === null) return { current: text };
  const current = text.slice(0, separator.index);
  const other = text.slice(separator.index + separator[0].length);
  return separator[1] === "next" ? { current, next: other } : { current, previous: other };
}

export function formatKeyFile({ current, next, previous }: KeySet<string>): string {
  const parts = [current, next && `# next\n${next}`, previous && `# previous\n${previous}`];
  return parts.map((part) => (part ? `${part.trimEnd()}\n` : "")).join("");
}

/** Returns the cluster key or the credential in the text of one generation. */
export function parseKeyFile(path: string, text: string): Uint8Array | Credential {
  if (text.includes("-----BEGIN")) {
    const credential = parseCredential(text);
    if (credential !== undefined) return credential;
    throw configError(`${path} is damaged, or is not a credential from kelp auth create`);
  }
  const digits = text.trim();
  if (!/^[0-9a-fA-F]+$/.test(digits) || !isClusterKeySize(digits.length / 2)) {
    throw configError(
      `${path} does not hold a cluster key: expected ${2 * CLUSTER_KEY_SIZE} hexadecimal digits, as printed by openssl rand -hex 32`,
    );
  }
  return Buffer.from(digits, "hex");
}
