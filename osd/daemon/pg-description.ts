/** A PG as its primary sees it, for `kelp pg query`: plain data that becomes JSON. */
import { utf8Size } from "../../cluster/base/bytes.ts";
import { formatPgState } from "../../cluster/map/pg-state.ts";
import { formatVersion } from "../../cluster/message/object-version.ts";
import type { ScrubbedObject } from "../message/peer-messages.ts";
import { type LedPg, statOfPg } from "./pg-statistics.ts";

/** Of a list of objects. A name can be long, and a message has room for two such lists and all else. */
const LISTED_BYTES_MAX = 1 << 20;

export function describePg(led: LedPg): object {
  const { copy, leader } = led;
  const { info } = copy;
  const stat = statOfPg(led);
  const { trouble, scrubbing } = leader;
  return {
    pg: copy.name,
    state: formatPgState(stat.state),
    up: stat.up,
    acting: stat.acting,
    intervalSince: info.since,
    lastStarted: info.history.started,
    lastClean: info.history.clean,
    objects: stat.objects,
    bytes: stat.bytes,
    log: { from: formatVersion(info.logTail), to: formatVersion(info.lastUpdate) },
    waitsFor: trouble?.type === "down" ? [...trouble.awaited].map((osd) => `osd.${osd}`) : [],
    missing: copy.missing.size,
    members: leader.members.map(({ osd, isWhole, missing }) => ({
      osd,
      isFilled: isWhole,
      missing: missing.size,
    })),
    unfound: listed(leader.unfound),
    pastIntervals: info.pastIntervals,
    lastScrub: info.scrubbed,
    inconsistent: listed(
      (scrubbing?.last?.inconsistent ?? []).map(({ object, copies }) => ({
        object,
        copies: Array.from(copies, ([osd, found]) => ({ osd, ...describeCopy(found) })),
      })),
    ),
  };
}

/** As many of them as have room. */
function listed<T>(objects: readonly T[]): readonly T[] {
  let bytes = 0;
  const end = objects.findIndex((object) => {
    bytes += utf8Size(JSON.stringify(object)) + 1;
    return bytes > LISTED_BYTES_MAX;
  });
  return end < 0 ? objects : objects.slice(0, end);
}

function describeCopy(found: ScrubbedObject | undefined): object {
  if (found === undefined) return { state: "absent" };
  if (found.isDamaged) return { state: "damaged" };
  const { version, size, digest, data } = found;
  return {
    state: "there",
    version: formatVersion(version),
    size,
    digest: digest.toString(16),
    ...(data !== undefined && { data: data.toString(16) }),
  };
}
