/** Client writes forwarded to the leader: encoding, size limits and deduplication. */
import { utf8Size } from "../../cluster/base/bytes.ts";
import { decode, encode, list } from "../../cluster/wire/codec.ts";
import { MAX_ENTRY_BYTES } from "../message/limits.ts";
import { type Entry, entry, identityBytes, MAX_ENCODED_ENTRIES } from "../tree/batch.ts";
import type { SessionId } from "../tree/session-table.ts";
import { treeSettings } from "../tree/settings.ts";

const entriesCodec = list(entry, { max: MAX_ENCODED_ENTRIES });
/** Upper bound on the encoded size of an entry's fixed fields. */
const ENTRY_OVERHEAD = 96;
/** Maximum payload of a forward message, within the transport's limit. */
export const MAX_FORWARD_BYTES = 8 << 20;

export function encodeEntries(entries: readonly Entry[]): Uint8Array {
  return encode(entriesCodec, entries);
}

/** Throws CodecError if the payload is malformed. */
export function decodeEntries(payload: Uint8Array): readonly Entry[] {
  return decode(entriesCodec, payload);
}

/** Upper bound on the entry's encoded size. */
export function entryBytes(entry: Entry): number {
  switch (entry.type) {
    case "request":
      return ENTRY_OVERHEAD + entry.body.byteLength + identityBytes(entry.identities);
    case "reap":
      return ENTRY_OVERHEAD + utf8Size(entry.path);
    case "settings":
      return ENTRY_OVERHEAD + encode(treeSettings, entry.settings).byteLength;
    default:
      return ENTRY_OVERHEAD;
  }
}

export function fitsInBatch(entry: Entry): boolean {
  return entryBytes(entry) <= MAX_ENTRY_BYTES;
}

/** Splits entries, in order, into groups that each fit into one message. */
export function splitEntries(entries: readonly Entry[]): (readonly Entry[])[] {
  const parts: Entry[][] = [];
  let bytes = MAX_FORWARD_BYTES;
  for (const item of entries) {
    const size = entryBytes(item);
    const isFull = bytes + size > MAX_FORWARD_BYTES || parts.at(-1)?.length === MAX_ENCODED_ENTRIES;
    if (isFull) {
      parts.push([]);
      bytes = 0;
    }
    parts.at(-1)?.push(item);
    bytes += size;
  }
  return parts;
}

// Deduplication on the leader. Followers resend unacknowledged entries, often while the original is
// still waiting for its batch. A duplicate would be harmless when applied, but replicating it would
// only add to the delay.
//
// An entry stops counting as submitted when it is applied, even if it is skipped, or when the
// leader's Paxos round ends.

/**
 * Keys of submitted but unapplied entries. The value is the session id for a reattach, otherwise 0.
 */
export type SubmittedEntries = Map<string, SessionId>;

/** Returns undefined for entry types that are never resent. */
function dedupKey(entry: Entry): string | undefined {
  switch (entry.type) {
    case "request":
      return `${entry.serverId}:${entry.connection}:${entry.sequence}`;
    case "createSession":
      return `${entry.serverId}:${entry.connection}`;
    case "attachSession": {
      // `from` is the session's previous connection. A retry with a different one is a distinct
      // entry, and may be the one that succeeds.
      const { from } = entry;
      return `${entry.serverId}:${entry.connection}:from:${from.serverId}:${from.connection}`;
    }
    default:
      return undefined;
  }
}

export function isSubmitted(submitted: SubmittedEntries, entry: Entry): boolean {
  const key = dedupKey(entry);
  return key !== undefined && submitted.has(key);
}

export function markSubmitted(submitted: SubmittedEntries, entry: Entry): void {
  const key = dedupKey(entry);
  if (key === undefined) return;
  submitted.set(key, entry.type === "attachSession" ? entry.session : 0);
}

export function unmarkSubmitted(submitted: SubmittedEntries, entry: Entry): void {
  if (submitted.size === 0) return;
  const key = dedupKey(entry);
  if (key !== undefined) submitted.delete(key);
}

/** Sessions with a reattach that is submitted but not yet applied. */
export function reattachingSessions(submitted: SubmittedEntries): ReadonlySet<SessionId> {
  return new Set(submitted.values());
}
