/**
 * After the faults: waits until every PG is clean, then reads every object, lists them all, and compares the disks of all
 * members. Says on the way what it waits for, which is the last thing that a run that never gets there shows.
 */
import type { ClusterClient, ObjectAddress } from "../../../cluster/client/cluster-client.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf, situationOf } from "../../../cluster/map/pg-interval.ts";
import { pgEntry } from "../../../cluster/map/pg-table.ts";
import { formatVersion } from "../../../cluster/message/object-version.ts";
import { IntervalOver } from "../../../osd/pg/backend/interval.ts";
import { pause, retried } from "../controller/daemon.ts";
import type { SimEnv } from "../process.ts";
import { type Asked, connect, operated, poolOf } from "./client.ts";
import type { ObjectHistory } from "./object-history.ts";
import { READING } from "./random-operation.ts";
import { differenceIn, pgsOf } from "./replicas.ts";
import type { Seat } from "./seat.ts";

const AGAIN_MS = 250;
const PAGE = 3;
/** Before an object that nobody seems to have is given up. */
const SEARCH_MS = 3_000;

export interface AuditOptions {
  readonly coordinator: string;
  readonly poolName: string;
  readonly objects: readonly string[];
  readonly seats: readonly Seat[];
  readonly history: ObjectHistory;
  readonly isOver: () => boolean;
  /** Undefined when nobody changes anything any more. */
  readonly whyNotYet: () => string | undefined;
  /** Replicas may differ until a scrub has found it. */
  readonly hasRotten: () => boolean;
  readonly violated: (reason: string) => void;
  readonly done: () => void;
}

export async function runAudit(env: SimEnv<never>, options: AuditOptions): Promise<void> {
  const { coordinator, seats, whyNotYet, violated, done } = options;
  const untilNothing = async (why: () => string | undefined | Promise<string | undefined>) => {
    let said: string | undefined;
    for (;;) {
      if (options.isOver() && whyNotUp(seats) === undefined) await giveUpUnfound(env, options);
      const reason = await why();
      if (reason === undefined) return;
      if (reason !== said) env.log.info(`waits: ${reason}`);
      said = reason;
      await pause(env, AGAIN_MS);
    }
  };
  await untilNothing(() => {
    const busy = whyNotYet();
    return busy && `${busy}; ${whyNotClean(seats) ?? "all PGs are clean"}`;
  });
  await untilNothing(() => whyNotClean(seats));
  const cluster = connect(env, coordinator);
  const pool = await poolOf(env, cluster, options.poolName);
  const asked = { cluster, pool, history: options.history };
  await readAll(env, asked, options);
  const difference = async (): Promise<string | undefined> => {
    const map = seats[0]?.running?.osd.map;
    return map === undefined ? "the first OSD does not run" : await differenceIn(map, seats);
  };
  await untilNothing(() => whyNotClean(seats));
  if (options.hasRotten()) await untilNothing(difference);
  const found = await difference();
  if (found !== undefined) violated(`replicas differ although their PG is clean: ${found}`);
  done();
}

/** Every object is there or not, and the listing says the same. */
async function readAll(
  env: SimEnv<never>,
  asked: Asked,
  { objects, violated }: AuditOptions,
): Promise<void> {
  const found: string[] = [];
  for (const object of objects) {
    const outcome = await operated(env, asked, { object, operation: READING });
    if (outcome === undefined) violated(`${object} cannot be read although every OSD is up`);
    if (outcome?.type === "done") found.push(object);
  }
  const listed = await retried(env, () => namesIn(asked.cluster, asked.pool));
  const [expected, names] = [found, listed].map((each) => [...each].sort().join(" "));
  if (names !== expected) violated(`there are ${expected}, and the listing says ${names}`);
}

async function namesIn(cluster: ClusterClient, pool: ObjectAddress["pool"]): Promise<string[]> {
  const names: string[] = [];
  let page = await cluster.list(pool, { limit: PAGE });
  for (;;) {
    names.push(...page.objects.map(({ name }) => name));
    if (page.cursor === undefined) return names;
    page = await cluster.list(pool, { limit: PAGE, cursor: page.cursor });
  }
}

/**
 * What an operator does about objects of which no OSD has what was written last, when all are there and nobody else can help. It
 * takes a disk that was damaged; and it takes nothing that was acknowledged, as the histories show.
 */
async function giveUpUnfound(env: SimEnv<never>, options: AuditOptions): Promise<void> {
  const { seats, history, hasRotten, violated } = options;
  for (const { running } of seats) {
    for (const { leader, copy } of running?.osd.pgs ?? []) {
      if (leader === undefined || leader.unfoundCount === 0) continue;
      await pause(env, SEARCH_MS);
      if (running?.osd.pgs.get(copy.pg)?.leader !== leader) continue;
      const { unfound } = leader;
      if (unfound.length === 0) continue;
      if (!hasRotten()) violated(`nobody has ${unfound.join(", ")}, and no disk was damaged`);
      for (const object of unfound) history.givenUp(object);
      try {
        env.log.info(await leader.order("revert-unfound"));
      } catch (error) {
        if (!(error instanceof IntervalOver)) throw error;
      }
    }
  }
}

function whyNotUp(seats: readonly Seat[]): string | undefined {
  const newest = Math.max(...seats.map(({ running }) => running?.osd.map.epoch ?? 0));
  for (const { osd, running } of seats) {
    if (running?.osd.isUp !== true) return `osd.${osd} is not up`;
    if (running.osd.map.epoch !== newest) return `osd.${osd} has an old map`;
  }
  return undefined;
}

function whyNotClean(seats: readonly Seat[]): string | undefined {
  const notUp = whyNotUp(seats);
  if (notUp !== undefined) return notUp;
  const map = seats[0]?.running?.osd.map;
  if (map === undefined) return "there is no map";
  for (const pg of pgsOf(map)) {
    const situation = situationOf(map, pg);
    const primary = situation?.acting.primary;
    const leader = seats.find(({ osd }) => osd === primary)?.running?.osd.pgs.get(pg)?.leader;
    if (leader?.phase === "active" && leader.isClean) continue;
    const members = situation && membersOf(situation.acting).join(",");
    const { phase, mending, trouble } = leader ?? {};
    const isCreating = pgEntry(map.creating, pg) !== undefined;
    const state = [phase ?? "without a primary", mending, trouble?.type, isCreating && "creating"];
    const what = state.filter(Boolean).join(", ");
    const copies = seats.flatMap((seat) => copyOf(seat, pg) ?? []).join("; ");
    return `PG ${formatPgId(pg)} of [${members}] is ${what}; ${copies}`;
  }
  return undefined;
}

function copyOf({ osd, running }: Seat, pg: PgId): string | undefined {
  const copy = running?.osd.pgs.get(pg)?.copy;
  if (copy === undefined) return undefined;
  const { lastUpdate, logTail, backfilledTo, started, since, history, pastIntervals } = copy.info;
  const past = pastIntervals.map(({ first, last, acting }) => `${first}-${last} [${acting}]`);
  return [
    `osd.${osd} has ${formatVersion(logTail)} to ${formatVersion(lastUpdate)}`,
    ...(backfilledTo === undefined ? [] : ["not whole"]),
    ...Array.from(copy.missing, ({ object, need }) => `misses ${object} ${formatVersion(need)}`),
    `started ${started}, since ${since}, history ${history.started} ${history.clean}`,
    `past ${past.join(" ") || "none"}`,
  ].join(", ");
}
