/**
 * The lock object class. Each lock is an xattr of its object. Expired holders are ignored, and are
 * dropped when the lock next changes.
 */
import {
  LOCK_ERRORS,
  type LockHolder,
  type LockState,
  lockClass,
  lockState,
  MAX_LOCK_HOLDERS,
} from "../../client/class/lock.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { implement, type MethodContext } from "./object-class.ts";

const storedLock = versioned(1, lockState);

type Holder = Pick<LockHolder, "owner" | "cookie">;

export const lockMethods = implement(lockClass, {
  lock(context, { name, cookie, kind, tag, durationMs, renewal }) {
    const currentLock = readLock(context, name);
    const self = { owner: context.client, cookie };
    const others = currentLock?.holders.filter((holder) => !isSameHolder(holder, self)) ?? [];
    const isHeld = currentLock !== undefined && others.length < currentLock.holders.length;
    if (isHeld && renewal === "forbidden") failWith(context, "HELD", name);
    if (!isHeld && renewal === "required") failWith(context, "NOT_HELD", name);
    const isShared = kind === "shared" && currentLock?.kind === "shared" && currentLock.tag === tag;
    if (others.length > 0 && !isShared) failWith(context, "BUSY", name);
    if (others.length >= MAX_LOCK_HOLDERS) failWith(context, "FULL", name);
    const expiresAtMs = durationMs === undefined ? undefined : context.time.wallMs + durationMs;
    writeLock(context, name, { kind, tag, holders: [...others, { ...self, expiresAtMs }] });
    return {};
  },
  unlock(context, { name, cookie }) {
    release(context, name, { owner: context.client, cookie });
    return {};
  },
  break(context, { name, owner, cookie }) {
    release(context, name, { owner, cookie });
    return {};
  },
  assertHeld(context, { name, cookie }) {
    const self = { owner: context.client, cookie };
    const isHeld = readLock(context, name)?.holders.some((holder) => isSameHolder(holder, self));
    if (!isHeld) failWith(context, "NOT_HELD", name);
    return {};
  },
  info(context, { name }) {
    return { lock: readLock(context, name) };
  },
});

function release(context: MethodContext, name: string, target: Holder): void {
  const currentLock = readLock(context, name);
  const others = currentLock?.holders.filter((holder) => !isSameHolder(holder, target)) ?? [];
  if (currentLock === undefined || others.length === currentLock.holders.length) {
    failWith(context, "NOT_HELD", name);
  }
  writeLock(context, name, { ...currentLock, holders: others });
}

/** Returns the lock with its unexpired holders, or undefined if it has none. */
function readLock({ attributes, time }: MethodContext, name: string): LockState | undefined {
  const bytes = attributes.get(xattrName(name));
  if (bytes === undefined) return undefined;
  const lock = decode(storedLock, bytes);
  const holders = lock.holders.filter(
    ({ expiresAtMs }) => expiresAtMs === undefined || time.earliestMs < expiresAtMs,
  );
  return holders.length === 0 ? undefined : { ...lock, holders };
}

function writeLock(context: MethodContext, name: string, lock: LockState): void {
  const bytes = lock.holders.length === 0 ? undefined : encode(storedLock, lock);
  context.setAttribute(xattrName(name), bytes);
}

function xattrName(name: string): string {
  return `lock.${name}`;
}

function isSameHolder(left: Holder, right: Holder): boolean {
  return left.owner === right.owner && left.cookie === right.cookie;
}

function failWith(context: MethodContext, code: keyof typeof LOCK_ERRORS, name: string): never {
  return context.fail(code, `lock ${JSON.stringify(name)}: ${LOCK_ERRORS[code]}`);
}
