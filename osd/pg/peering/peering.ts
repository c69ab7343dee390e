/**
 * How the primary of a new interval finds out what the PG is: it hears everybody who may know, decides whose log counts and who
 * serves, and takes that log over. A straight line with the interval's end as its only exit: whoever is asked has to answer,
 * or the map says that it is down. What is decided is decided by functions without any I/O (past-intervals.ts, authority.ts,
 * adoption.ts).
 */
import { assert, present } from "../../../cluster/base/assert.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { pgEntry } from "../../../cluster/map/pg-table.ts";
import {
  compareVersions,
  isSameVersion,
  type ObjectVersion,
} from "../../../cluster/message/object-version.ts";
import type { Interval } from "../backend/interval.ts";
import type { PgHost } from "../backend/pg-host.ts";
import type { CopyWriter } from "../backend/pg-writer.ts";
import type { Duplicate } from "../state/duplicates.ts";
import type { PgCopy } from "../state/local-pg.ts";
import type { LogEntry } from "../state/log-entry.ts";
import { forfeitOf, type PriorQuestion, priorSet } from "../state/past-intervals.ts";
import { NEW_PG, newerHistory, type PgInfo } from "../state/pg-info.ts";
import {
  chooseRoster,
  findAuthority,
  findRemains,
  isWhole,
  type Roster,
} from "./authoritative-log.ts";
import type { AdoptedLog } from "./merge-log.ts";

/** Between two looks at what keeps a PG from going on, if no map comes meanwhile. */
const LOOK_AGAIN_MS = 1_000;

export interface PeeringParts {
  readonly host: PgHost;
  readonly copy: PgCopy;
  readonly writer: CopyWriter;
  readonly interval: Interval;
  /** For how long a primary before may still read by what this copy granted it (O2). */
  leaseLeftMs(): number;
  /**
   * Who says by itself that it has a copy. What was created and given away before anything was written in it is in no interval
   * that anybody needs to remember, and yet only who had it then has a whole copy.
   */
  readonly holders?: ReadonlySet<OsdId>;
}

export interface Agreement {
  readonly roster: Roster;
  readonly infos: ReadonlyMap<OsdId, PgInfo>;
  /** From then on no earlier primary can read any more. */
  readonly leasesEndMs: number;
}

export type Trouble =
  /** Who has to come back first. */
  | { readonly type: "down"; readonly awaited: ReadonlySet<OsdId> }
  /** No copy is known that has everything. */
  | { readonly type: "incomplete" };

/** Returns when log and roster are agreed; throws IntervalOver. `told` hears what it waits for. */
export async function agree(
  parts: PeeringParts,
  told: (trouble: Trouble | undefined) => void,
): Promise<Agreement> {
  const { host, copy, interval } = parts;
  for (;;) {
    let gathered = await gather(parts, told);
    let authority = findAuthority(gathered.infos, host.self);
    if (authority === undefined) {
      const { isGiven, away } = forfeitOf(priorQuestion(parts));
      if (!isGiven || away.size > 0) {
        told(isGiven ? { type: "down", awaited: away } : { type: "incomplete" });
        await anotherMap(parts);
        continue;
      }
      // Somebody who has not been a member for long may have more than those who are.
      gathered = await gather({ ...parts, holders: new Set(upOsds(host)) }, told);
      authority = findRemains(gathered.infos, host.self);
      if (![...gathered.infos.values()].some(isWhole)) {
        await takeForWhole(parts, authority);
        continue;
      }
    }
    told(undefined);
    const roster = chooseRoster(gathered.infos, authority, interval.situation);
    if (!isServing(roster, interval)) {
      host.askPgTemp(copy.pg, roster.acting);
      await interval.pause(LOOK_AGAIN_MS);
      continue;
    }
    const { lastUpdate } = present(gathered.infos.get(authority), "the info of the authority");
    if (authority !== host.self && !isSameVersion(lastUpdate, copy.log.head)) {
      const log = await fetchLog(parts, authority);
      if (log === undefined) continue;
      await takeOver(parts, log);
    }
    return { roster, ...gathered };
  }
}

/** No copy has everything, by an operator's word, so the PG goes on with that one. */
async function takeForWhole(
  { host, copy, writer, interval }: PeeringParts,
  osd: OsdId,
): Promise<void> {
  if (osd === host.self) {
    host.log.warn(
      `PG ${copy.name}: no OSD has a whole copy any more, and those that did were given up; it goes on with what is here`,
    );
    await interval.until(writer.write(copy.takeForWhole()));
    return;
  }
  host.askPgTemp(copy.pg, [osd]);
  await interval.pause(LOOK_AGAIN_MS);
}

function priorQuestion({ host: { map }, copy }: PeeringParts): PriorQuestion {
  return { map, history: copy.info.history, intervals: copy.info.pastIntervals };
}

interface Gathered {
  readonly infos: Map<OsdId, PgInfo>;
  readonly leasesEndMs: number;
}

/** What everybody has who could have taken part in a write that was acknowledged. */
async function gather(
  parts: PeeringParts,
  told: (trouble: Trouble | undefined) => void,
): Promise<Gathered> {
  const { host, copy, writer, interval, leaseLeftMs, holders = new Set() } = parts;
  await interval.until(writer.settled());
  /** Undefined: it has no copy. */
  const infos = new Map<OsdId, PgInfo | undefined>();
  let leasesEndMs = host.clock.nowMs() + leaseLeftMs();
  for (;;) {
    const { history } = copy.info;
    const prior = priorSet(priorQuestion(parts));
    const { up, acting } = interval.situation;
    const asked = new Set([...membersOf(up), ...membersOf(acting), ...prior.asked, ...holders]);
    asked.delete(host.self);
    const unheard = [...asked].filter((osd) => !infos.has(osd));
    const answers = await Promise.all(
      unheard.map(async (osd) => {
        const { sender } = host;
        const question = { type: "askInfo", sender, pg: copy.pg, since: interval.since } as const;
        return [osd, await host.ask(interval, osd, question, "info")] as const;
      }),
    );
    let merged = history;
    for (const [osd, answer] of answers) {
      if (answer === undefined) continue;
      const { info, leaseLeftMs: left } = answer.message;
      leasesEndMs = Math.max(leasesEndMs, host.clock.nowMs() + left);
      infos.set(osd, info);
      if (info !== undefined) merged = newerHistory(merged, info.history);
    }
    const isNews = merged.started > history.started || merged.clean > history.clean;
    if (isNews) copy.set({ history: merged });
    const isWaiting = prior.awaited.size > 0 && !isNews;
    if (isWaiting) {
      told({ type: "down", awaited: prior.awaited });
      await anotherMap({ host, interval });
      // What was heard may be of processes that are gone by now.
      infos.clear();
      continue;
    }
    const hasAll = [...asked].every((osd) => infos.has(osd) || !isUp(host, osd));
    if (!hasAll || isNews) continue;
    // While a PG is being made, who has no copy lacks nothing.
    const isNew = pgEntry(host.map.creating, copy.pg) !== undefined && copy.log.head.number === 0;
    const heard = [...infos].flatMap(([osd, info]) => {
      if (info !== undefined) return [[osd, info] as const];
      return isNew ? [[osd, NEW_PG] as const] : [];
    });
    const all = new Map([[host.self, copy.info], ...heard]);
    return {
      infos: all,
      leasesEndMs: oldPrimariesAnswered(copy, infos, host.self) ? 0 : leasesEndMs,
    };
  }
}

/**
 * A primary that knows of the new interval reads no more, so nobody needs to wait for its lease (O2). That holds for those before
 * the last active interval as well: it may have ended while it still waited for their leases.
 */
function oldPrimariesAnswered(
  { info: { pastIntervals } }: PgCopy,
  heard: ReadonlyMap<OsdId, unknown>,
  self: OsdId,
): boolean {
  return pastIntervals.every(({ primary }) => primary === self || heard.has(primary));
}

export interface FetchedLog extends AdoptedLog {
  readonly counts: PgInfo["counts"];
  readonly duplicates: readonly Duplicate[];
}

/**
 * The peer's log from the last entry on that both have, in pages. Undefined if the peer is gone. Entries that only this copy
 * has stand behind that entry, wherever the logs parted.
 */
export async function fetchLog(
  { host, copy, interval }: Pick<PeeringParts, "host" | "copy" | "interval">,
  from: OsdId,
): Promise<FetchedLog | undefined> {
  const about = { sender: host.sender, pg: copy.pg, since: interval.since };
  let after: ObjectVersion = copy.log.head;
  let base: ObjectVersion | undefined;
  const entries: LogEntry[] = [];
  for (;;) {
    const answer = await host.ask(interval, from, { type: "askLog", ...about, after }, "log");
    if (answer === undefined) return undefined;
    const { message } = answer;
    if (base === undefined && !copy.log.reaches(message.base)) {
      // The logs parted earlier than versions tell: look for a common entry further back.
      const earlier = copy.log.newestUpTo(message.base);
      assert(
        earlier !== undefined && compareVersions(earlier, after) < 0,
        `PG ${copy.name}: the logs of this OSD and osd.${from} have nothing in common`,
      );
      after = earlier;
      continue;
    }
    base ??= message.base;
    entries.push(...message.entries);
    if (message.end !== undefined) return { base, entries, ...message.end };
    after = present(entries.at(-1), "an entry in a page that is not the last").version;
  }
}

/** Durable when it resolves. */
export async function takeOver(
  { host, copy, writer }: Pick<PeeringParts, "host" | "copy" | "writer">,
  log: FetchedLog,
): Promise<void> {
  const { rows, removed } = copy.adopt(log, host.clock.nowMs());
  await writer.remove(removed, rows);
}

/** Whether those serve who are to. */
function isServing({ acting }: Roster, { situation }: Interval): boolean {
  const present = membersOf(situation.acting);
  return (
    acting[0] === situation.acting.primary &&
    acting.length === present.length &&
    acting.every((osd) => present.includes(osd))
  );
}

function upOsds(host: PgHost): OsdId[] {
  return [...host.map.osds.keys()].filter((osd) => isUp(host, osd));
}

function isUp({ map }: PgHost, osd: OsdId): boolean {
  return map.osds.get(osd)?.up === true;
}

async function anotherMap({
  host,
  interval,
}: Pick<PeeringParts, "host" | "interval">): Promise<void> {
  await interval.until(host.nextMap(LOOK_AGAIN_MS));
}
