/**
 * The outcomes of recent modifying calls: NFS's duplicate request cache (invariant F3). Replies are
 * saved and expired in groups, one per checkpoint.
 */
import { oneOf, optional, record, type TypeOf, u53 } from "../../cluster/wire/codec.ts";
import { FILE_ERROR_CODES } from "./errors.ts";
import { type ByteString, byteString } from "./schema.ts";

const MAX_REPLIES = 100_000;
/** Linux retransmits over TCP after a reconnect, or else after 60 s. */
const RETENTION_MS = 600_000;

export const replyCodec = record({
  callId: byteString,
  error: optional(oneOf(...FILE_ERROR_CODES)),
  value: u53,
});
export type Reply = TypeOf<typeof replyCodec>;

interface ReplyGroup {
  readonly checkpoint: number;
  readonly replies: readonly Reply[];
  readonly expiresAtMs: number;
}

export class ReplyCache {
  readonly #byCallId = new Map<ByteString, Reply>();
  readonly #groups: ReplyGroup[] = [];
  #ungrouped: Reply[] = [];

  get(callId: ByteString): Reply | undefined {
    return this.#byCallId.get(callId);
  }

  add(replies: readonly Reply[]): void {
    for (const reply of replies) {
      this.#byCallId.set(reply.callId, reply);
      this.#ungrouped.push(reply);
    }
  }

  /** Groups the replies since the previous checkpoint, and returns them. */
  closeGroup(checkpoint: number, nowMs: number): readonly Reply[] {
    const replies = this.#ungrouped;
    this.#ungrouped = [];
    this.#groups.push({ checkpoint, replies, expiresAtMs: nowMs + RETENTION_MS });
    return replies;
  }

  /** Drops old groups, except the newest. Returns the checkpoint of the oldest remaining group. */
  expire(nowMs: number): number {
    while (this.#groups.length > 1) {
      const { replies, expiresAtMs } = this.#groups[0] as ReplyGroup;
      if (nowMs < expiresAtMs && this.#byCallId.size <= MAX_REPLIES) break;
      for (const { callId } of replies) this.#byCallId.delete(callId);
      this.#groups.shift();
    }
    return this.#groups[0]?.checkpoint ?? 0;
  }
}
