/** What changed between two looks at a cluster, for whoever reads lines instead of a screen. */
import type { ClusterEvent } from "../../../cluster/coordination/cluster-log.ts";
import type { ClusterStatus } from "../../../cluster/message/query.ts";
import { formatCount, formatTime } from "../../output/amount.ts";
import { harmless } from "../../output/table.ts";
import type { WatchedCluster } from "./cluster-feed.ts";
import { type PgKinds, pgKinds } from "./pg-bar.ts";

/** How all is, in few words. Amounts that change with every object are told, and are no change by themselves. */
export interface State {
  readonly type: "state";
  readonly wallMs: number;
  readonly health: ClusterStatus["health"]["status"];
  readonly checks: readonly string[];
  readonly osds: { readonly count: number; readonly up: number; readonly in: number };
  readonly pgs: PgKinds;
  readonly copies: Record<"wanted" | "missing" | "misplaced", number>;
}

export type Change = State | ({ readonly type: "event" } & ClusterEvent);

/** Of the first look only how all is. */
export function changesBetween(
  before: WatchedCluster | undefined,
  after: WatchedCluster,
  wallMs: number,
): Change[] {
  const state = stateOf(after.status, wallMs);
  if (before === undefined) return [state];
  const last = before.events.at(-1)?.number ?? 0;
  const fresh = after.events.filter(({ number }) => number > last);
  const events = fresh.map(({ wallMs: atMs, level, text }) => {
    return { type: "event", wallMs: atMs, level, text } as const;
  });
  const isSame = essence(stateOf(before.status, wallMs)) === essence(state);
  return isSame ? events : [...events, state];
}

/** One line. */
export function changeLine(change: Change): string {
  const time = formatTime(change.wallMs);
  return `${time}  ${harmless(change.type === "event" ? change.text : stateText(change))}\n`;
}

function stateOf({ health, osds, pgStates, ...status }: ClusterStatus, wallMs: number): State {
  const { copies, degraded, misplaced } = status;
  return {
    type: "state",
    wallMs,
    health: health.status,
    checks: health.checks.filter(({ isMuted }) => !isMuted).map(({ code }) => code),
    osds: { count: osds.count, up: osds.up, in: osds.in },
    pgs: pgKinds(pgStates),
    copies: { wanted: copies, missing: degraded, misplaced },
  };
}

function essence({ health, checks, osds, pgs }: State): string {
  return JSON.stringify([health, checks, osds, pgs]);
}

function stateText({ health, checks, osds, pgs, copies }: State): string {
  const pgText = Object.entries(pgs).flatMap(([name, count]) =>
    count === 0 ? [] : [`${formatCount(count)} ${name}`],
  );
  const { missing, misplaced, wanted } = copies;
  const away = missing + misplaced;
  return [
    [health, ...checks].join(" "),
    `OSDs: ${osds.up} of ${osds.count} up, ${osds.in} in`,
    `PGs: ${pgText.length === 0 ? "none" : pgText.join(", ")}`,
    ...(away === 0 ? [] : [`${formatCount(away)} of ${formatCount(wanted)} copies to recover`]),
  ].join("; ");
}
