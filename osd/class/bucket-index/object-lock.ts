/** The rules of S3 Object Lock (invariant G12). They run inside the mutation's transaction. */
import type { KeyMutation, LockChange } from "../../../client/class/bucket-index/index-class.ts";
import type {
  IndexedVersion,
  ObjectLock,
  Retention,
} from "../../../client/class/bucket-index/index-values.ts";
import type { MethodContext } from "../object-class.ts";
import { confirmedTimeMs, failWith } from "./shard.ts";

export interface LockOverride {
  /** Set if the requester has asked to bypass governance retention and is allowed to. */
  readonly bypassesGovernance?: boolean | undefined;
  /** Set only by `destroyVersion`. */
  readonly ignoresLock?: boolean;
}

type Request = Pick<KeyMutation, "gatewayTimeMs"> & LockOverride;

export function checkDeletable(
  context: MethodContext,
  { extras }: IndexedVersion,
  request: Request,
): void {
  const lock = extras?.lock;
  if (lock === undefined || request.ignoresLock) return;
  if (lock.hasLegalHold) failWith(context, "LOCKED", "it has a legal hold");
  const binding = findBindingRetention(context, lock, request);
  if (binding !== undefined) failRetained(context, binding);
}

/** Returns the changed lock. Unless it is bypassed, an active retention can only be extended. */
export function changeLock(
  context: MethodContext,
  lock: ObjectLock | undefined,
  { change, gatewayTimeMs }: Request & { readonly change: LockChange },
): ObjectLock {
  if (change.type === "legalHold") return { ...lock, hasLegalHold: change.hasLegalHold };
  const { retention, bypassesGovernance } = change;
  const binding = findBindingRetention(context, lock, { gatewayTimeMs, bypassesGovernance });
  if (binding !== undefined) {
    const isExtended = retention?.mode === binding.mode && retention.untilMs >= binding.untilMs;
    if (!isExtended) failRetained(context, binding);
  }
  return { ...lock, retention };
}

/**
 * Returns the retention, unless it has ended or is bypassed. It ends only when the clocks of both
 * the cluster and the gateway have passed its date, in case one of them runs ahead.
 */
export function findBindingRetention(
  context: MethodContext,
  lock: ObjectLock | undefined,
  { gatewayTimeMs, bypassesGovernance }: Request,
): Retention | undefined {
  const retention = lock?.retention;
  if (
    retention === undefined ||
    retention.untilMs <= Math.min(confirmedTimeMs(context), gatewayTimeMs)
  ) {
    return undefined;
  }
  return retention.mode === "GOVERNANCE" && bypassesGovernance ? undefined : retention;
}

function failRetained(context: MethodContext, { mode }: Retention): never {
  return failWith(context, "LOCKED", `its ${mode.toLowerCase()} retention period has not ended`);
}
