/**
 * Messages between clients and OSDs (Ceph's MOSDOp).
 *
 * An operation is a list of steps (Ceph's OSDOp) on one object, which the PG's primary executes
 * atomically. Object data travels in the frame payload, concatenated in step order: writes in the
 * request, reads in the response.
 *
 * A read step sees the attribute and omap changes of earlier steps. An operation that modifies the
 * object cannot read its data.
 */
import { fragmentHeader } from "../erasure/fragment.ts";
import { epochCodec } from "../map/osd-info.ts";
import {
  bool,
  bytes,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
  union,
} from "../wire/codec.ts";
import { createRegistry, type MessageOf, messageBody } from "../wire/registry.ts";
import { versioned } from "../wire/versioned.ts";
import { MARKS } from "./object-mark.ts";
import { objectVersion } from "./object-version.ts";
import { pgIdCodec } from "./osd-report.ts";

/** Maximum object name length in UTF-8 bytes. */
export const MAX_OBJECT_NAME_SIZE = 2_048;
export const MAX_OBJECT_SIZE = 128 << 20;
/** Maximum bytes that one operation can write or read. */
export const MAX_OPERATION_BYTES = 16 << 20;
export const MAX_OPERATION_STEPS = 256;
export const MAX_ATTRIBUTES = 256;
export const MAX_ATTRIBUTE_NAME_SIZE = 256;
export const MAX_ATTRIBUTES_SIZE = 64 << 10;
export const MAX_OMAP_KEY_SIZE = 4_096;
export const MAX_OMAP_VALUE_SIZE = 1 << 20;
/** Maximum omap entries per step and per result. */
export const MAX_OMAP_ENTRIES = 10_000;
export const MAX_LIST_PAGE_SIZE = 1_000;

const omapKeys = list(bytes, { max: MAX_OMAP_ENTRIES });
const omapEntry = record({ key: bytes, value: bytes });
export type OmapEntry = TypeOf<typeof omapEntry>;
export const omapEntries = list(omapEntry, { max: MAX_OMAP_ENTRIES });
const attributes = map(str, bytes, { max: MAX_ATTRIBUTES });

export const objectStep = union({
  // Guards: the operation fails unless they hold.
  assertExists: { id: 1, body: record({}) },
  assertAbsent: { id: 2, body: record({}) },
  assertVersion: { id: 3, body: record({ version: objectVersion }) },
  /** A value of undefined asserts that the attribute or omap key is absent. */
  compareAttribute: { id: 4, body: record({ name: str, value: optional(bytes) }) },
  compareOmapValue: { id: 5, body: record({ key: bytes, value: optional(bytes) }) },
  /** Also asserts that the object exists. */
  assertMinSize: { id: 6, body: record({ size: u53 }) },

  /** Returns fewer bytes if the object ends first. */
  read: { id: 16, body: record({ offset: u53, length: u53 }) },
  stat: { id: 17, body: record({}) },
  getAttributes: { id: 18, body: record({}) },
  getOmapValues: { id: 19, body: record({ keys: omapKeys }) },
  /** Omap entries in the range [from, until), in key order. */
  getRange: { id: 20, body: record({ from: bytes, until: optional(bytes), limit: u32 }) },

  /** Creates the object if it does not exist. */
  create: { id: 32, body: record({ isExclusive: bool }) },
  write: { id: 33, body: record({ offset: u53, length: u53 }) },
  /**
   * Replaces the data, keeping attributes and omap. In a first step, `isNewName` promises that no
   * other request has ever written the object, which saves a round trip (invariant O10).
   */
  writeFull: { id: 34, body: record({ length: u53, isNewName: optional(bool) }) },
  append: { id: 35, body: record({ length: u53 }) },
  zero: { id: 36, body: record({ offset: u53, length: u53 }) },
  truncate: { id: 37, body: record({ size: u53 }) },
  /** Deletes data, attributes and omap. */
  remove: { id: 38, body: record({}) },
  setAttributes: { id: 39, body: record({ attributes }) },
  removeAttributes: { id: 40, body: record({ names: list(str, { max: MAX_ATTRIBUTES }) }) },
  setOmapValues: { id: 41, body: record({ entries: omapEntries }) },
  removeOmapKeys: { id: 42, body: record({ keys: omapKeys }) },
  removeRange: { id: 43, body: record({ from: bytes, until: optional(bytes) }) },

  // Either of the next two steps directs all data steps of its operation, and `remove`, to one
  // fork. By default they use the original fork.
  useFork: { id: 48, body: record({ id: u53 }) },
  /** Creates or replaces the fork `id`, which shares the blocks of `source` until they change. */
  createFork: { id: 49, body: record({ id: u53, source: u53 }) },
  /** Deletes the object with all its forks. */
  removeForks: { id: 50, body: record({}) },

  /** Calls an object class method (see osd/class). */
  call: { id: 64, body: record({ class: str, method: str, input: bytes }) },
  /** A call whose refusal is a result, unless it follows a change. */
  tryCall: { id: 65, body: record({ class: str, method: str, input: bytes }) },
});
export type ObjectStep = TypeOf<typeof objectStep>;
export type CallStep = Extract<ObjectStep, { readonly type: "call" | "tryCall" }>;

export const stepResult = union({
  /** The step has no output. */
  done: { id: 1, body: record({}) },
  /** The output is the next `length` bytes of the payload. */
  data: { id: 2, body: record({ length: u53 }) },
  stat: { id: 3, body: record({ size: u53, version: objectVersion }) },
  attributes: { id: 4, body: record({ attributes }) },
  /** Keys that do not exist are omitted. */
  entries: { id: 5, body: record({ entries: omapEntries, isComplete: bool }) },
  output: { id: 6, body: record({ output: bytes }) },
  /** A `tryCall` had no effect. `detail` is that of a CLASS_REFUSED failure. */
  refused: { id: 7, body: record({ detail: str }) },
});
export type StepResult = TypeOf<typeof stepResult>;

/** The errors that an operation can return. A failed operation changes nothing. */
export const OPERATION_FAILURES = {
  NOT_FOUND: "the object does not exist",
  EXISTS: "the object already exists",
  MISMATCH: "a precondition failed",
  INVALID: "the operation is invalid or too large",
  NO_CLASS: "unknown object class or method",
  /** `detail` contains the method's own error code. */
  CLASS_REFUSED: "a class method returned an error",
  FULL: "an OSD is full or the pool quota is reached",
  BLOCKED: "the client is blocklisted",
  UNFOUND: "the object is unfound: no readable replica is left",
  CLASS_FAILED: "a class method threw an unexpected exception",
  FORK_LIMIT: "the object has no room for this fork; copy its data to another object",
} as const;
export type OperationFailure = keyof typeof OPERATION_FAILURES;
const FAILURE_CODES = Object.keys(OPERATION_FAILURES) as OperationFailure[];

const failure = record({
  code: oneOf(...FAILURE_CODES),
  /** The index of the step that failed. */
  step: u32,
  detail: str,
});
export type Failure = TypeOf<typeof failure>;

export const PG_COMMANDS = [
  "scrub",
  "deep-scrub",
  /** A deep scrub that takes the primary's copy as authoritative if there is no clear winner. */
  "repair",
  /** Ceph's mark_unfound_lost: revert to the newest surviving version, or delete the object. */
  "revert-unfound",
  "delete-unfound",
  /** A deep scrub that reports every bad replica as inconsistent instead of repairing it. */
  "deep-scrub-no-repair",
] as const;
export type PgCommand = (typeof PG_COMMANDS)[number];

const directRead = { pg: pgIdCodec, epoch: epochCodec, object: str, offset: u53, length: u53 };

export const CLIENT_MESSAGES = {
  /** An object operation. The response is `operationResult`, `failed`, `retarget` or `backoff`. */
  operate: {
    id: 0x0400,
    body: messageBody({
      pg: pgIdCodec,
      /** The epoch of the map that the client used to find the primary. */
      epoch: epochCodec,
      object: str,
      /**
       * The client's sequence number for this operation. A retry reuses it, so the OSD can detect
       * duplicates (invariant O4). The connection identifies the client.
       */
      sequence: u53,
      /**
       * The sequence number of the client's oldest in-flight operation. The OSD can discard its
       * deduplication records for all lower numbers.
       */
      oldestInFlight: u53,
      steps: list(objectStep, { max: MAX_OPERATION_STEPS }),
    }),
  },
  /** Lists a PG's objects in storage order, starting after `cursor`. `mark` is a filter. */
  listObjects: {
    id: 0x0401,
    body: messageBody({
      pg: pgIdCodec,
      epoch: epochCodec,
      cursor: optional(bytes),
      limit: u32,
      mark: optional(oneOf(...MARKS)),
    }),
  },

  /** Returns the primary's view of a PG as JSON (`kelp pg info`). */
  describePg: { id: 0x0402, body: messageBody({ pg: pgIdCodec, epoch: epochCodec }) },
  /**
   * Runs an operator command on a PG. The response is `pgCommandDone`, `retarget`, or `failed` with
   * FULL if only some of the unfound objects could be reverted.
   */
  pgCommand: {
    id: 0x0403,
    body: messageBody({ pg: pgIdCodec, epoch: epochCodec, command: oneOf(...PG_COMMANDS) }),
  },
  /** Waits briefly for a PG to activate. The response is `pgActive`, `backoff` or `retarget`. */
  waitForPg: { id: 0x0408, body: messageBody({ pg: pgIdCodec, epoch: epochCodec }) },

  /** Reads a range of whichever fragment an OSD has. The response is `fragment` or `failed`. */
  readFragment: { id: 0x0409, body: messageBody(directRead) },
  /**
   * Reads a range of a replica that has `size` bytes. The response is
   * `operationResult` with only a payload, or `retarget` if the client must ask the primary.
   */
  readReplica: { id: 0x040a, body: messageBody({ ...directRead, size: u53 }) },

  /** The object may exist even if nothing is found. Only its primary can tell (invariant E2). */
  fragment: {
    id: 0x041a,
    body: messageBody({
      found: optional(record({ version: objectVersion, header: fragmentHeader })),
      isCorrupt: bool,
    }),
  },
  operationResult: {
    id: 0x0410,
    body: messageBody({
      /** The object's version after the operation, or undefined if it does not exist. */
      version: optional(objectVersion),
      results: list(stepResult, { max: MAX_OPERATION_STEPS }),
    }),
  },
  /** Nothing was changed, except possibly by a `pgCommand`. */
  failed: { id: 0x0411, body: versioned(1, failure) },
  /** Sent to the wrong OSD: the client must fetch a map of at least this epoch and resend. */
  retarget: { id: 0x0412, body: messageBody({ epoch: epochCodec }) },
  /**
   * The PG is inactive, and nothing was executed. `isUnavailable` is false while the PG is expected
   * to finish peering soon.
   */
  backoff: { id: 0x0418, body: messageBody({ isUnavailable: bool }) },
  pgActive: { id: 0x0419, body: messageBody({}) },
  pgDescription: { id: 0x0414, body: messageBody({ json: str }) },
  pgCommandDone: { id: 0x0415, body: messageBody({ text: str }) },
  objectList: {
    id: 0x0413,
    body: messageBody({
      /** A listing by mark has the marks' values, and no sizes. */
      objects: list(record({ name: str, size: u53, markMs: optional(u53) }), {
        max: MAX_LIST_PAGE_SIZE,
      }),
      /** Undefined on the last page. */
      cursor: optional(bytes),
    }),
  },
} as const;

export const clientRegistry = createRegistry(CLIENT_MESSAGES);
export type ClientMessage = MessageOf<typeof clientRegistry>;
export type Operate = Extract<ClientMessage, { readonly type: "operate" }>;
