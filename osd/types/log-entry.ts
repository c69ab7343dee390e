/** A PG log entry (Ceph's pg_log_entry_t): one write to one object, with its request and result. */
import { objectVersion } from "../../cluster/message/object-version.ts";
import { MAX_OPERATION_STEPS, stepResult } from "../../cluster/message/osd-op.ts";
import {
  bool,
  bytes,
  f64,
  i32,
  list,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";

/**
 * Maximum omap keys listed in an entry. If more change, it lists none and recovery copies the full
 * object (invariant O7).
 */
export const MAX_LOGGED_OMAP_KEYS = 64;

/**
 * Identifies a client request across retries (invariant O4). `oldestInFlight` is the lowest
 * sequence number for which the client is still waiting for a response.
 */
export const requestId = record({ client: str, sequence: u53, oldestInFlight: u53 });
export type RequestId = TypeOf<typeof requestId>;

export const logEntry = record({
  version: objectVersion,
  /** The object's previous version, or VERSION_ZERO if it did not exist. */
  prior: objectVersion,
  object: str,
  hash: u32,
  isRemoval: bool,
  request: optional(requestId),
  /** Returned again if the request is retried. */
  results: list(stepResult, { max: MAX_OPERATION_STEPS }),
  /**
   * The omap keys that changed. Undefined if the write may have changed anything other than the
   * listed keys and attributes.
   */
  omapKeys: optional(list(bytes, { max: MAX_LOGGED_OMAP_KEYS })),
  /** Change in the PG's object count, and in the size of its data and omaps. */
  objectCountDelta: i32,
  sizeDelta: f64,
});
export type LogEntry = TypeOf<typeof logEntry>;

/** Identifies an object within a PG by its name and the hash of that name. */
export interface ObjectRef {
  readonly object: string;
  readonly hash: number;
}
