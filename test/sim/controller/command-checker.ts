/**
 * Checks operator commands against the map history. An acknowledged command appears exactly once,
 * in the epoch it was acknowledged with, and any other at most once (invariant C2). An immediate
 * undo restores the previous placement (invariant C8).
 */
import { isDeepStrictEqual } from "node:util";
import type { Epoch } from "../../../cluster/base/ids.ts";
import type { EpochRecord } from "../../../cluster/map/epoch-record.ts";
import { diffMaps, sectionOf } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { applyCommand } from "../../../monitor/controller/commands/apply-command.ts";
import type { CommandSettings } from "../../../monitor/controller/commands/command-context.ts";

export interface Undo {
  /** `done` is the epoch of the original change, and `undone` the epoch of its undo. */
  readonly done: Epoch;
  readonly undone: Epoch;
}

/**
 * Counts the PGs whose placement differs before a change and after its undo. Returns undefined if
 * other changes in between make the comparison meaningless. `maps` is indexed by epoch.
 */
function countMovedPgs(
  { done, undone }: Undo,
  maps: readonly OsdMap[],
  records: readonly EpochRecord[],
): number | undefined {
  const before = maps[done - 1];
  const after = maps[undone];
  const undoing = records[undone - 1];
  if (before === undefined || after === undefined || undoing?.causes.length !== 1) return undefined;
  const between = records.slice(done, undone - 1);
  const hasOtherChanges = between.some(({ rows }) =>
    rows.some(({ section }) => sectionOf(section).isUndoable),
  );
  if (hasOtherChanges || !haveSameOsdState(before, after)) return undefined;
  let moved = 0;
  for (const [pool, { pgNum }] of after.pools) {
    for (let seed = 0; seed < pgNum; seed++) {
      const pg = { pool, seed };
      const was = placementOf(before).pgToActing(pg);
      const is = placementOf(after).pgToActing(pg);
      if (!isDeepStrictEqual(was, is)) moved += 1;
    }
  }
  return moved;
}

/** Compares the state that affects placement but that undo does not revert. */
function haveSameOsdState(left: OsdMap, right: OsdMap): boolean {
  const stateOf = ({ osds, pools, pgTemp, primaryTemp }: OsdMap) => ({
    up: [...osds].map(([osd, { up }]) => [osd, up]),
    pools,
    pgTemp,
    primaryTemp,
  });
  return isDeepStrictEqual(stateOf(left), stateOf(right));
}

type CommandResponse =
  | { readonly type: "done"; readonly epoch: Epoch }
  | { readonly type: "refused" };

interface TrackedCommand {
  readonly command: Command;
  /** The latest response. Undefined if there is none, or if a later retry got none. */
  response: CommandResponse | undefined;
}

const OPERATOR_NAME = /^client\./;

export class CommandChecker {
  readonly #settings: CommandSettings;
  readonly #commands = new Map<string, TrackedCommand>();
  duplicateCount = 0;
  undoneCount = 0;

  constructor(settings: CommandSettings) {
    this.#settings = settings;
  }

  get count(): number {
    return [...this.#commands.values()].filter(({ response }) => response?.type === "done").length;
  }

  sent(request: string, command: Command): void {
    if (this.#commands.has(request)) this.duplicateCount += 1;
    this.#commands.set(request, { command, response: undefined });
  }

  responded(request: string, response: CommandResponse): void {
    const tracked = this.#commands.get(request);
    if (tracked !== undefined) tracked.response = response;
  }

  /** Yields violations. `records` starts at epoch 1, and `maps` at epoch 0. */
  *violations(records: readonly EpochRecord[], maps: readonly OsdMap[]): Generator<string> {
    const epochs = new Map<string, Epoch>();
    for (const { epoch, requests } of records) {
      for (const request of requests) {
        const other = epochs.get(request);
        if (other !== undefined) yield `${request} was applied in epochs ${other} and ${epoch}`;
        epochs.set(request, epoch);
      }
    }
    for (const [request, tracked] of this.#commands) {
      const { command, response } = tracked;
      const done = epochs.get(request);
      if (done !== undefined && response !== undefined)
        yield* checkResponse(request, done, response);
      if (done === undefined && response?.type === "done") {
        const isExplained =
          this.#isNoOp(command, response.epoch, records, maps) ||
          this.#wasCancelledOut(tracked, epochs, maps);
        if (!isExplained) yield `${request} (${command.type}) was acknowledged but is in no epoch`;
      }
      if (done === undefined || command.type !== "undo") continue;
      const moved = countMovedPgs({ done: command.epoch, undone: done }, maps, records);
      this.undoneCount += Number(moved !== undefined);
      if (moved === undefined || moved === 0) continue;
      yield `epoch ${done} undid epoch ${command.epoch}, but ${moved} PGs moved (invariant C8)`;
    }
  }

  /**
   * A no-op command creates no epoch. Checks that it was a no-op at the epoch it was acknowledged
   * with.
   */
  #isNoOp(
    command: Command,
    acknowledgedEpoch: Epoch,
    records: readonly EpochRecord[],
    maps: readonly OsdMap[],
  ): boolean {
    if (command.type === "undo") {
      // Later epochs may already have reverted the change, so only an immediate undo can be
      // checked.
      const rows = records[command.epoch - 1]?.rows ?? [];
      return (
        acknowledgedEpoch !== command.epoch ||
        !rows.some(({ section }) => sectionOf(section).isUndoable)
      );
    }
    // Another command in the same epoch may have masked this one.
    const others = records[acknowledgedEpoch - 1]?.causes.filter(({ author }) =>
      OPERATOR_NAME.test(author),
    );
    if ((others?.length ?? 0) > 1) return true;
    return [acknowledgedEpoch - 1, acknowledgedEpoch].some((epoch) => {
      const map = maps[epoch];
      return map !== undefined && this.#apply(map, command) === map;
    });
  }

  /**
   * Two batched commands that cancel out create no epoch. Both are acknowledged with the previous
   * epoch.
   */
  #wasCancelledOut(
    tracked: TrackedCommand,
    epochs: ReadonlyMap<string, Epoch>,
    maps: readonly OsdMap[],
  ): boolean {
    const { command, response } = tracked;
    const others = [...this.#commands].flatMap(([request, other]) => {
      const isAlike = !epochs.has(request) && isDeepStrictEqual(other.response, response);
      return isAlike && other !== tracked ? [other] : [];
    });
    // The effect of an undo cannot be recomputed without the history.
    if (command.type === "undo") return others.length > 0;
    const map = response?.type === "done" ? maps[response.epoch] : undefined;
    const after = map && this.#apply(map, command);
    if (map === undefined || after === undefined) return false;
    return others.some((other) => {
      if (other.command.type === "undo") return true;
      const restored = this.#apply(after, other.command);
      return restored !== undefined && restored !== after && diffMaps(map, restored) === undefined;
    });
  }

  /** Returns undefined if the command is rejected. */
  #apply(map: OsdMap, command: Command): OsdMap | undefined {
    const result = applyCommand(map, command, {
      wallMs: 0,
      force: false,
      stats: { reports: () => [], remappedAt: map.epoch },
      settings: this.#settings,
      findUndoRows: () => undefined,
    });
    return result.type === "edit" ? result.map : undefined;
  }
}

function* checkResponse(
  request: string,
  done: Epoch,
  response: CommandResponse,
): Generator<string> {
  if (response.type === "refused")
    yield `${request} was applied in epoch ${done} but reported as rejected`;
  else if (response.epoch !== done) {
    yield `${request} was applied in epoch ${done} but acknowledged with epoch ${response.epoch}`;
  }
}
