/** Helpers for the messages that commands return. */
import type { OsdId } from "../../cluster/base/ids.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import type { Rejection } from "../edit/edit.ts";

const MAX_LISTED = 10;

/** Joins names, truncating long lists: "a, b and 3 more". */
export function formatList(names: readonly string[]): string {
  if (names.length <= MAX_LISTED) return names.join(", ");
  return `${names.slice(0, MAX_LISTED).join(", ")} and ${names.length - MAX_LISTED} more`;
}

/** The suffix of a not-found message: "; pools: rbd, data". */
export function formatChoices(kind: string, names: readonly string[]): string {
  return names.length === 0 ? `; there are no ${kind}` : `; ${kind}: ${formatList(names)}`;
}

export function osdNames(osds: readonly OsdId[]): string {
  return formatList(osds.map((osd) => `osd.${osd}`));
}

export function isOrAre(count: number): string {
  return count === 1 ? "is" : "are";
}

export function suggestCheck(pg: PgId): string {
  return `run "kelp check --pg ${formatPgId(pg)}" to list the affected data`;
}

export function isRejection(value: object): value is Rejection {
  return "type" in value && value.type === "rejected";
}
