/** Fixture for command tests: two racks of two hosts with two OSDs each, and two pools. */
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { isOsd } from "../../../cluster/map/placement.ts";
import { validateMap } from "../../../cluster/map/validate.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { applyCommand } from "../../../controller/commands/apply-command.ts";
import type {
  CommandContext,
  CommandResult,
  PgReport,
} from "../../../controller/commands/command-context.ts";
import type { Rejection } from "../../../controller/edit/edit.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import type { Tree } from "../../cluster/map/placement-fixture.ts";

export const TREE: Tree = { racks: 2, hosts: 2, osds: 2 };

export const MAP: OsdMap = buildOsdMap(TREE, {
  pools: [
    { pgNum: 8, name: "rbd" },
    { pgNum: 4, name: "data", size: 2, minSize: 1 },
  ],
});

export const osds = (...ids: number[]) => ids.map(osdId);
export const pg = (pool: number, seed: number) => ({ pool: poolId(pool), seed });

export function makeContext(given: Partial<CommandContext> = {}): CommandContext {
  return {
    wallMs: 1_000_000,
    force: false,
    stats: { reports: () => [], remappedAt: epoch(0) },
    settings: { poolDefaultSize: 3, poolDeleteAllowed: false, pgsPerOsdMax: 250 },
    findUndoEntries: () => undefined,
    ...given,
  };
}

type Success = Exclude<CommandResult, Rejection>;

/** Runs a command that must succeed. */
export function runCommand(
  pending: OsdMap,
  command: Command,
  context: Partial<CommandContext> = {},
): Success {
  const result = applyCommand(pending, command, makeContext(context));
  if (result.type === "rejected") throw new Error(`${result.code}: ${result.message}`);
  const problems = validateMap(result.map);
  if (problems.length > 0) throw new Error(problems.join("; "));
  return result;
}

export function runRejected(
  pending: OsdMap,
  command: Command,
  context: Partial<CommandContext> = {},
): Omit<Rejection, "type"> {
  const result = applyCommand(pending, command, makeContext(context));
  if (result.type === "edit") throw new Error(`expected a rejection, got: ${result.description}`);
  const { code, message } = result;
  return { code, message };
}

/** Runs a command that must be a no-op, and returns its message. */
export function runNoOp(
  pending: OsdMap,
  command: Command,
  context: Partial<CommandContext> = {},
): string {
  const { map, description } = runCommand(pending, command, context);
  if (map !== pending) throw new Error(`expected a no-op, got: ${description}`);
  return description;
}

/** An active+clean report for every PG, with optional overrides. */
export function cleanReports(
  map: OsdMap,
  overrides: (report: PgReport) => Partial<PgReport> = () => ({}),
): PgReport[] {
  const placement = placementOf(map);
  return [...map.pools].flatMap(([pool, { pgNum }]) =>
    Array.from({ length: pgNum }, (_, seed) => {
      const report: PgReport = {
        pg: { pool, seed },
        state: pgState("active", "clean"),
        up: placement.pgToUp({ pool, seed }).osds.filter(isOsd),
        acting: placement.pgToActing({ pool, seed }).osds.filter(isOsd),
        epoch: epoch(map.epoch),
      };
      return { ...report, ...overrides(report) };
    }),
  );
}
