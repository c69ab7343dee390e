/** The events, effects and state of the controller's state machine (controller-core.ts). */
import type { UpmapChanges } from "../../cluster/balancer/upmap-changes.ts";
import type { Epoch, OsdId, PeerName, PoolId } from "../../cluster/base/ids.ts";
import type { DaemonBuild } from "../../cluster/map/build.ts";
import type { EpochRecord, UndoRecord } from "../../cluster/map/epoch-record.ts";
import type { Feature } from "../../cluster/map/features.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { UndoEntries } from "../../cluster/map/undo.ts";
import type { Impact } from "../../cluster/message/command.ts";
import type { ControllerMessage, ControllerMessageOf } from "../../cluster/message/controller.ts";
import type { JobAlert } from "../../cluster/message/job-report.ts";
import type { BootMessage } from "../../cluster/message/osd-report.ts";
import type { HealthReport, MonitorStatus } from "../../cluster/message/query.ts";
import type { Tick } from "../../cluster/runtime/core.ts";
import type { CommandSettings } from "../commands/command-context.ts";
import type { Rejection } from "../edit/edit.ts";
import type { Mute } from "../health/mutes.ts";
import type { Registration } from "../membership/membership.ts";
import type { MembershipOptions } from "../membership/membership-options.ts";
import type { Membership } from "../membership/membership-state.ts";
import type { RoutineMessage } from "../membership/osd-requests.ts";
import type { ProbeResult } from "../membership/probes.ts";
import type { BackfillRate } from "../stats/backfill-rate.ts";
import type { OsdStatsTable } from "../stats/osd-stats.ts";
import type { AutoscalerSettings } from "../stats/pg-num-recommendation.ts";
import type { PgStatsTable } from "../stats/pg-stats.ts";
import type { Progress } from "../stats/progress.ts";
import type { MapPipeline } from "./pending-map.ts";
import type { EpochRequests, RecentRequests } from "./recent-requests.ts";

/** Declared in daemon/controller-config.ts. Times are in milliseconds. */
export interface ControllerSettings extends MembershipOptions, CommandSettings, AutoscalerSettings {
  readonly autoEnableFeatures: boolean;
  readonly mixedVersionsDelay: number;
  readonly balancer: "on" | "off";
  readonly balancerInterval: number;
  readonly maxMisplacedRatio: number;
  readonly epochsKept: number;
}

/** Events that are ignored unless this controller is the leader. */
export type LeaderEvent =
  /** All OSD registrations. Sent once after each election, before any `sessionChanged`. */
  | {
      readonly type: "registrationsListed";
      readonly registrations: ReadonlyMap<OsdId, Registration>;
    }
  | {
      readonly type: "sessionChanged";
      readonly osd: OsdId;
      readonly registration: Registration | undefined;
    }
  | { readonly type: "jobAlertsChanged"; readonly alerts: readonly JobAlert[] }
  | { readonly type: "serversChanged"; readonly servers: Membership["servers"] }
  /** `daemons` excludes the OSDs, and is undefined if the survey failed. */
  | { readonly type: "buildsSurveyed"; readonly daemons: readonly DaemonBuild[] | undefined }
  | { readonly type: "probed"; readonly osd: OsdId; readonly result: ProbeResult }
  /** `changes` is undefined if the balancer failed. */
  | {
      readonly type: "balanced" | "planned";
      readonly base: OsdMap;
      readonly changes: UpmapChanges | undefined;
    }
  /** `oldestEpoch` is the oldest epoch still stored. */
  | { readonly type: "trimmed"; readonly oldestEpoch: Epoch }
  /** The timer of a `wake` effect fired. */
  | { readonly type: "timerFired" }
  | Tick;

export interface ControllerRequest {
  readonly from: PeerName;
  readonly message: ControllerMessage;
  /** Matches the response to this request. */
  readonly callId: number;
  /** The stored undo record of the epoch that the request undoes. */
  readonly undo?: UndoRecord | undefined;
}

export type ControllerEvent =
  /** This controller became the leader. Until `deposed`, no other controller can change the map. */
  | {
      readonly type: "elected";
      readonly map: OsdMap;
      /** The requests in the stored history, oldest first. */
      readonly requests: readonly EpochRequests[];
      readonly oldestEpoch: Epoch;
      readonly mutes: readonly Mute[];
    }
  | { readonly type: "deposed" }
  /** The in-flight epoch was committed. */
  | { readonly type: "published" }
  | ({ readonly type: "request" } & ControllerRequest)
  | { readonly type: "settingsChanged"; readonly settings: ControllerSettings }
  /** Sent before `elected`. Health is unknown until the first `monitorsPolled`. */
  | { readonly type: "monitorPollStarted" }
  | { readonly type: "monitorsPolled"; readonly monitors: readonly MonitorStatus[] }
  | ({ readonly type: "damageChanged" } & Pick<ControllerState, "damage" | "losses">)
  | Exclude<LeaderEvent, Tick>;

/** Writes to the coordinator, fenced by the leader's election znode. */
export type CoordinatorEffect =
  | {
      readonly type: "publish";
      readonly map: OsdMap;
      readonly record: EpochRecord;
      readonly undoEntries: UndoEntries;
    }
  /** Deletes the epochs older than `below`. */
  | { readonly type: "trim"; readonly below: Epoch }
  | { readonly type: "storeMutes"; readonly mutes: readonly Mute[] }
  | {
      readonly type: "event";
      readonly level: "info" | "warn" | "error";
      readonly text: string;
      readonly wallMs: number;
    };

export interface BalanceRequest {
  readonly maxMisplacedRatio: number;
  /** The pools in the order in which they may use the budget for moves. */
  readonly pools: readonly PoolId[];
  /** Set for a plan: the map before the change. */
  readonly before?: OsdMap;
  /** Whether the change only marks out OSDs that are down. */
  readonly isRebuild?: boolean;
}

export type ControllerEffect =
  | CoordinatorEffect
  | { readonly type: "respond"; readonly callId: number; readonly message: ControllerMessage }
  | {
      readonly type: "probe";
      readonly osd: OsdId;
      readonly address: string;
      /** Boot nonce of the OSD process that should respond. */
      readonly nonce: number;
      readonly epoch: Epoch;
    }
  | ({ readonly type: "balance"; readonly map: OsdMap } & BalanceRequest)
  | { readonly type: "wake"; readonly afterMs: number };

export interface PendingBoot {
  readonly from: PeerName;
  readonly message: BootMessage;
  readonly callId: number;
  readonly receivedAtMs: number;
  lastTriedAtMs: number;
  /** Set once the boot waits for a plan. A repeated request inherits it. */
  planDeadlineMs: number | undefined;
}

export interface PendingCommand extends ControllerRequest {
  readonly message: ControllerMessageOf<"command">;
  readonly planDeadlineMs: number;
}

export interface PlanJob {
  readonly before: OsdMap;
  /** The changed map, before the plan is applied. */
  readonly map: OsdMap;
  readonly deadlineMs: number;
  /** Undefined while the job runs. "failed" includes late and too large. */
  result?: UpmapChanges | "failed";
}

export interface PendingPreview {
  readonly callId: number;
  /** Each slice is passed the current time. */
  readonly slices: Generator<void, Impact | Rejection, number>;
}

/** The PGs that the latest pgp_num step remapped. Statistics from before `epoch` miss that move. */
interface PgMove {
  readonly pool: PoolId;
  readonly seeds: readonly number[];
  readonly epoch: Epoch;
}

export interface UpgradeState {
  /** The result of the latest survey. */
  daemons: readonly DaemonBuild[] | undefined;
  /** For each feature that is not enabled: since when all daemons have supported it. */
  readonly supportedSinceMs: Map<Feature, number>;
  /** Set while daemons run different builds. `groups` has their names by version. */
  mixed:
    | { readonly sinceMs: number; readonly groups: ReadonlyMap<string | undefined, string[]> }
    | undefined;
}

/** State that exists only while this controller is the leader. */
export interface LeaderState {
  readonly electedAtMs: number;
  readonly pipeline: MapPipeline<ControllerMessage>;
  readonly membership: Membership;
  readonly pgs: PgStatsTable;
  readonly osds: OsdStatsTable;
  readonly progress: Progress;
  readonly requests: RecentRequests;
  readonly upgrade: UpgradeState;
  /** Cluster log lines to write once the in-flight epoch is committed. */
  publishing: { readonly logLines: readonly string[]; readonly wallMs: number } | undefined;
  readonly boots: Map<OsdId, PendingBoot>;
  /** The published or in-flight map that was current when the deferred boots were last retried. */
  bootRetryBase: OsdMap | undefined;
  /** Requests waiting for the next batch, oldest first. Bounded by MAX_OUTSTANDING_REQUESTS. */
  readonly routineRequests: (ControllerRequest & { readonly message: RoutineMessage })[];
  nextRoutineBatchAtMs: number;
  /** Queued previews, oldest first. Bounded by MAX_QUEUED_PREVIEWS. */
  readonly previews: PendingPreview[];
  /** Previews and rebuilds have their own jobs, so that at most one of each is ahead of a real change. */
  readonly plans: { [Kind in "change" | "preview" | "rebuild"]?: PlanJob | undefined };
  /** The down OSDs that the most recently applied rebuild plan covers. */
  plannedOuts?: OsdMap["osds"];
  /** Commands that wait for a plan, oldest first. Bounded by MAX_WAITING_COMMANDS. */
  readonly commands: PendingCommand[];
  readonly backfillRate: BackfillRate;
  mutes: readonly Mute[];
  jobAlerts: readonly JobAlert[];
  health: HealthReport;
  /** Requests waiting for the first monitor poll. Bounded by MAX_OUTSTANDING_REQUESTS. */
  readonly deferredHealthRequests: (ControllerEvent & { readonly type: "request" })[];
  /** The oldest epoch whose incremental is still stored. */
  oldestEpoch: Epoch;
  isTrimming: boolean;
  isBalancing: boolean;
  /** When the balancer interval last elapsed. Initially the time of the election. */
  lastBalanceAtMs: number;
  /** The last map that the balancer could not improve with the current settings. */
  balancedMap?: OsdMap | undefined;
  lastPgMove: PgMove | undefined;
  nextSsdCheckAtMs: number;
  /** The reweights at the last check that moved no pool. */
  ssdCheckReweights: OsdMap["reweights"] | undefined;
  /** The earliest time at which each metadata pool may move to SSDs. */
  readonly ssdMoveAtMs: Map<PoolId, number>;
  /** When the layouts of pools are checked next, and when placement last changed. */
  readonly layoutCheck: { crush?: OsdMap["crush"]; changedAtMs: number; nextAtMs: number };
  /** For the store UUID of each OSD that has never started, when new pools stop counting on it. */
  startDeadlinesMs: ReadonlyMap<string, number>;
  /** For each pool that lacked the space for more redundancy at the last check, the OSD in the way. */
  readonly blockedPools: Map<PoolId, OsdId>;
  /** Counts the audit records of this term. The usage survey is outdated once this changes. */
  auditCount: number;
  /** When the once-a-second tasks (health, quotas, balancing, trimming) run next. */
  nextPeriodicAtMs: number;
  nextTrimAtMs: number;
  isWakeScheduled: boolean;
}

export interface ControllerState {
  readonly name: PeerName;
  readonly clusterId: string;
  settings: ControllerSettings;
  monitors: readonly MonitorStatus[];
  /** The first poll of the monitors is in progress. A hung monitor delays it. */
  isAwaitingMonitors: boolean;
  /** One line for each entry of the damage lists. */
  damage: readonly string[];
  losses: readonly string[];
  /** Wall clock minus monotonic clock. */
  wallOffsetMs: number;
  leader: LeaderState | undefined;
  /** The effects of the current step. */
  out: ControllerEffect[];
}
