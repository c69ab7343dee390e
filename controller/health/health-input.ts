/** A snapshot of everything that the health checks read. */
import type { Epoch, OsdId, PoolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { JobAlert } from "../../cluster/message/job-report.ts";
import type { MonitorStatus } from "../../cluster/message/query.ts";
import type { MembershipHealth } from "../membership/membership.ts";
import type { Membership } from "../membership/membership-state.ts";
import type { OsdStatsTable } from "../stats/osd-stats.ts";
import type { PgNumRecommendation } from "../stats/pg-num-recommendation.ts";
import type { PgStatsTable, PgSummary } from "../stats/pg-stats.ts";

export interface HealthInput {
  readonly map: OsdMap;
  readonly nowMs: number;
  readonly electedAtMs: number;
  /** The controller's wall clock minus `nowMs`. */
  readonly wallOffsetMs: number;
  readonly pgStats: PgStatsTable;
  readonly pgs: PgSummary;
  readonly osdStats: OsdStatsTable;
  readonly membership: Pick<
    MembershipHealth,
    "isCoordinatorSuspect" | "flapping" | "unreachable" | "blockedMarkOuts"
  >;
  /** The quorum status of each monitor. Empty if the coordinator is not Kelp's own monitors. */
  readonly monitors: readonly MonitorStatus[];
  readonly pgNumRecommendations: ReadonlyMap<PoolId, PgNumRecommendation>;
  readonly servers: Membership["servers"];
  /** One line for each damaged bucket, volume or file system. */
  readonly damage: readonly string[];
  readonly losses: readonly string[];
  /** Raised by the background jobs of gateways. */
  readonly jobAlerts: readonly JobAlert[];
  /** The daemons of each version, if the versions have differed for `mixed-versions-delay`. */
  readonly mixedVersions?: ReadonlyMap<string | undefined, readonly string[]> | undefined;
  /** The number of epochs in the stored map history. */
  readonly epochsKept: number;
  /** The oldest epoch that any PG needs, or undefined if unknown (invariant O29). */
  readonly minRequiredEpoch: Epoch | undefined;
  /** The pools that lack the space for more redundancy, each with an OSD that would fill up. */
  readonly blockedPools?: ReadonlyMap<PoolId, OsdId>;
  readonly poolSizeDefault: number;
  /** The `pgs-per-osd-max` setting. */
  readonly pgsPerOsdMax: number;
}
