/** In which states the PGs are, as a bar of them all and a legend. Each PG counts once, as the worst that is said of it. */
import { isInState, type PgState, type PgStateName } from "../../../cluster/map/pg-state.ts";
import type { ClusterStatus } from "../../../cluster/message/query.ts";
import { formatCount } from "../../output/amount.ts";
import { type Paint, plain, type Style } from "../../output/color.ts";

/** The marks tell them apart where there are no colours. */
const KINDS = [
  { name: "clean", mark: "#", style: "good" },
  /** All copies are there, and some are on their way to where they belong. */
  { name: "misplaced", mark: "~", style: "moving" },
  /** Too few OSDs have the PG; it has no objects yet that would lack a copy. */
  { name: "undersized", mark: "u", style: "warning" },
  /** Objects lack copies. */
  { name: "degraded", mark: "d", style: "warning" },
  /** Its OSDs agree on what they have; clients wait for a moment. */
  { name: "peering", mark: "p", style: "bad" },
  /** Clients wait until an OSD comes back. */
  { name: "down", mark: "X", style: "bad" },
  { name: "unknown", mark: "?", style: "faint" },
] as const satisfies readonly { name: string; mark: string; style: Style }[];
export type PgKind = (typeof KINDS)[number]["name"];

export type PgKinds = Readonly<Record<PgKind, number>>;

export function pgKinds(states: ClusterStatus["pgStates"]): PgKinds {
  const kinds = Object.fromEntries(KINDS.map(({ name }) => [name, 0])) as Record<PgKind, number>;
  for (const { state, count } of states) kinds[kindOf(state)] += count;
  return kinds;
}

function kindOf(state: PgState): PgKind {
  const isIn = (...names: readonly PgStateName[]): boolean =>
    names.some((name) => isInState(state, name));
  if (state === 0) return "unknown";
  if (isIn("down", "incomplete", "stale", "peered")) return "down";
  if (!isIn("active")) return "peering";
  if (isIn("degraded")) return "degraded";
  if (isIn("undersized")) return "undersized";
  return isIn("clean") ? "clean" : "misplaced";
}

/** How many PGs are in one of these states. */
export function countIn(states: ClusterStatus["pgStates"], names: readonly PgStateName[]): number {
  const those = states.filter(({ state }) => names.some((name) => isInState(state, name)));
  return those.reduce((sum, { count }) => sum + count, 0);
}

/** The bar, `width` wide, and what its marks mean. Whatever there is has a place in it. */
export function pgBarLines(kinds: PgKinds, width: number, paint: Paint = plain): string[] {
  const shown = KINDS.filter(({ name }) => kinds[name] > 0);
  if (shown.length === 0) return ["none"];
  const total = shown.reduce((sum, { name }) => sum + kinds[name], 0);
  const room = width - "[]".length;
  const widths = shown.map(({ name }) => Math.max(1, Math.floor((kinds[name] * room) / total)));
  // What rounding leaves over, or took too much, is nowhere seen as little as in the largest part.
  const largest = widths.indexOf(Math.max(...widths));
  widths[largest] = (widths[largest] ?? 0) + room - widths.reduce((sum, each) => sum + each, 0);
  const bar = shown.map(({ mark, style }, at) => paint(style, mark.repeat(widths[at] ?? 0)));
  const legend = shown.map(
    ({ name, mark, style }) => `${paint(style, mark)} ${formatCount(kinds[name])} ${name}`,
  );
  return [`[${bar.join("")}]`, legend.join("  ")];
}
