/**
 * Dispatches operator commands. A command is a pure function from the pending map to a new map.
 *
 * The result is validated here for all commands. A rejected command changes nothing, and a command
 * without effect returns the pending map itself.
 */

import { hasSameContent } from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { validateMap } from "../../cluster/map/validate.ts";
import {
  type Command,
  type CommandName,
  type CommandOf,
  FORCE_ADVICE,
} from "../../cluster/message/command.ts";
import { rejected } from "../edit/edit.ts";
import { recordOverrides } from "../edit/pool-overrides.ts";
import type { CommandContext, CommandResult } from "./command-context.ts";
import {
  crushCreateRule,
  crushRemoveDeviceClass,
  crushRemoveRule,
  crushSetDeviceClass,
  crushSetMap,
  crushTunables,
} from "./crush-map.ts";
import {
  crushAdd,
  crushAddBucket,
  crushLink,
  crushMove,
  crushRemove,
  crushRename,
  crushReweight,
  crushSwap,
  crushUnlink,
} from "./crush-tree.ts";
import { osdDrain, osdOutOrDrain } from "./drain.ts";
import { featureEnable } from "./features.ts";
import { blocklistAdd, blocklistRemove, flagSet, flagUnset, ratiosSet } from "./flags.ts";
import { formatList } from "./format.ts";
import { dropOversizedMappings } from "./layout-rules.ts";
import { maintenanceEnter, maintenanceExit } from "./maintenance.ts";
import { osdDestroy, osdLost, osdNew, osdPurge } from "./osd-lifecycle.ts";
import { osdDown, osdIn, osdPrimaryAffinity, osdRebuild, osdReweight } from "./osd-marks.ts";
import { osdHandOver, osdReplace } from "./osd-replace.ts";
import { osdOkToStop, osdSafeToDestroy } from "./osd-safety.ts";
import {
  lostPgsClear,
  pgDeclareLost,
  pgRecreate,
  pgTempClear,
  upmapItemsRemove,
  upmapItemsSet,
  upmapRemove,
  upmapSet,
} from "./pg.ts";
import { planApply, planClosePool, planRemovePool, planStop } from "./plan.ts";
import { poolCreate, poolDelete, poolRename, poolSet } from "./pool.ts";
import { findPoolHazards } from "./pool-hazards.ts";
import { poolScale } from "./pool-scale.ts";
import { undoEpoch } from "./undo-epoch.ts";

type Handler<Name extends CommandName> = (
  pending: OsdMap,
  command: CommandOf<Name>,
  context: CommandContext,
) => CommandResult;

const HANDLERS: { readonly [Name in CommandName]: Handler<Name> } = {
  osdNew,
  osdIn,
  osdOut: osdOutOrDrain,
  osdDrain,
  osdRebuild,
  osdDown,
  osdReweight,
  osdPrimaryAffinity,
  osdDestroy,
  osdPurge,
  osdLost,
  osdReplace,
  osdHandOver,
  osdSafeToDestroy,
  osdOkToStop,
  poolCreate,
  poolDelete,
  poolRename,
  poolSet,
  poolScale,
  crushAddBucket,
  crushAdd,
  crushMove,
  crushLink,
  crushUnlink,
  crushRemove,
  crushRename,
  crushSwap,
  crushReweight,
  crushSetDeviceClass,
  crushRemoveDeviceClass,
  crushCreateRule,
  crushRemoveRule,
  crushTunables,
  crushSetMap,
  flagSet,
  flagUnset,
  ratiosSet,
  blocklistAdd,
  blocklistRemove,
  upmapSet,
  upmapRemove,
  upmapItemsSet,
  upmapItemsRemove,
  pgTempClear,
  pgRecreate,
  pgDeclareLost,
  lostPgsClear,
  undo: undoEpoch,
  featureEnable,
  maintenanceEnter,
  maintenanceExit,
  planApply,
  planStop,
  planClosePool,
  planRemovePool,
};

export function applyCommand(
  pending: OsdMap,
  command: Command,
  context: CommandContext,
): CommandResult {
  // The table guarantees that the handler matches the command type.
  const handler = HANDLERS[command.type] as Handler<CommandName>;
  const result = handler(pending, command, context);
  if (result.type === "rejected") return result;
  const edited = recordOverrides(pending, result.map, command);
  if (edited === pending) return result;
  const map = dropOversizedMappings(edited);
  const problems = findNewProblems(pending, map);
  if (problems.length > 0)
    return rejected("INVALID", `the resulting map would be invalid: ${formatList(problems)}`);
  // A purge removes an OSD that is already down, and has its own confirmation. A plan removes only
  // an empty pool.
  const hazards =
    context.force || command.type === "osdPurge" || command.type === "planRemovePool"
      ? []
      : findPoolHazards(pending, map, context.stats);
  if (hazards.length > 0) return rejected("UNSAFE", formatList(hazards) + FORCE_ADVICE);
  return { ...result, map: hasSameContent(pending, map) ? pending : map };
}

/** Ignores existing problems, since the command may be an attempt to repair them. */
function findNewProblems(pending: OsdMap, map: OsdMap): string[] {
  const problems = validateMap(map);
  if (problems.length === 0) return problems;
  const before = new Set(validateMap(pending));
  return problems.filter((problem) => !before.has(problem));
}
