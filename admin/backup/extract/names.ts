/**
 * Maps the names in a backup to file names (invariant P36). A name that a directory can hold stays
 * as it is. Any other becomes a readable stem plus a hash of the name, so two names never share a
 * result.
 */
import { hash } from "node:crypto";
import { toByteString } from "../../../fs/snapshots/files.ts";
import type { ByteString } from "../../../fs/store/schema.ts";

const MAX_NAME_BYTES = 255;
const MAX_STEM_BYTES = 200;
/** Half of Linux's limit, which leaves the other half for the destination's own path. */
const MAX_KEY_PATH_BYTES = 2_048;
const ESCAPED_NAME = /~kelp-[\da-f]{16}$/i;

/** Whether the name denotes an entry of its directory, and nothing else. */
export function isPlainName(name: ByteString): boolean {
  if (name === "" || name === "." || name === "..") return false;
  // A character above 0xff would be cut to its low byte, which can be a dot or a slash.
  return name.length <= MAX_NAME_BYTES && !/[/\u0100-\uffff]/.test(name) && !name.includes("\0");
}

export function mapName(name: ByteString): ByteString {
  return isPlainName(name) && !ESCAPED_NAME.test(name) ? name : escapeName(name, "name");
}

/** Different purposes give different results for one name. */
export function escapeName(name: ByteString, purpose: string): ByteString {
  const digest = hash("sha256", Buffer.from(`${purpose}\0${name}`, "latin1")).slice(0, 16);
  return `${name.slice(0, MAX_STEM_BYTES).replaceAll(/[^\w.-]/g, "_")}~kelp-${digest}`;
}

/**
 * - "file": the current version of a key.
 * - "shadowed": the same, if other keys need its name for a directory, as `a/b` does that of `a`.
 * - "manifest": the same, if it has only the manifest of a Swift large object.
 * - "directory": an empty object whose key ends with a slash.
 * - A number: the noncurrent version with this sequence number.
 */
export type KeyRole = "file" | "shadowed" | "manifest" | "directory" | number;

/** Returns the components of an S3 key's path below its bucket's directory. */
export function mapKey(key: string, role: KeyRole): ByteString[] {
  const names = toByteString(key).split("/");
  const last = names.pop() as ByteString;
  const path = names.map(mapName);
  if (role === "file") path.push(mapName(last));
  else if (role === "shadowed") path.push(escapeName(last, role));
  else if (role === "manifest") path.push(escapeName(`${last}.manifest`, role));
  else if (role !== "directory") path.push(escapeName(`${last}.${role}`, "version"));
  if (path.join("/").length <= MAX_KEY_PATH_BYTES) return path;
  return [escapeName(toByteString(key), `key ${role}`)];
}
