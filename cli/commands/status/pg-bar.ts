/** The PG state bar of `kelp status`. Each PG is counted once, in its most severe category. */

import { formatCount } from "../../../cluster/base/format.ts";
import {
  isInState,
  type PgKind,
  type PgKinds,
  type PgStateName,
} from "../../../cluster/map/pg-state.ts";
import type { ClusterStatus } from "../../../cluster/message/query.ts";
import { type Paint, plain, type Style } from "../../output/text.ts";

/** The symbols distinguish the categories when color is off. */
const KINDS = [
  { name: "clean", symbol: "#", style: "good" },
  { name: "misplaced", symbol: "~", style: "moving" },
  { name: "undersized", symbol: "u", style: "warning" },
  { name: "degraded", symbol: "d", style: "warning" },
  { name: "peering", symbol: "p", style: "bad" },
  { name: "down", symbol: "X", style: "bad" },
  { name: "unknown", symbol: "?", style: "faint" },
] as const satisfies readonly { name: PgKind; symbol: string; style: Style }[];

/** Counts the PGs that are in any of the given states. */
export function countInStates(
  states: ClusterStatus["pgStates"],
  names: readonly PgStateName[],
): number {
  const matching = states.filter(({ state }) => names.some((name) => isInState(state, name)));
  return matching.reduce((sum, { count }) => sum + count, 0);
}

/** Returns the bar and its legend. Every non-empty category gets at least one cell. */
export function formatPgBar(kinds: PgKinds, width: number, paint: Paint = plain): string[] {
  const shown = KINDS.filter(({ name }) => kinds[name] > 0);
  if (shown.length === 0) return ["none"];
  const total = shown.reduce((sum, { name }) => sum + kinds[name], 0);
  const innerWidth = width - "[]".length;
  const widths = shown.map(({ name }) =>
    Math.max(1, Math.floor((kinds[name] * innerWidth) / total)),
  );
  // Give the rounding error to the largest segment, where it is least visible.
  const largest = widths.indexOf(Math.max(...widths));
  widths[largest] =
    (widths[largest] ?? 0) + innerWidth - widths.reduce((sum, each) => sum + each, 0);
  const bar = shown.map(({ symbol, style }, at) => paint(style, symbol.repeat(widths[at] ?? 0)));
  const legend = shown.map(
    ({ name, symbol, style }) => `${paint(style, symbol)} ${formatCount(kinds[name])} ${name}`,
  );
  return [`[${bar.join("")}]`, legend.join("  ")];
}
