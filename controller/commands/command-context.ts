/** The inputs and the result of a command, other than the map. */

import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import type { ErasureProfile } from "../../cluster/erasure/profile.ts";
import type { DaemonBuild } from "../../cluster/map/build.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import type { PgState } from "../../cluster/map/pg-state.ts";
import type { UndoEntries } from "../../cluster/map/undo.ts";
import type { PendingMarkOut } from "../../cluster/message/episode.ts";
import type { Edit, Rejection } from "../edit/edit.ts";

/** The last known status of a PG. */
export interface PgReport {
  readonly pg: PgId;
  /** As last reported by the primary, or 0 if unknown. */
  readonly state: PgState;
  readonly up: readonly OsdId[];
  readonly acting: readonly OsdId[];
  /** The primary's map epoch at the time of the report. */
  readonly epoch: Epoch;
  readonly objects?: number;
  readonly lastClean?: Epoch;
  /** How long the PG has been stale or inactive. */
  readonly unsettledMs?: number | undefined;
  /** The OSDs that may have data of a waiting PG, if known. */
  readonly holders?: readonly OsdId[] | undefined;
  /** The OSDs whose copies of an unverified PG may be damaged. */
  readonly unverified?: readonly OsdId[] | undefined;
}

export interface PgReports {
  /** At most one report per PG. Unreported PGs may be omitted. */
  reports(): Iterable<PgReport>;
  /** The last epoch that may have remapped PGs. Older reports may describe an old mapping. */
  readonly remappedAt: Epoch;
}

/** Values from the central configuration. */
export interface CommandSettings {
  readonly poolDefaultSize?: number | undefined;
  readonly poolDefaultRule?: string | undefined;
  readonly expectedOsds?: number | undefined;
  readonly gatewayDataErasure?: ErasureProfile | undefined;
  readonly fsDataErasure?: ErasureProfile | undefined;
  readonly poolDeleteAllowed: boolean;
  readonly pgsPerOsdMax: number;
}

export interface CommandContext {
  readonly wallMs: number;
  /** Apply the command even if it endangers a pool. */
  readonly force: boolean;
  readonly stats: PgReports;
  readonly settings: CommandSettings;
  /** Whether the OSD with this store was registered long ago, and has still not started. */
  readonly isOverdue?: ((uuid: string) => boolean) | undefined;
  readonly forecastMarkOuts?: (() => readonly PendingMarkOut[]) | undefined;
  /** The utilization of each OSD's disk once the data has moved as the map says. */
  readonly forecastUtilization?: ((map: OsdMap) => ReadonlyMap<OsdId, number>) | undefined;
  /** The builds of all daemons but the OSDs, if the latest survey succeeded. */
  readonly daemons?: readonly DaemonBuild[] | undefined;
  /**
   * Returns the map entries needed to undo an epoch, or undefined if they are no longer available.
   */
  readonly findUndoEntries: (epoch: Epoch) => UndoEntries | undefined;
}

export type Json =
  string | number | boolean | null | readonly Json[] | { readonly [key: string]: Json };

export type CommandResult = (Edit & { readonly reply?: Json }) | Rejection;
