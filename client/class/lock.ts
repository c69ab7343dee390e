/**
 * Advisory named locks on an object, modelled on Ceph's cls_lock. To fence a write, put
 * `assertHeld` before it in the same operation: the write then fails if the lock has been lost.
 */
import {
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { boundedString, declareClass, mutation, query } from "./class-method.ts";

export const MAX_LOCK_HOLDERS = 128;
/** A lock name, cookie or tag. The limit keeps a lock with MAX_LOCK_HOLDERS within an xattr. */
const text = boundedString(128);

/** The error codes of the methods, with their messages. */
export const LOCK_ERRORS = {
  BUSY: "held by another client in a conflicting mode",
  HELD: "already held by this client; set renewal to extend it",
  NOT_HELD: "not held by this client, or expired",
  FULL: "too many holders",
} as const;

const kind = oneOf("exclusive", "shared");

const lockHolder = record({
  /** The authenticated name of the client. */
  owner: str,
  /** Distinguishes holders within one client. */
  cookie: str,
  /** Expiry time on the primary's clock. Undefined if the lock does not expire. */
  expiresAtMs: optional(u53),
});
export type LockHolder = TypeOf<typeof lockHolder>;

export const lockState = record({
  kind,
  /** All holders of a shared lock must use the same tag. */
  tag: str,
  holders: list(lockHolder, { max: MAX_LOCK_HOLDERS }),
});
export type LockState = TypeOf<typeof lockState>;

export const lockClass = declareClass("lock", {
  lock: mutation(
    {
      name: text,
      cookie: text,
      kind,
      tag: text,
      /** Undefined for a lock that does not expire. */
      durationMs: optional(u32),
      /** Whether the client may or must hold the lock already. Renewing restarts the duration. */
      renewal: oneOf("forbidden", "allowed", "required"),
    },
    {},
  ),
  unlock: mutation({ name: text, cookie: text }, {}),
  /** Releases another client's lock. */
  break: mutation({ name: text, owner: str, cookie: text }, {}),
  /** Fails the operation unless the client holds the lock. */
  assertHeld: query({ name: text, cookie: text }, {}),
  /** `lock` is undefined if the lock has no holder. */
  info: query({ name: text }, { lock: optional(lockState) }),
});
