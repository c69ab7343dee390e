/**
 * The outcomes of recent modifying calls: NFS's duplicate request cache (invariant F3). Replies are
 * saved and expired in groups, one per checkpoint.
 */
import { oneOf, optional, record, type TypeOf, u53 } from "../../cluster/wire/codec.ts";
import { FILE_ERROR_CODES } from "./errors.ts";
import { type ByteString, byteString } from "./schema.ts";

/** A call ID starts with this many bytes that identify the client. */
export const CLIENT_ID_SIZE = 3;
/** A client's unanswered calls are among its latest, so this many are evicted last. */
const PROTECTED_REPLIES_PER_CLIENT = 1_024;
/** Linux retransmits over TCP after a reconnect, or else after 60 s. */
export const RETENTION_MS = 600_000;

export const replyCodec = record({
  callId: byteString,
  error: optional(oneOf(...FILE_ERROR_CODES)),
  value: u53,
});
export type Reply = TypeOf<typeof replyCodec>;

export interface ReplyGroup {
  readonly checkpoint: number;
  replies: readonly Reply[];
  readonly expiresAtMs: number;
}

export class ReplyCache {
  readonly #byCallId = new Map<ByteString, Reply>();
  readonly #countByClient = new Map<ByteString, number>();
  /** Oldest first. */
  readonly #groups = new Set<ReplyGroup>();
  #ungrouped: Reply[] = [];

  get size(): number {
    return this.#byCallId.size;
  }

  get(callId: ByteString): Reply | undefined {
    return this.#byCallId.get(callId);
  }

  add(replies: readonly Reply[]): void {
    for (const reply of replies) {
      this.#byCallId.set(reply.callId, reply);
      this.#adjustCount(reply, 1);
      this.#ungrouped.push(reply);
    }
  }

  /** Groups the replies since the previous checkpoint, and returns them. */
  closeGroup(checkpoint: number, nowMs: number): readonly Reply[] {
    const replies = this.#ungrouped;
    this.#ungrouped = [];
    this.#groups.add({ checkpoint, replies, expiresAtMs: nowMs + RETENTION_MS });
    return replies;
  }

  /** Drops expired and excess replies, and returns the groups that have changed. */
  evict(nowMs: number, maxCount: number): ReadonlySet<ReplyGroup> {
    const changed = new Set<ReplyGroup>();
    const thin = (group: ReplyGroup, protectedCount: number): void => {
      const kept: Reply[] = [];
      for (const reply of group.replies) {
        if (this.#countOf(reply) <= protectedCount) kept.push(reply);
        else {
          this.#byCallId.delete(reply.callId);
          this.#adjustCount(reply, -1);
        }
      }
      if (kept.length === 0) this.#groups.delete(group);
      if (kept.length === 0 || kept.length < group.replies.length) changed.add(group);
      group.replies = kept;
    };
    for (const group of this.#groups) if (nowMs >= group.expiresAtMs) thin(group, 0);
    // The newest group stays, because its calls may not have been answered yet.
    const older = [...this.#groups].slice(0, -1);
    for (const protectedCount of [PROTECTED_REPLIES_PER_CLIENT, 0])
      for (const group of older) if (this.#byCallId.size > maxCount) thin(group, protectedCount);
    return changed;
  }

  #countOf(reply: Reply): number {
    return this.#countByClient.get(clientOf(reply)) ?? 0;
  }

  #adjustCount(reply: Reply, delta: number): void {
    const count = this.#countOf(reply) + delta;
    if (count === 0) this.#countByClient.delete(clientOf(reply));
    else this.#countByClient.set(clientOf(reply), count);
  }
}

function clientOf({ callId }: Reply): ByteString {
  return callId.slice(0, CLIENT_ID_SIZE);
}
