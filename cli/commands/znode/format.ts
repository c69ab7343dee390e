/** Formats and parses znode stats, data and ACLs. */

import { usageError } from "../../../cluster/base/operation-error.ts";
import { type Acl, digestId, parsePerms } from "../../../cluster/zookeeper/protocol/acl.ts";
import type { Stat } from "../../../cluster/zookeeper/protocol/records.ts";
import { printableText } from "../../output/printable.ts";
import { formatFields } from "../../output/table.ts";

/**
 * Parses zkCli's ACL syntax, `scheme:id:perms,...`. The `auth` scheme has an empty ID:
 * `auth::cdrwa`.
 */
export function parseAcl(text: string): Acl[] {
  return splitEntries(text).map((entry) => {
    const match = /^([^:,]+):(.*):([a-z]*)$/.exec(entry.trim());
    const perms = parsePerms(match?.[3] ?? "?");
    if (match === null || perms === undefined || perms === 0) {
      throw usageError(
        `invalid ACL entry "${entry}"; expected scheme:id:cdrwa, e.g. world:anyone:r`,
      );
    }
    return {
      perms,
      id: { scheme: match[1] ?? "", id: normalizeId(match[1] ?? "", match[2] ?? "") },
    };
  });
}

/** The id of an x509 entry may contain commas, so that entry extends to its permissions. */
function splitEntries(text: string): string[] {
  const entries: string[] = [];
  for (const piece of text.split(",")) {
    const last = entries.at(-1)?.trim() ?? "";
    const isOpen = last.startsWith("x509:") && !/:[cdrwa]+$/.test(last);
    entries.push(isOpen ? `${entries.pop()},${piece}` : piece);
  }
  return entries;
}

/**
 * A digest ACL stores `user:hash`. A value that is not a hash is taken as a password and hashed;
 * stored verbatim, it would never match any credentials.
 */
function normalizeId(scheme: string, id: string): string {
  const [user, secret = "", ...more] = id.split(":");
  if (scheme !== "digest" || user === undefined || more.length > 0) return id;
  return /^[A-Za-z0-9+/]{27}=$/.test(secret) ? id : digestId(id);
}

/** Zxids and session IDs are hex strings, as in ZooKeeper; times are Unix milliseconds. */
export function statJson(stat: Stat): Record<string, number | string> {
  return {
    ...stat,
    czxid: hex(stat.czxid),
    mzxid: hex(stat.mzxid),
    pzxid: hex(stat.pzxid),
    ephemeralOwner: hex(stat.ephemeralOwner),
  };
}

/** `data` is base64. `text` is included only if the data is printable UTF-8. */
export function dataJson(data: Uint8Array): { data: string; text?: string } {
  const text = printableText(data);
  const base64 = Buffer.from(data).toString("base64");
  return text === undefined ? { data: base64 } : { data: base64, text };
}

/** Formats one line per field, using ZooKeeper's field names. */
export function formatStat(stat: Stat): string[] {
  const owner = stat.ephemeralOwner === 0n ? "none" : `session ${hex(stat.ephemeralOwner)}`;
  return formatFields([
    ["czxid", hex(stat.czxid)],
    ["ctime", formatZnodeTime(stat.ctime)],
    ["mzxid", hex(stat.mzxid)],
    ["mtime", formatZnodeTime(stat.mtime)],
    ["pzxid", hex(stat.pzxid)],
    ["version", String(stat.version)],
    ["cversion", String(stat.cversion)],
    ["aversion", String(stat.aversion)],
    ["ephemeralOwner", owner],
    ["dataLength", String(stat.dataLength)],
    ["numChildren", String(stat.numChildren)],
  ]);
}

/** Formats one line of `ls --long`. */
export function formatListingEntry(name: string, stat: Stat | undefined): string {
  // The znode is unreadable, or was deleted after it was listed.
  if (stat === undefined)
    return `${"-".padStart(9)} ${"-".padStart(8)}  ${" ".repeat(19)}  ${name}\n`;
  const kind = stat.ephemeralOwner === 0n ? "" : "  (ephemeral)";
  const size = String(stat.dataLength).padStart(9);
  const children = String(stat.numChildren).padStart(8);
  return `${size} ${children}  ${formatZnodeTime(stat.mtime)}  ${name}${kind}\n`;
}

export const LISTING_HEADER = `${"bytes".padStart(9)} children  ${"modified (UTC)".padEnd(19)}  name\n`;

/** Formats a Unix time in UTC. */
export function formatZnodeTime(wallMs: number): string {
  const date = new Date(wallMs);
  if (Number.isNaN(date.getTime())) return "never".padEnd(19);
  return date.toISOString().slice(0, 19).replace("T", " ");
}

function hex(value: number | bigint): string {
  return `0x${BigInt.asUintN(64, BigInt(value)).toString(16)}`;
}
