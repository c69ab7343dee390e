/**
 * The contents of one log slot, and the outcome of applying it.
 *
 * A batch holds requests in execution order. Unlike ZooKeeper's transactions, it does not hold
 * their results. Everything nondeterministic (the time, client identities, session expiry) is
 * resolved before proposing and recorded in the batch (invariant M5).
 *
 *   ┌────────────┬───────────┬───────────┬────────────┬───────────────┐
 *   │ version u8 │ epoch u53 │ index u53 │ wallMs u53 │ list of Entry │
 *   └────────────┴───────────┴───────────┴────────────┴───────────────┘
 *
 * `epoch` is the proposing leader's round, `index` counts its batches from 0, and `wallMs` is its
 * wall clock.
 */
import { utf8Size } from "../../cluster/base/bytes.ts";
import {
  bytes,
  checked,
  i32,
  list,
  oneOf,
  record,
  str,
  type TypeOf,
  u32,
  u53,
  union,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { Acl } from "../../cluster/zookeeper/protocol/acl.ts";
import type { ErrorCode } from "../../cluster/zookeeper/protocol/errors.ts";
import type { SessionId } from "./session-table.ts";
import { treeSettings } from "./settings.ts";

export const MAX_ENCODED_ENTRIES = 65_536;
/** Maximum identities per client. It has one for its address and one per set of credentials. */
export const MAX_IDENTITIES = 256;
const PASSWORD_SIZE = 16;
/**
 * Highest allowed epoch. The epoch is the upper half of a zxid, which must remain a safe integer.
 */
export const MAX_EPOCH = 2 ** 21 - 1;
export const MAX_ZXID_COUNTER = 2 ** 32 - 1;

const identity = record({ scheme: str, id: str });
export type Identity = TypeOf<typeof identity>;

/** Encoded size of the identities in an entry. */
export function identityBytes(identities: readonly Identity[]): number {
  let bytes = 0;
  for (const { scheme, id } of identities) bytes += 8 + utf8Size(scheme) + utf8Size(id);
  return bytes;
}

const epoch = checked(u53, (raw) => (raw <= MAX_EPOCH ? raw : undefined));
const timeoutMs = checked(u32, (raw) => (raw > 0 ? raw : undefined));
const password = checked(bytes, (raw) => (raw.byteLength === PASSWORD_SIZE ? raw : undefined));

/** Identifies a client connection: the server's random process id and its connection counter. */
const CONNECTION_FIELDS = { serverId: u53, connection: u32 };

/**
 * - request: a client write. `sequence` numbers the connection's writes from 1, and `body` is the
 *   request as the client encoded it.
 * - createSession: the entry's zxid becomes the session id.
 * - attachSession: moves a session to a new connection and restarts its sequence. `from` is the
 *   previous connection as the new server saw it, so that a delayed or duplicate entry cannot move
 *   the session back.
 * - expireSession: has the same effect as closeSession.
 * - reap: removes an empty container or expired TTL znode, if it still qualifies.
 * - settings: replaces the tree settings.
 */
export const entry = union({
  request: {
    id: 1,
    body: record({
      session: u53,
      ...CONNECTION_FIELDS,
      sequence: u53,
      identities: list(identity, { max: MAX_IDENTITIES }),
      op: i32,
      body: bytes,
    }),
  },
  createSession: { id: 2, body: record({ ...CONNECTION_FIELDS, timeoutMs, password }) },
  attachSession: {
    id: 3,
    body: record({
      session: u53,
      ...CONNECTION_FIELDS,
      timeoutMs,
      password,
      from: record(CONNECTION_FIELDS),
    }),
  },
  expireSession: { id: 4, body: record({ session: u53 }) },
  reap: { id: 5, body: record({ path: str, kind: oneOf("container", "ttl") }) },
  settings: { id: 6, body: record({ settings: treeSettings }) },
});
export type Entry = TypeOf<typeof entry>;
export type EntryOf<Type extends Entry["type"]> = Extract<Entry, { readonly type: Type }>;

export const batch = versioned(
  4,
  record({ epoch, index: u53, wallMs: u53, entries: list(entry, { max: MAX_ENCODED_ENTRIES }) }),
);
export type Batch = TypeOf<typeof batch>;

// Results of applying a batch, from which the server responds to clients and fires watches.

export type TriggerType = "nodeCreated" | "nodeDeleted" | "nodeDataChanged" | "nodeChildrenChanged";

/**
 * A change that may fire watches on `path`. A client receives the event only if it may read the
 * znode. ZooKeeper has checked this since CVE-2024-23944, because a recursive watch would otherwise
 * reveal names that the client cannot list.
 */
export interface Trigger {
  readonly type: TriggerType;
  readonly path: string;
  readonly zxid: number;
  /** The znode's ACL, or its last ACL if it was deleted. */
  readonly acl: readonly Acl[];
}

export interface Outcome {
  /**
   * - applied: the entry was applied, or failed with `error`.
   * - duplicate: the entry was already applied. The original result is not available.
   * - skipped: earlier requests of its connection are missing; the server must resend
   *   them in order. For attachSession: the session has moved, and the server must retry with the
   *   new `from`.
   */
  readonly kind: "applied" | "duplicate" | "skipped";
  /** The zxid for the reply header: the entry's own, or the latest one if it consumed none. */
  readonly zxid: number;
  readonly error: ErrorCode;
  /** The encoded reply body. Absent on error. */
  readonly response?: Uint8Array | undefined;
  /** The session that the entry refers to, if any. */
  readonly session?: SessionId | undefined;
  readonly triggers: readonly Trigger[];
  /** Describes a quota that the entry exceeded without being rejected. */
  readonly quotaWarning?: string | undefined;
}

/** A rejected batch changes nothing (invariant M2). Any other batch has one outcome per entry. */
export type BatchOutcome =
  | { readonly isRejected: true }
  | { readonly isRejected: false; readonly outcomes: readonly Outcome[] };

export const NO_TRIGGERS: readonly Trigger[] = [];
