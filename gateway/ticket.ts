/**
 * A request's claim on the gateway's resources, as handlers see it. http/request-ticket.ts
 * implements it, and releases whatever the request still holds when it ends. Refusals are THROTTLED
 * errors.
 */
import type { LoadSource } from "../cluster/coordination/load-meter.ts";

/**
 * The memory with which an upload or download can always proceed, and the unit of loans. It equals
 * the OSDs' extent size, so plaintext writes stay extent-aligned. It must be a multiple of the
 * encryption block size, and equal STRIPE_UNIT_BYTES.
 */
export const MIN_TRANSFER_BYTES = 256 << 10;
/** An object of up to this size is transferred without reserving memory. */
export const MAX_UNRESERVED_BYTES = 64 << 10;
/** Covers a typical request or response document with 1,000 entries. */
const BULK_BYTES = 1 << 20;

export type WorkKind = "bulk" | "read" | "manifest" | "xml" | "keystone" | "admin";

export interface Ticket {
  /** What the request counts for in `kelp top`. */
  readonly source?: LoadSource;
  /** The memory that the request has reserved or borrowed. */
  readonly heldBytes: number;
  /** The most that `borrow` would lend now. */
  readonly spareBytes: number;
  /**
   * Charges the request to a user, or else to the client's address, and applies the user's rate
   * limit. Returns a promise only if the request must wait.
   */
  admit(userId: string | undefined): Promise<void> | undefined;
  /**
   * Reserves `bytes` of memory that the request needs now. Only the first call waits, so that
   * requests cannot deadlock (invariant R12). Later calls are refused if there is no room.
   *
   * `laterBytes` is the memory that those later calls will need. The first call waits for it too,
   * and sets it aside for them. It does not count in `heldBytes`, and later calls ignore it.
   */
  reserve(bytes: number, laterBytes?: number): Promise<void>;
  /** Borrows optional memory, for larger chunks. Returns the amount, which may be zero. */
  borrow(maxBytes: number): number;
  release(bytes: number): void;
  /** Counts bytes against the user's bandwidth limit. Returns a promise only if they exceed it. */
  pace(bytes: number): Promise<void> | undefined;
  /** Runs expensive work in a slot that is charged to `userId`, by default the request's principal. */
  run<T>(kind: WorkKind, work: () => Promise<T>, userId?: string): Promise<T>;
}

/** For callers that limit their own concurrency. */
export const UNLIMITED_TICKET: Ticket = {
  heldBytes: Infinity,
  spareBytes: Infinity,
  admit: () => undefined,
  reserve: async () => {},
  borrow: (maxBytes) => maxBytes,
  release: () => {},
  pace: () => undefined,
  run: (_kind, work) => work(),
};

/** Runs an operation on many keys or parts, such as a listing. */
export async function runBulk<T>(ticket: Ticket, work: () => Promise<T>): Promise<T> {
  await ticket.reserve(0, BULK_BYTES);
  return await ticket.run("bulk", work);
}

/** Counts the request for the first bucket that it resolves. */
export function attributeToBucket(
  { source }: Ticket,
  { tenant, name }: { tenant: string; name: string },
): void {
  if (source !== undefined) source.bucket ??= tenant === "" ? name : `${tenant}:${name}`;
}
