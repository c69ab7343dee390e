/** The query for the state of recovery. */
import { formatBytes, formatDuration } from "../base/format.ts";
import { osdIdCodec } from "../map/osd-info.ts";
import { bool, f64, list, optional, record, str, type TypeOf } from "../wire/codec.ts";
import { messageBody } from "../wire/registry.ts";
import { MAX_LISTED_OSDS, progressEvent } from "./query.ts";

/** A period of recovery or rebalancing, from its first cause until all PGs are clean. */
const episodeReport = record({
  event: progressEvent,
  /** The bytes that the OSDs have reported as pushed. */
  copiedBytes: f64,
  remainingBytes: f64,
  /** The fewest bytes that yield the final distribution. Undefined if unfinished or unknown. */
  minimumBytes: optional(f64),
  /** The part of the duration in which PGs had data to copy and an OSD to copy it to. */
  copyingMs: f64,
  isStalled: bool,
});
export type EpisodeReport = TypeOf<typeof episodeReport>;

/** An OSD that is down and in. It is marked out in `dueInMs`, unless there is an obstacle. */
const pendingMarkOut = record({ osd: osdIdCodec, dueInMs: f64, obstacle: optional(str) });
export type PendingMarkOut = TypeOf<typeof pendingMarkOut>;

export const EPISODE_MESSAGES = {
  queryEpisode: { id: 0x036c, body: messageBody({}) },
  episode: {
    id: 0x037c,
    body: messageBody({
      /** The current episode, or else the last one. */
      episode: optional(episodeReport),
      markOuts: list(pendingMarkOut, { max: MAX_LISTED_OSDS }),
    }),
  },
} as const;

/** Below this ratio, OSDs already had some of their new data, or received it from clients. */
const MIN_COMPARABLE_RATIO = 0.98;

/** Describes the duration and the cost of a finished episode. */
export function summarizeEpisode({ event, copiedBytes, minimumBytes, copyingMs }: EpisodeReport) {
  const tookMs = event.startedAgoMs - (event.finishedAgoMs ?? 0);
  const copying = copyingMs < 1_000 ? "" : ` in ${formatDuration(copyingMs)}`;
  let cost = `${formatBytes(copiedBytes)} copied${copying}`;
  if (minimumBytes) {
    const ratio = copiedBytes / minimumBytes;
    const relation =
      ratio < MIN_COMPARABLE_RATIO ? "to relocate" : `${ratio.toFixed(2)} times the minimum of`;
    cost += `, ${relation} ${formatBytes(minimumBytes)}`;
  }
  return { outcome: `${event.title}: finished after ${formatDuration(tookMs)}`, cost };
}
