/** Which pools the controller may move to SSDs, and the rules that it uses (invariant C16). */
import type { PoolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import {
  FS_APPLICATION,
  FS_POOL_NAME,
  GATEWAY_POOL_NAMES,
} from "../../../cluster/map/pool-info.ts";
import type { Command, CommandOf } from "../../../cluster/message/command.ts";

/** Appended to a rule's name to name the controller's copy of it, which takes only SSDs. */
export const SSD_RULE_SUFFIX = "_auto_ssd";
/** In place of a rule's name, returns a pool to the default rule and to automatic placement. */
export const AUTOMATIC_RULE = "auto";

/** The pool of the file systems also holds their data, unless they have a data pool. */
export function isMetadataPool({ poolSettings }: OsdMap, name: string): boolean {
  if (name !== FS_POOL_NAME) return name === GATEWAY_POOL_NAMES.index;
  return [...poolSettings.values()].some(
    (other) => other.application === FS_APPLICATION && other.name !== name,
  );
}

/** Records that a command has chosen a pool's rule, even its current one, or has undone a move. */
export function pinChosenRules(before: OsdMap, after: OsdMap, command: Command): OsdMap {
  const choice = command.type === "poolCreate" || command.type === "poolSet" ? command : undefined;
  const pinnedPools = new Set<PoolId>();
  for (const [id, { name, rule }] of after.poolSettings) {
    const chosen = choice?.name === name ? chosenPlacementOf(choice) : undefined;
    if (chosen === AUTOMATIC_RULE) continue;
    const isChosen = chosen !== undefined || rule !== (before.poolSettings.get(id)?.rule ?? rule);
    const isMovable =
      name === GATEWAY_POOL_NAMES.index || name === FS_POOL_NAME || after.erasureProfiles.has(id);
    if (after.pinnedPools.has(id) || (isChosen && isMovable)) pinnedPools.add(id);
  }
  return pinnedPools.size === after.pinnedPools.size ? after : { ...after, pinnedPools };
}

/** A failure domain alone leaves the number of fragments in each to the controller. */
function chosenPlacementOf(command: CommandOf<"poolCreate" | "poolSet">) {
  const { rule, failureDomain, fragmentsPerDomain } = command;
  return fragmentsPerDomain ?? (failureDomain === undefined ? rule : AUTOMATIC_RULE);
}
