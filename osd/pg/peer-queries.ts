/**
 * Handlers for the read-only requests that any OSD with a PG serves, whether it is the primary, a
 * replica or a stray. Responses must describe durable state, because the requester relies on it.
 */
import { type Codec, encode } from "../../cluster/wire/codec.ts";
import type { ObjectStore } from "../store/object-store.ts";
import { logEntry } from "../types/log-entry.ts";
import type { PgWriter } from "./backend/pg-writer.ts";
import {
  MAX_ENTRIES_PER_PAGE,
  type OsdMessage,
  type OsdMessageOf,
} from "./message/peer-messages.ts";
import { duplicate, MAX_DUPLICATES } from "./state/duplicates.ts";
import type { LocalPg } from "./state/local-pg.ts";
import { missingObject } from "./state/missing-set.ts";
import type { LostLog } from "./state/pg-damage.ts";

const PAGE_BYTES = 1 << 20;

export interface QueryContext {
  readonly store: ObjectStore;
  readonly local: LocalPg;
  readonly writer: PgWriter;
}

/**
 * Returns the response to a request for a PG that this OSD does not have, or undefined if the
 * request type defines none. Without a response, the requester would retry forever.
 */
export function respondWithoutPg(message: OsdMessage, lostLog?: LostLog): OsdMessage | undefined {
  if (message.type === "queryInfo")
    return { type: "info", info: undefined, leaseRemainingMs: 0, lostLog };
  if (message.type === "acceptLostLog") return { type: "done" };
  if (message.type === "queryVersion") return { type: "storedVersion", version: undefined };
  if (message.type === "pull") return { type: "pulled", chunk: undefined };
  if (message.type === "scan") return { type: "scanned", objects: [], until: message.until };
  return undefined;
}

export async function readLogPage(
  { local, writer }: QueryContext,
  { after }: OsdMessageOf<"queryLog">,
): Promise<OsdMessageOf<"log">> {
  await writer.flush();
  const base = local.log.latestAtOrBefore(after) ?? local.log.tail;
  const all = local.log.after(base);
  const entries = firstPage(logEntry, all, MAX_ENTRIES_PER_PAGE);
  if (entries.length < all.length) return { type: "log", base, entries, end: undefined };
  // If the recorded results do not fit in one message, drop the oldest.
  const newestFirst = [...local.duplicates].reverse();
  const duplicates = [...firstPage(duplicate, newestFirst, MAX_DUPLICATES)].reverse();
  return { type: "log", base, entries, end: { counts: local.info.counts, duplicates } };
}

/** Returns the longest prefix that fits in one message. */
function firstPage<T>(codec: Codec<T>, all: readonly T[], maxCount: number): readonly T[] {
  let bytes = 0;
  for (const [index, each] of all.entries()) {
    if (index === maxCount || bytes > PAGE_BYTES) return all.slice(0, index);
    bytes += encode(codec, each).byteLength;
  }
  return all;
}

export function readMissingPage(
  { local }: QueryContext,
  { after }: OsdMessageOf<"queryMissing">,
): OsdMessageOf<"missing"> {
  const rest = [...local.missing]
    .filter(({ object }) => object > after)
    .sort((left, right) => (left.object < right.object ? -1 : 1));
  const objects = firstPage(missingObject, rest, MAX_ENTRIES_PER_PAGE);
  return { type: "missing", objects, isLast: objects.length === rest.length };
}
