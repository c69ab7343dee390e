/**
 * A session's back channel, which tells the client when to retry a blocking lock (CB_NOTIFY_LOCK).
 *
 * A notice grants nothing. If one is lost, the client gets the lock when it next polls.
 */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { Reader } from "../../cluster/wire/reader.ts";
import {
  AUTH_SYS,
  type CallHeader,
  decodeReplyHeader,
  encodeCall,
  NO_AUTH,
  systemCredential,
} from "../rpc/message.ts";
import type { Peer } from "../rpc/service.ts";
import type { HostBudget } from "../state/collections.ts";
import { type Args, CALLBACK, type LockNotice } from "./protocol.ts";

const MAX_QUEUED_NOTICES = 64;

export class BackChannel {
  readonly #sessionId: string;
  readonly #minorVersion: number;
  readonly #host: string;
  /** Counts the queued notices of all sessions. */
  readonly #budget: HostBudget;
  readonly #queue: LockNotice[] = [];
  #program = 0;
  #credential: CallHeader["credential"] = NO_AUTH;
  #peer: Peer | undefined;
  /** The connection on which a notice awaits its reply. */
  #busyPeer: Peer | undefined;
  #sequence = 1;
  /** Whether the client may have seen `#sequence` in a call that it has not answered. */
  #isInDoubt = false;

  constructor(sessionId: string, minorVersion: number, host: string, budget: HostBudget) {
    this.#host = host;
    this.#budget = budget;
    this.#sessionId = sessionId;
    this.#minorVersion = minorVersion;
  }

  get isBound(): boolean {
    return this.#peer !== undefined;
  }

  get isDown(): boolean {
    return this.#peer?.signal.aborted === true;
  }

  configure({ program, security }: Args<"backchannelCtl">): void {
    const system = security.find((each) => each.type === "system");
    this.#program = program;
    this.#credential = system
      ? { flavor: AUTH_SYS, body: encode(systemCredential, system.credential).slice() }
      : NO_AUTH;
  }

  bind(peer: Peer): void {
    this.#peer = peer;
    void this.#sendNext();
  }

  notify(notice: LockNotice): void {
    if (!this.isBound || this.#queue.length >= MAX_QUEUED_NOTICES) return;
    if (this.#budget.findShortage(this.#host, 1)) return;
    this.#budget.charge(this.#host, 1);
    this.#queue.push(notice);
    void this.#sendNext();
  }

  discardNotices(count = this.#queue.length): void {
    this.#budget.charge(this.#host, -this.#queue.splice(0, count).length);
  }

  async #sendNext(): Promise<void> {
    const peer = this.#peer;
    const [notice] = this.#queue;
    if (notice === undefined || peer === this.#busyPeer) return;
    const wasInDoubt = this.#isInDoubt;
    this.#busyPeer = peer;
    this.#isInDoubt = true;
    const reply = await peer?.callBack?.((xid) => this.#encode(xid, notice));
    if (reply === undefined || peer !== this.#busyPeer) return;
    this.#busyPeer = undefined;
    this.#isInDoubt = false;
    if (hasUsedSequence(reply)) this.#sequence = (this.#sequence + 1) >>> 0;
    // The client may have taken the call for a retry and ignored it, so it is sent once more.
    if (!wasInDoubt) this.discardNotices(1);
    void this.#sendNext();
  }

  #encode(xid: number, notice: LockNotice): Uint8Array[] {
    const { id: procedure, version, args } = CALLBACK;
    const header = {
      xid,
      program: this.#program,
      version,
      procedure,
      credential: this.#credential,
    };
    const slot = { sessionId: this.#sessionId, sequence: this.#sequence, slot: 0, highestSlot: 0 };
    return encodeCall(header, args, {
      tag: EMPTY_BYTES,
      minorVersion: this.#minorVersion,
      operations: [
        { type: "sequence", cacheThis: false, referringCalls: [], ...slot },
        { type: "notifyLock", ...notice },
      ],
    });
  }
}

/** Whether CB_SEQUENCE has succeeded, in this call or in an earlier one with the same number. */
function hasUsedSequence(reply: Uint8Array): boolean {
  const input = new Reader(reply);
  try {
    if (decodeReplyHeader(input).status.type !== "SUCCESS") return false;
    const { status, resultCount } = CALLBACK.result.decode(input);
    return resultCount > 1 || status === "RETRY_UNCACHED_REP" || status === "SEQ_FALSE_RETRY";
  } catch (error) {
    if (error instanceof CodecError) return false;
    throw error;
  }
}
