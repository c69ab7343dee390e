/**
 * The command that sets a pool's target pg_num and its autoscale mode. core/pg-scaling.ts then
 * approaches the target in steps.
 */
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { scalingOf } from "../../cluster/map/pool-info.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import { edit, type Rejection, rejected } from "../edit/edit.ts";
import type { CommandContext, CommandResult, CommandSettings } from "./command-context.ts";
import { isRejection } from "./format.ts";
import { checkPgNum, findPool, formatPgNumHint, type Pool } from "./pool.ts";

export function poolScale(
  pending: OsdMap,
  command: CommandOf<"poolScale">,
  { settings }: Pick<CommandContext, "settings">,
): CommandResult {
  const pool = findPool(pending, command.name);
  if (isRejection(pool)) return pool;
  const changes = [
    ...(command.pgNum === undefined ? [] : [`pg_num ${command.pgNum}`]),
    ...(command.autoscale === undefined
      ? []
      : [`pg_autoscale_mode ${command.autoscale ? "on" : "off"}`]),
  ].join(", ");
  if (changes === "") {
    return rejected("INVALID", "no setting specified; settings: pg_num, pg_autoscale_mode");
  }
  const current = scalingOf(pending, pool.id);
  const { pgNum: pgNumTarget = current.pgNumTarget, autoscale = current.autoscale } = command;
  if (pgNumTarget === current.pgNumTarget && autoscale === current.autoscale) {
    return edit(pending, `pool "${command.name}" already has ${changes}`);
  }
  const error = checkTarget(pending, pool, pgNumTarget, settings);
  if (error !== undefined) return error;
  const poolScaling = new Map(pending.poolScaling).set(pool.id, { pgNumTarget, autoscale });
  const hint = command.pgNum === undefined ? "" : formatPgNumHint(command.pgNum);
  const description = `set ${changes} on pool "${command.name}"`;
  return edit({ ...pending, poolScaling }, hint === "" ? description : `${description} (${hint})`);
}

/** A target between pg_num and the current target is valid, and stops the splitting earlier. */
function checkTarget(
  map: OsdMap,
  { id, info, settings }: Pool,
  pgNum: number,
  { pgsPerOsdMax }: CommandSettings,
): Rejection | undefined {
  if (pgNum < info.pgNum) {
    const problem = `cannot decrease pg_num from ${info.pgNum} to ${pgNum}`;
    return rejected("INVALID", `${problem}: PGs can be split but not merged`);
  }
  const addedCount = pgNum - scalingOf(map, id).pgNumTarget;
  if (addedCount <= 0) return undefined;
  return checkPgNum(map, { pgNum, addedCount, size: settings.size }, pgsPerOsdMax);
}
