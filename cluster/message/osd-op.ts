/**
 * What clients ask OSDs. An operation is a list of steps on one object, all or nothing, that the primary of its PG checks and
 * carries out. Bytes of the object travel in the payload: those of writes one after the other in the order of their steps,
 * and likewise those of reads in the answer.
 *
 * A step that reads sees what the steps before it made of attributes and of the omap. The object's data is read by operations
 * that change nothing.
 */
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
import { createRegistry, type MessageOf } from "../wire/registry.ts";
import { versioned } from "../wire/versioned.ts";
import { objectVersion } from "./object-version.ts";
import { pgIdCodec } from "./osd-report.ts";

/** In UTF-8. */
export const OBJECT_NAME_SIZE_MAX = 2_048;
export const OBJECT_SIZE_MAX = 128 << 20;
/** What one operation can write, and what it can read. */
export const OPERATION_BYTES_MAX = 16 << 20;
export const STEPS_MAX = 256;
export const ATTRIBUTES_MAX = 256;
export const ATTRIBUTE_NAME_SIZE_MAX = 256;
export const ATTRIBUTES_SIZE_MAX = 64 << 10;
export const OMAP_KEY_SIZE_MAX = 4_096;
export const OMAP_VALUE_SIZE_MAX = 1 << 20;
/** Rows that a step names, and that an answer holds. */
export const OMAP_ROWS_MAX = 10_000;
export const LIST_PAGE_MAX = 1_000;

const rowKeys = list(bytes, { max: OMAP_ROWS_MAX });
export const omapRow = record({ key: bytes, value: bytes });
export type OmapRow = TypeOf<typeof omapRow>;
const omapRows = list(omapRow, { max: OMAP_ROWS_MAX });
const attributes = map(str, bytes, { max: ATTRIBUTES_MAX });

export const objectStep = union({
  // Conditions: all that follows happens only if they hold.
  assertExists: { id: 1, body: record({}) },
  assertAbsent: { id: 2, body: record({}) },
  assertVersion: { id: 3, body: record({ version: objectVersion }) },
  /** Undefined: there is no such attribute, or row. */
  compareAttribute: { id: 4, body: record({ name: str, value: optional(bytes) }) },
  compareRow: { id: 5, body: record({ key: bytes, value: optional(bytes) }) },

  /** Up to the end of the object if it is shorter. */
  read: { id: 16, body: record({ offset: u53, length: u53 }) },
  stat: { id: 17, body: record({}) },
  getAttributes: { id: 18, body: record({}) },
  getRows: { id: 19, body: record({ keys: rowKeys }) },
  /** Rows from `from` on and before `until`, in order. */
  getRange: {
    id: 20,
    body: record({ from: bytes, until: optional(bytes), limit: u32 }),
  },

  /** Makes the object if it is not there. */
  create: { id: 32, body: record({ isExclusive: bool }) },
  write: { id: 33, body: record({ offset: u53, length: u53 }) },
  /** What it had of data is gone; attributes and rows stay. */
  writeFull: { id: 34, body: record({ length: u53 }) },
  append: { id: 35, body: record({ length: u53 }) },
  zero: { id: 36, body: record({ offset: u53, length: u53 }) },
  truncate: { id: 37, body: record({ size: u53 }) },
  /** With all that it has. */
  remove: { id: 38, body: record({}) },
  setAttributes: { id: 39, body: record({ attributes }) },
  removeAttributes: { id: 40, body: record({ names: list(str, { max: ATTRIBUTES_MAX }) }) },
  setRows: { id: 41, body: record({ rows: omapRows }) },
  removeRows: { id: 42, body: record({ keys: rowKeys }) },
  removeRange: { id: 43, body: record({ from: bytes, until: optional(bytes) }) },

  /** A method of a class that the OSDs have (osd/class). */
  call: { id: 64, body: record({ class: str, method: str, input: bytes }) },
});
export type ObjectStep = TypeOf<typeof objectStep>;

export const stepResult = union({
  /** Of a step that says nothing but that it is done. */
  done: { id: 1, body: record({}) },
  /** So many bytes of the payload. */
  data: { id: 2, body: record({ length: u53 }) },
  stat: { id: 3, body: record({ size: u53, version: objectVersion }) },
  attributes: { id: 4, body: record({ attributes }) },
  /** Those of the rows that are there. */
  rows: { id: 5, body: record({ rows: omapRows, isComplete: bool }) },
  output: { id: 6, body: record({ output: bytes }) },
});
export type StepResult = TypeOf<typeof stepResult>;

/** Why an operation did nothing: outcomes that its caller expects. */
export const OPERATION_FAILURES = {
  NOT_FOUND: "the object does not exist",
  EXISTS: "the object exists already",
  MISMATCH: "a condition does not hold",
  INVALID: "the operation makes no sense, or is larger than allowed",
  NO_CLASS: "the OSDs have no such class or method",
  /** The method's own code is in the text. */
  CLASS_REFUSED: "a method refused",
  FULL: "an OSD is full, or the pool's quota is used up",
  BLOCKED: "the client is on the blocklist",
  UNFOUND: "no copy of the object is left that can be read",
  CLASS_FAILED: "a class method threw an unexpected exception",
} as const;
export type OperationFailure = keyof typeof OPERATION_FAILURES;
const FAILURE_CODES = Object.keys(OPERATION_FAILURES) as OperationFailure[];

export const failure = record({
  code: oneOf(...FAILURE_CODES),
  /** The index of the step that it is about. */
  step: u32,
  detail: str,
});
export type Failure = TypeOf<typeof failure>;

export const PG_ORDERS = [
  "scrub",
  "deep-scrub",
  /** A deep scrub after which what the primary has counts where nobody can tell which copy is right. */
  "repair",
  /** Objects of which nobody has what was written last: the newest version that is left counts, or none. */
  "revert-unfound",
  "delete-unfound",
] as const;
export type PgOrder = (typeof PG_ORDERS)[number];

export const CLIENT_MESSAGES = {
  operate: {
    id: 0x0400,
    body: versioned(
      1,
      record({
        pg: pgIdCodec,
        /** Of the map by which the client found the PG and its primary. */
        epoch: epochCodec,
        object: str,
        /**
         * The client's number of this operation; the same when it is sent again, and then it is not carried out twice (O4).
         * The client is whom the connection says.
         */
        number: u53,
        /** All numbers below have been answered, so that nobody needs to remember them. */
        unanswered: u53,
        steps: list(objectStep, { max: STEPS_MAX }),
      }),
    ),
  },
  /** Objects of a PG in the order in which it holds them, behind a cursor. */
  listObjects: {
    id: 0x0401,
    body: versioned(
      1,
      record({ pg: pgIdCodec, epoch: epochCodec, cursor: optional(bytes), limit: u32 }),
    ),
  },

  /** For people and their programs: what its primary knows of a PG, as JSON. */
  describePg: {
    id: 0x0402,
    body: versioned(1, record({ pg: pgIdCodec, epoch: epochCodec })),
  },
  /** Something that is done for a PG because somebody asks. */
  orderPg: {
    id: 0x0403,
    body: versioned(1, record({ pg: pgIdCodec, epoch: epochCodec, order: oneOf(...PG_ORDERS) })),
  },

  operated: {
    id: 0x0410,
    body: versioned(
      1,
      record({
        /** Of the object after the operation; undefined if it is not there. */
        version: optional(objectVersion),
        results: list(stepResult, { max: STEPS_MAX }),
      }),
    ),
  },
  /** Nothing was changed. */
  failed: { id: 0x0411, body: versioned(1, failure) },
  /** Not here, or not any more: look at the map, at least of that epoch, and ask again. */
  retarget: { id: 0x0412, body: versioned(1, record({ epoch: epochCodec })) },
  describedPg: { id: 0x0414, body: versioned(1, record({ json: str })) },
  orderedPg: { id: 0x0415, body: versioned(1, record({ text: str })) },
  listed: {
    id: 0x0413,
    body: versioned(
      1,
      record({
        objects: list(record({ name: str, size: u53 }), { max: LIST_PAGE_MAX }),
        /** Undefined at the end. */
        cursor: optional(bytes),
      }),
    ),
  },
} as const;

export const clientRegistry = createRegistry(CLIENT_MESSAGES);
export type ClientMessage = MessageOf<typeof clientRegistry>;
export type Operate = Extract<ClientMessage, { readonly type: "operate" }>;
