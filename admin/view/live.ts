/** The events of `GET /v1/events`, by name. */
import type { NumberedEvent } from "../../cluster/coordination/cluster-log.ts";
import type { PlanProgress } from "../../cluster/coordination/plan-progress.ts";
import type { ClusterStatus, OsdDf, PgMap } from "../../cluster/message/query.ts";
import type { Incident } from "./incidents.ts";
import type { Activity } from "./recovery.ts";

export const HEARTBEAT_INTERVAL_MS = 1_000;

export interface LiveTopics {
  readonly status: ClusterStatus;
  readonly incidents: readonly Incident[];
  readonly osds: OsdDf;
  readonly rebuildLimit: { readonly bytes: number | undefined };
  readonly plan: { readonly conversion: PlanProgress | undefined };
  readonly spaceLimit: { readonly text: string | undefined };
  readonly rackTolerance: readonly string[];
  readonly pgs: PgMap;
  readonly activity: Activity;
  /** The most recent events, oldest first. */
  readonly log: readonly NumberedEvent[];
  /** `problem` says why the other topics are stale. */
  readonly heartbeat: { readonly problem?: string | undefined };
}
