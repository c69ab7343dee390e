/** Which pools the controller may move or resize, and which the operator has set (invariants C16, C21). */
import type { PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { FS_APPLICATION, FS_POOL_NAME, GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import type { Command, CommandOf } from "../../cluster/message/command.ts";

/** Appended to a rule's name to name the controller's copy of it, which takes only SSDs. */
export const SSD_RULE_SUFFIX = "_auto_ssd";
/** In place of a rule's name, returns a pool to automatic placement and redundancy. */
export const AUTOMATIC_RULE = "auto";

const REDUNDANCY_FIELDS = ["size", "minSize", "rule"] as const;

/** The pool of the file systems also holds data, unless they have another replicated pool. */
export function isMetadataPool({ poolSettings, erasureProfiles }: OsdMap, name: string): boolean {
  if (name !== FS_POOL_NAME) return name === GATEWAY_POOL_NAMES.index;
  return [...poolSettings].some(
    ([id, other]) =>
      other.application === FS_APPLICATION && other.name !== name && !erasureProfiles.has(id),
  );
}

export function withAutomatic(map: OsdMap, pool: PoolId, isAutomatic: boolean): OsdMap {
  if (map.automaticPools.get(pool) === isAutomatic) return map;
  return { ...map, automaticPools: new Map(map.automaticPools).set(pool, isAutomatic) };
}

/** Whether the command hands a pool's redundancy back to the controller. */
export function isRelease({ rule, size, minSize }: CommandOf<"poolSet">): boolean {
  return rule === AUTOMATIC_RULE && (size ?? minSize) === undefined;
}

/** Records the operator's choices. Setting the current value counts, and so does undoing a change. */
export function recordOverrides(before: OsdMap, after: OsdMap, command: Command): OsdMap {
  // The layouts after a drain are the controller's choice.
  if (command.type === "osdOut" || command.type === "osdDrain") return after;
  let map = pinChosenRules(before, after, command);
  for (const [id, settings] of after.poolSettings) {
    const old = before.poolSettings.get(id);
    if (old === undefined || after.erasureProfiles.has(id)) continue;
    const choice =
      command.type === "poolSet" && command.name === settings.name ? command : undefined;
    const isChosen = REDUNDANCY_FIELDS.some(
      (key) => choice?.[key] !== undefined || old[key] !== settings[key],
    );
    if (choice && isRelease(choice)) map = withAutomatic(map, id, true);
    else if (isChosen && after.automaticPools.has(id)) map = withAutomatic(map, id, false);
  }
  return map;
}

/** Records that a command has chosen a pool's rule, even its current one, or has undone a move. */
function pinChosenRules(before: OsdMap, after: OsdMap, command: Command): OsdMap {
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
