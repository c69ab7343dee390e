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
import { applyCommand } from "../../../controller/commands/apply-command.ts";
import type { CommandSettings } from "../../../controller/commands/command-context.ts";
import { pgsOf } from "./daemons.ts";

interface Undo {
  readonly changeEpoch: Epoch;
  readonly undoEpoch: Epoch;
}

/**
 * Counts the PGs whose placement differs before a change and after its undo. Returns undefined if
 * other changes in between make the comparison meaningless. `maps` is indexed by epoch.
 */
function countMovedPgs(
  { changeEpoch, undoEpoch }: Undo,
  maps: readonly OsdMap[],
  records: readonly EpochRecord[],
): number | undefined {
  const before = maps[changeEpoch - 1];
  const after = maps[undoEpoch];
  const undoRecord = records[undoEpoch - 1];
  if (before === undefined || after === undefined || undoRecord?.causes.length !== 1)
    return undefined;
  const between = records.slice(changeEpoch, undoEpoch - 1);
  const hasOtherChanges = between.some(({ entries }) =>
    entries.some(({ section }) => sectionOf(section).isUndoable),
  );
  if (hasOtherChanges || !haveSameOsdState(before, after)) return undefined;
  let movedCount = 0;
  for (const pg of pgsOf(after)) {
    const [oldActing, newActing] = [before, after].map((map) => placementOf(map).pgToActing(pg));
    if (!isDeepStrictEqual(oldActing, newActing)) movedCount += 1;
  }
  return movedCount;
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
  { readonly type: "done"; readonly epoch: Epoch } | { readonly type: "rejected" };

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

  sent(requestId: string, command: Command): void {
    if (this.#commands.has(requestId)) this.duplicateCount += 1;
    this.#commands.set(requestId, { command, response: undefined });
  }

  responded(requestId: string, response: CommandResponse): void {
    const tracked = this.#commands.get(requestId);
    if (tracked !== undefined) tracked.response = response;
  }

  /** Yields violations. `records` starts at epoch 1, and `maps` at epoch 0. */
  *violations(records: readonly EpochRecord[], maps: readonly OsdMap[]): Generator<string> {
    const epochs = new Map<string, Epoch>();
    for (const { epoch, requests } of records) {
      for (const requestId of requests) {
        const other = epochs.get(requestId);
        if (other !== undefined) yield `${requestId} was applied in epochs ${other} and ${epoch}`;
        epochs.set(requestId, epoch);
      }
    }
    for (const [requestId, tracked] of this.#commands) {
      const { command, response } = tracked;
      const appliedEpoch = epochs.get(requestId);
      if (appliedEpoch !== undefined && response !== undefined)
        yield* checkResponse(requestId, appliedEpoch, response);
      if (appliedEpoch === undefined && response?.type === "done") {
        const isExplained =
          this.#isNoOp(command, response.epoch, records, maps) ||
          this.#wasCancelledOut(tracked, epochs, maps);
        if (!isExplained)
          yield `${requestId} (${command.type}) was acknowledged but is in no epoch`;
      }
      if (appliedEpoch === undefined || command.type !== "undo") continue;
      const movedCount = countMovedPgs(
        { changeEpoch: command.epoch, undoEpoch: appliedEpoch },
        maps,
        records,
      );
      this.undoneCount += Number(movedCount !== undefined);
      if (movedCount === undefined || movedCount === 0) continue;
      yield `epoch ${appliedEpoch} undid epoch ${command.epoch}, but ${movedCount} PGs moved (invariant C8)`;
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
      const entries = records[command.epoch - 1]?.entries ?? [];
      return (
        acknowledgedEpoch !== command.epoch ||
        !entries.some(({ section }) => sectionOf(section).isUndoable)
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
    const others = [...this.#commands].flatMap(([requestId, other]) => {
      const hasSameResponse = !epochs.has(requestId) && isDeepStrictEqual(other.response, response);
      return hasSameResponse && other !== tracked ? [other] : [];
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
      findUndoEntries: () => undefined,
    });
    return result.type === "edit" ? result.map : undefined;
  }
}

function* checkResponse(
  requestId: string,
  appliedEpoch: Epoch,
  response: CommandResponse,
): Generator<string> {
  if (response.type === "rejected")
    yield `${requestId} was applied in epoch ${appliedEpoch} but reported as rejected`;
  else if (response.epoch !== appliedEpoch) {
    yield `${requestId} was applied in epoch ${appliedEpoch} but acknowledged with epoch ${response.epoch}`;
  }
}
