/**
 * Announcements: events that are sent once to each alert destination (invariant A14).
 *
 * One znode holds the recent announcements, and the number of the last one that each destination
 * has accepted. The active controller sends them. They are not incidents, so no mute applies.
 */
import { toWellFormed } from "../base/bytes.ts";
import { sanitize, truncate } from "../base/format.ts";
import { DAY_MS } from "../base/units.ts";
import { encode, list, map, record, str, type TypeOf, tryDecode, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { readNode, updateNode } from "../zookeeper/recipe/update-node.ts";
import { ANNOUNCEMENTS_PATH } from "./paths.ts";

export type Topic = "access" | "capacity" | "deletion" | "mute" | "protection" | "setup";

export const MAX_ANNOUNCEMENTS_PER_TOPIC = 50;
const MIN_KEEP_MS = 7 * DAY_MS;
const MAX_TEXT_LENGTH = 500;
/** The least recently used cursors are dropped, which are those of removed destinations. */
const MAX_CURSORS = 64;

/** `mergedCount` is the number of announcements that this one has replaced. */
const announcement = record({ number: u53, wallMs: u53, topic: str, text: str, mergedCount: u53 });
export type Announcement = TypeOf<typeof announcement>;
const announcementLog = versioned(
  1,
  record({
    entries: list(announcement, { max: 1_000 }),
    cursors: map(str, u53, { max: MAX_CURSORS }),
  }),
);
type AnnouncementLog = TypeOf<typeof announcementLog>;

/** Resolves once the announcement is durable. `message` has no final period. */
export function announce(client: ZooKeeperClient, topic: Topic, message: string): Promise<void> {
  const wallMs = Math.floor(client.clock.wallMs());
  const text = toWellFormed(truncate(sanitize(message), MAX_TEXT_LENGTH));
  return updateNode(client, ANNOUNCEMENTS_PATH, (data) => {
    const { entries, cursors } = decodeLog(data);
    const isRetry = entries.some((each) => each.wallMs === wallMs && each.text === text);
    if (isRetry) return undefined;
    const related = entries.filter((each) => each.topic === topic);
    const last = related[MAX_ANNOUNCEMENTS_PER_TOPIC - 1];
    const expired = last && related.find((each) => Math.abs(wallMs - each.wallMs) > MIN_KEEP_MS);
    // A flood replaces only its own last entry, so it cannot displace what came before it.
    const kept = entries.filter((each) => each !== (expired ?? last));
    const mergedCount = last && !expired ? last.mergedCount + 1 : 0;
    const added = { number: (entries.at(-1)?.number ?? 0) + 1, wallMs, topic, text, mergedCount };
    return encode(announcementLog, { entries: [...kept, added], cursors });
  });
}

export async function readAnnouncements(client: ZooKeeperClient): Promise<AnnouncementLog> {
  return decodeLog((await readNode(client, ANNOUNCEMENTS_PATH))?.data);
}

/** Records that the destination `id` needs no announcement up to `number`. */
export function markAnnounced(client: ZooKeeperClient, id: string, number: number): Promise<void> {
  return updateNode(client, ANNOUNCEMENTS_PATH, (data) => {
    const { entries, cursors } = decodeLog(data);
    // The numbers restart if the znode is lost.
    if (number > (entries.at(-1)?.number ?? 0)) return undefined;
    const others = [...cursors].filter(([each]) => each !== id).slice(1 - MAX_CURSORS);
    return encode(announcementLog, { entries, cursors: new Map(others).set(id, number) });
  });
}

export function describeAnnouncement({ text, mergedCount }: Announcement): string {
  return mergedCount > 0 ? `${text}, after ${mergedCount} more of this kind` : text;
}

function decodeLog(data: Uint8Array | undefined): AnnouncementLog {
  if (data === undefined) return { entries: [], cursors: new Map() };
  const text = "the record of announcements was damaged; review kelp log --security";
  const damage = { number: 1, wallMs: 0, topic: "damage", text, mergedCount: 0 };
  return tryDecode(announcementLog, data) ?? { entries: [damage], cursors: new Map() };
}
