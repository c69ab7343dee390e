/** "Did you mean" suggestions for misspelled names. */

import { OperationError } from "../../cluster/base/operation-error.ts";
import { closestName } from "../../cluster/config/config-reader.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { Command } from "../../cluster/message/command.ts";
import { shadowIdsOf } from "../../crush/map/classes.ts";
import { TUNABLES_PROFILES } from "../../crush/map/tunables.ts";
import type { CrushMap } from "../../crush/map/types.ts";

/**
 * For each command field that names an existing pool, rule or CRUSH item, lists the valid names.
 */
const CANDIDATES_BY_FIELD: Readonly<Record<string, (map: OsdMap) => Iterable<string>>> = {
  name: (map) => [...poolNames(map), ...map.crush.ruleNames.values()],
  from: (map) => [...poolNames(map), ...itemNames(map.crush)],
  rule: ({ crush }) => crush.ruleNames.values(),
  root: ({ crush }) => itemNames(crush),
  parent: ({ crush }) => itemNames(crush),
  item: ({ crush }) => itemNames(crush),
  first: ({ crush }) => itemNames(crush),
  second: ({ crush }) => itemNames(crush),
  bucketType: ({ crush }) => crush.typeNames.values(),
  failureDomain: ({ crush }) => crush.typeNames.values(),
  deviceClass: ({ crush }) => crush.classNames.values(),
  profile: () => TUNABLES_PROFILES.keys(),
};

/** Suggests corrections for the names in a command that the controller rejected with NOT_FOUND. */
export function suggestNames(map: OsdMap, command: Command): string | undefined {
  const found: string[] = [];
  for (const [field, value] of Object.entries(command)) {
    const known = CANDIDATES_BY_FIELD[field]?.(map);
    if (known === undefined || typeof value !== "string") continue;
    const names = [...known];
    const suggestion = names.includes(value) ? undefined : suggestName(value, names);
    if (suggestion !== undefined) found.push(suggestion);
  }
  return found.length === 0 ? undefined : found.join(", ");
}

/** Formats a not-found error: `no such pool "rbdd" (did you mean rbd?); pools: rbd, data`. */
export function formatUnknownName(
  { kind, plural = `${kind}s` }: { readonly kind: string; readonly plural?: string },
  name: string,
  known: readonly string[],
): string {
  const suggestion = suggestName(name, known);
  const hint = suggestion === undefined ? "" : ` (did you mean ${suggestion}?)`;
  const shown = known.slice(0, MAX_LISTED_NAMES).join(", ");
  const more =
    known.length > MAX_LISTED_NAMES ? ` and ${known.length - MAX_LISTED_NAMES} more` : "";
  const others = known.length === 0 ? `there are no ${plural}` : `${plural}: ${shown}${more}`;
  return `no such ${kind} "${name}"${hint}; ${others}`;
}

const MAX_LISTED_NAMES = 10;

/** Anagrams are checked first: a transposition is the most common typo but has edit distance 2. */
function suggestName(name: string, known: readonly string[]): string | undefined {
  const letters = (text: string): string => [...text].sort().join("");
  return known.find((each) => letters(each) === letters(name)) ?? closestName(name, known);
}

function poolNames({ poolSettings }: OsdMap): string[] {
  return [...poolSettings.values()].map(({ name }) => name);
}

/** Omits the shadow buckets, which CRUSH generates for each device class. */
function itemNames(crush: CrushMap): string[] {
  const shadows = shadowIdsOf(crush);
  return [...crush.itemNames].flatMap(([id, name]) => (shadows.has(id) ? [] : [name]));
}

export function unknownNameError(kind: string, name: string, known: readonly string[]) {
  return new OperationError("NOT_FOUND", formatUnknownName({ kind }, name, known));
}
