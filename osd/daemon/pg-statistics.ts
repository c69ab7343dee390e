/** What an OSD tells the controller of the PGs that it leads: their states in Ceph's words, and how many copies lack. */
import type { Epoch } from "../../cluster/base/ids.ts";
import { isSameRow, membersOf } from "../../cluster/map/pg-interval.ts";
import { type PgStateName, pgState } from "../../cluster/map/pg-state.ts";
import type { PgStat } from "../../cluster/message/osd-report.ts";
import type { PgMember } from "../pg/backend/pg-peer.ts";
import type { Leader } from "../pg/primary.ts";
import type { PgCopy } from "../pg/state/local-pg.ts";
import { positionsOfPg } from "../store/position.ts";

export interface LedPg {
  readonly copy: PgCopy;
  readonly leader: Leader;
  readonly isCreating: boolean;
}

export function statOfPg(led: LedPg): Omit<PgStat, "sequence"> {
  const { copy, leader } = led;
  const { up, acting } = leader.interval.situation;
  const { counts, history } = copy.info;
  const lacking = copiesLacking(led);
  return {
    pg: copy.pg,
    state: pgState(...statesOf(led, lacking)),
    up: membersOf(up),
    acting: membersOf(acting),
    lastClean: lastClean(led, history.clean),
    objects: Math.max(0, counts.objects),
    bytes: Math.max(0, counts.bytes),
    ...lacking,
    unfound: leader.unfoundCount,
    scrubErrors: leader.scrubbing?.errorCount ?? 0,
  };
}

/** Of a PG that nobody has written to, nothing before is needed. */
function lastClean({ isCreating, leader }: LedPg, clean: Epoch): Epoch {
  return isCreating ? leader.interval.since : clean;
}

function statesOf({ leader, isCreating }: LedPg, { degraded, misplaced }: Lacking): PgStateName[] {
  const { acting, up, size } = leader.interval.situation;
  const { phase, trouble, mending } = leader;
  const states: PgStateName[] = [phase];
  if (isCreating) states.push("creating");
  if (trouble !== undefined) states.push(trouble.type);
  if (phase === "peering" || phase === "activating") return states;
  if (leader.isClean) states.push("clean");
  if (membersOf(acting).length < size) states.push("undersized");
  if (degraded > 0) states.push("degraded");
  if (misplaced > 0) states.push("misplaced");
  if (!isSameRow(membersOf(acting), membersOf(up))) states.push("remapped");
  if (mending === "recovery") states.push("recovering");
  if (mending === "backfill") states.push("backfilling");
  if (mending === "backfill_wait") states.push("backfill_wait");
  if (leader.isRecoveryTooFull) states.push("recovery_toofull");
  if (leader.isTargetTooFull) states.push("backfill_toofull");
  if (leader.unfoundCount > 0) {
    states.push(targetsOf(leader).length > 0 ? "backfill_unfound" : "recovery_unfound");
  }
  const { scrubbing } = leader;
  if ((scrubbing?.errorCount ?? 0) > 0) states.push("inconsistent");
  if (scrubbing?.running !== undefined) states.push("scrubbing");
  if (scrubbing?.running?.isDeep) states.push("deep");
  if (scrubbing?.running?.forces) states.push("repair");
  return states;
}

/** Who is filled, or was, and does not serve yet. */
function targetsOf({ interval, members }: Leader): PgMember[] {
  const serving = membersOf(interval.situation.acting);
  return members.filter(({ osd }) => !serving.includes(osd));
}

/** Degraded: there are fewer copies than there should be. Misplaced: there are enough, and not where they belong. */
type Lacking = Pick<PgStat, "degraded" | "misplaced">;

function copiesLacking({ copy, leader }: LedPg): Lacking {
  const { acting, size } = leader.interval.situation;
  const objects = Math.max(0, copy.info.counts.objects);
  let degraded = copy.missing.size;
  for (const { missing } of leader.members) degraded += missing.size;
  const unfilled = targetsOf(leader)
    .map((member) => objects * shareUnfilled(copy, leader, member))
    .sort((left, right) => left - right);
  const lackingCount = Math.max(0, size - membersOf(acting).length);
  // Each target that is being filled makes up for one copy that lacks, as far as it is filled.
  const toCome = unfilled.slice(0, lackingCount);
  degraded += toCome.reduce((sum, count) => sum + count, (lackingCount - toCome.length) * objects);
  const misplaced = unfilled.slice(lackingCount).reduce((sum, count) => sum + count, 0);
  return { degraded: Math.ceil(degraded), misplaced: Math.ceil(misplaced) };
}

/** By how much of the range of positions is left. */
function shareUnfilled({ pg }: PgCopy, { interval }: Leader, { backfilledTo }: PgMember): number {
  if (backfilledTo === undefined) return 0;
  const { from, until } = positionsOfPg(pg, interval.situation.pgNum);
  const start = wordOf(from);
  const end = until === undefined ? 2 ** 32 : wordOf(until);
  const reached = backfilledTo.byteLength === 0 ? start : wordOf(backfilledTo);
  return Math.min(1, Math.max(0, (end - reached) / (end - start)));
}

function wordOf(position: Uint8Array): number {
  return Buffer.from(position).readUInt32BE();
}
