/** A write as the log of its PG keeps it: what it did to which object, and to whose request it is the answer. */
import { objectVersion } from "../../../cluster/message/object-version.ts";
import { STEPS_MAX, stepResult } from "../../../cluster/message/osd-op.ts";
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
} from "../../../cluster/wire/codec.ts";

/** An entry that changed more rows says nothing of them: the object is recovered as a whole (O7). */
export const NAMED_ROWS_MAX = 64;

/** A client's number of an operation (O4). */
export const requestId = record({ client: str, number: u53, unanswered: u53 });
export type RequestId = TypeOf<typeof requestId>;

export const logEntry = record({
  version: objectVersion,
  /** Of the object before it; VERSION_ZERO if there was none. */
  prior: objectVersion,
  object: str,
  hash: u32,
  isRemoval: bool,
  request: optional(requestId),
  /** What is answered if the request comes again. */
  results: list(stepResult, { max: STEPS_MAX }),
  /** Only these rows and attributes were changed; undefined if that is not known to be so. */
  rows: optional(list(bytes, { max: NAMED_ROWS_MAX })),
  /** How many objects and bytes the PG has more than before. */
  objects: i32,
  bytes: f64,
});
export type LogEntry = TypeOf<typeof logEntry>;
