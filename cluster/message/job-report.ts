/** The outcome of a daemon's background jobs, as published for the controller and the CLI. */
import { list, oneOf, record, str, type TypeOf, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import { MAX_HEALTH_DETAILS } from "./query.ts";

/** The codes that every supported build can decode. They are encoded by position. */
export const ENCODED_CODES = [
  "GC_FAILED",
  "LIFECYCLE_FAILED",
  "GATEWAY_CLOCK_SKEW",
  "SNAPSHOT_STALE",
  "CERTIFICATE_EXPIRING",
  "TOO_FEW_HOSTS",
  "NOTIFICATIONS_DELAYED",
  "CATALOG_BACKUP_STALE",
  "CATALOG_UPDATE_FAILED",
  "SERVER_DOWN",
  "FS_OFFLINE",
  "KEY_ROTATION_UNFINISHED",
  "USAGE_UPDATE_FAILED",
  "TRANSITION_FAILED",
  "ENDPOINT_CERTIFICATE",
  "DISK_FAILED",
  "DISK_UNMOUNTED",
  "DISK_FAILING",
  "ADDRESS_UNAVAILABLE",
  "ADDRESS_DEGRADED",
  "BACKUP_STALE",
  "BACKUP_KEY_UNSAVED",
  "REPLICATION_DELAYED",
] as const;
/** Health codes that a job can raise. Add new ones here, which changes no format. */
export const JOB_HEALTH_CODES = [
  ...ENCODED_CODES,
  "JOB_FAILED",
  "CAPACITY_FORECAST",
  "ALERT_FAILED",
  "ENDPOINT_PORT",
  "HISTORY_OVER_BUDGET",
  "MOVE_UNCONFIRMED",
] as const;
export type JobHealthCode = (typeof JOB_HEALTH_CODES)[number];

/** The controller ignores other codes in a gateway's report (invariant S2). */
export const GATEWAY_HEALTH_CODES: readonly JobHealthCode[] = [
  "JOB_FAILED",
  "ENDPOINT_PORT",
  "GC_FAILED",
  "LIFECYCLE_FAILED",
  "GATEWAY_CLOCK_SKEW",
  "NOTIFICATIONS_DELAYED",
  "CATALOG_UPDATE_FAILED",
  "USAGE_UPDATE_FAILED",
  "TRANSITION_FAILED",
  "REPLICATION_DELAYED",
];

const MAX_ALERTS = 64;

const jobAlert = record({
  code: oneOf(...ENCODED_CODES),
  /** Number of occurrences. `details` describes the first few. */
  count: u53,
  details: list(str, { max: MAX_HEALTH_DETAILS }),
});
export type JobAlert = Omit<TypeOf<typeof jobAlert>, "code"> & { readonly code: JobHealthCode };

export const jobReport = versioned(1, record({ alerts: list(jobAlert, { max: MAX_ALERTS }) }));
