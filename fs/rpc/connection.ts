/**
 * One client's connection: reassembles records and runs their calls concurrently.
 *
 * Each call acquires its memory in one step, because calls that hold some memory while they wait for
 * more could deadlock. A large record does so before it is received. A small record does so after it
 * has been decoded, when the size of its result is known.
 *
 * A call that needs an unavailable PG is parked and later run again. If too many are parked, it is
 * dropped, and the client retransmits it. NFS3ERR_JUKEBOX would reach some applications as an error.
 */

import { setMaxListeners } from "node:events";
import { EMPTY_BYTES, sizeOf, transientBytes } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { PgUnavailableError } from "../../cluster/base/error.ts";
import { isLoopbackHost } from "../../cluster/net/address.ts";
import { type Budget, type BudgetAccount, REQUEST_MEMORY } from "../../cluster/net/budget.ts";
import type { Channel } from "../../cluster/net/channel.ts";
import { ReplyQueue } from "../../cluster/net/reply-queue.ts";
import { recyclePayload } from "../../cluster/wire/payload-pool.ts";
import { uninitializedBytes } from "../../cluster/wire/writer.ts";
import { encodeRefusal, encodeResult, LAST_FRAGMENT, MARK_SIZE, replyXidOf } from "./message.ts";
import { type Call, decodeCall, type Peer, type RefusedCall, type Service } from "./service.ts";

/** Leaves room for the headers of a 1 MiB WRITE. */
export const MAX_RECORD_SIZE = (1 << 20) + 4_096;
const MAX_SMALL_RECORD_SIZE = 2_048;
/** The memory reserved for every call. It covers a small record and a small result. */
const CALL_COST = 16 << 10;
/** Fragments are not charged to the memory budget, so a flood of them could block the event loop. */
const MAX_FRAGMENTS_PER_TURN = 64;
/** Maximum calls to the client that await a reply. */
const MAX_CALLBACKS = 64;
/**
 * Calls that are answered from the cache run in short turns, so that the client can work on the first
 * replies meanwhile. Other calls run in long turns, so that they share a journal record.
 */
const CALLS_PER_TURN = { short: 8, long: 256 };
const NEVER = Number.POSITIVE_INFINITY;

export interface CallSummary {
  /** The procedure's name in lower case, or "unknown" after an RPC error. */
  readonly procedure: string;
  /** The size of the arguments. */
  readonly receivedBytes: number;
  readonly sentBytes: number;
  readonly client: string;
  readonly fileSystem?: string | undefined;
}

/** `error` is an RPC error such as GARBAGE_ARGS, or the status of a result other than OK. */
export type CallObserver = (call: CallSummary, latencyMs: number, error?: string) => void;

export interface ConnectionOptions {
  readonly services: readonly Service[];
  readonly clock: Clock;
  readonly budget: Budget;
  readonly observe?: CallObserver | undefined;
  /** Called if a handler rejects while the connection is open. */
  onFailure(call: Call, error: unknown): void;
}

export class RpcConnection implements BudgetAccount, Peer {
  readonly host: string;
  readonly port: number;
  readonly isLoopback: boolean;
  readonly connectedAtMs: number;
  readonly signal: AbortSignal;
  readonly principal: string;
  /** When the latest record began, or the connection was opened. */
  activeAtMs: number;
  readonly #channel: Channel;
  readonly #options: ConnectionOptions;
  readonly #replies: ReplyQueue;
  readonly #mark = Buffer.alloc(MARK_SIZE);
  /** The first `#size` bytes hold the fragments that have been announced so far. */
  #record = EMPTY_BYTES;
  #size = 0;
  #fragmentCount = 0;
  #callsLeftInTurn = CALLS_PER_TURN.long;
  /** The outages for which calls were dropped. */
  readonly #dropReasons = new Set<string>();
  /** The calls to the client that await a reply, by XID. */
  readonly #callbacks = new Map<number, (reply: Uint8Array | undefined) => void>();
  #nextXid = 1;
  /** Set while a large record is being received. */
  #receiving: { readonly cost: number; readonly sinceMs: number } | undefined;
  /** Set once no more calls are accepted. */
  #closeReason: string | undefined;

  constructor(channel: Channel, host: string, principal: string, options: ConnectionOptions) {
    this.host = host;
    this.port = channel.remotePort;
    // The source alone is not enough: a local process can use 127.0.0.1 to reach any local address.
    this.isLoopback = isLoopbackHost(host) && isLoopbackHost(channel.localHost);
    this.signal = channel.signal;
    this.principal = principal;
    this.connectedAtMs = options.clock.nowMs();
    this.activeAtMs = this.connectedAtMs;
    this.#channel = channel;
    this.#options = options;
    this.#replies = new ReplyQueue(
      channel,
      options.clock,
      (cost) => this.#release(cost),
      recyclePayload,
    );
    setMaxListeners(0, this.signal); // Each parked call adds one.
    this.signal.addEventListener("abort", () => this.#onClosed());
    this.#expectMark();
  }

  stalledSinceMs(): number {
    return Math.min(this.#receiving?.sinceMs ?? NEVER, this.#replies.sendingSinceMs);
  }

  close(reason: string): void {
    this.#channel.close(reason);
  }

  /** Accepts no more calls, and closes the connection once the running ones are answered. */
  finish(reason: string): void {
    this.#closeReason ??= reason;
    this.#channel.stopReading();
    this.#release(this.#resetRecord());
  }

  callBack(encode: (xid: number) => Uint8Array[]): Promise<Uint8Array | undefined> {
    // XIDs are predictable, so a client could answer callbacks without ever reading them.
    const isBacklogged = this.#options.budget.heldBy(this) > 2 * REQUEST_MEMORY.maxPerAccount;
    if (isBacklogged || this.#callbacks.size >= MAX_CALLBACKS)
      this.close("the client does not process callbacks");
    if (this.#closeReason !== undefined) return Promise.resolve(undefined);
    const xid = this.#nextXid++ >>> 0;
    this.#options.budget.charge(this, CALL_COST);
    this.#replies.push(encode(xid), CALL_COST);
    return new Promise((resolve) => this.#callbacks.set(xid, resolve));
  }

  readonly #expectMark = (): void => {
    if (this.#closeReason === undefined) this.#channel.expect(this.#mark, this.#onMark);
  };

  readonly #onMark = (): void => {
    const { clock } = this.#options;
    if (this.#size === 0) this.activeAtMs = clock.nowMs();
    const mark = this.#mark.readUInt32BE();
    const isLast = mark >= LAST_FRAGMENT;
    const size = this.#size + (mark & ~LAST_FRAGMENT);
    if (size > MAX_RECORD_SIZE) {
      this.close(`a record of ${size} bytes exceeds the limit of ${MAX_RECORD_SIZE}`);
    } else if (size <= this.#record.length) {
      this.#receiveFragment(this.#record, size, isLast);
    } else if (size <= MAX_SMALL_RECORD_SIZE) {
      this.#receiveFragment(transientBytes(isLast ? size : MAX_SMALL_RECORD_SIZE), size, isLast);
    } else {
      const capacity = isLast ? size : MAX_RECORD_SIZE;
      const cost = CALL_COST + capacity;
      this.#acquire(cost, () => {
        this.#receiving = { cost, sinceMs: clock.nowMs() };
        const record = uninitializedBytes(capacity);
        record.set(this.#record.subarray(0, this.#size));
        this.#receiveFragment(record, size, isLast);
      });
    }
  };

  #receiveFragment(record: Uint8Array, size: number, isLast: boolean): void {
    const fragment = record.subarray(this.#size, size);
    this.#record = record;
    this.#size = size;
    const next = isLast ? this.#onRecord : this.#expectNextFragment;
    if (fragment.length === 0) next();
    else this.#channel.expect(fragment, next);
  }

  readonly #expectNextFragment = (): void => {
    if (++this.#fragmentCount % MAX_FRAGMENTS_PER_TURN === 0)
      this.#options.clock.soon(this.#expectMark);
    else this.#expectMark();
  };

  readonly #onRecord = (): void => {
    const record = this.#record.subarray(0, this.#size);
    const call = decodeCall(this.#options.services, this, record);
    if (call === undefined) {
      this.#onReply(record);
      return;
    }
    const acquired = this.#resetRecord();
    const resultCost = "refusal" in call ? 0 : (call.procedure.resultCost?.(call.args) ?? 0);
    if (acquired === 0) {
      const cost = CALL_COST + resultCost;
      this.#acquire(cost, () => this.#start(call, cost));
    } else if (resultCost === 0) {
      this.#start(call, acquired);
    } else {
      void this.#enlargeAndStart(call, acquired, resultCost);
    }
  };

  #onReply(record: Uint8Array): void {
    const xid = replyXidOf(record) ?? -1;
    const resolve = this.#callbacks.get(xid);
    if (resolve === undefined) {
      this.close("a record is not an RPC call");
      return;
    }
    this.#callbacks.delete(xid);
    resolve(record);
    this.#release(this.#resetRecord());
    this.#expectMark();
  }

  /** Parks a call with large arguments and a large result until it can acquire both in one step. */
  async #enlargeAndStart(call: Call | RefusedCall, acquired: number, resultCost: number) {
    const { budget } = this.#options;
    if (!budget.canPark(this)) {
      this.close("too many calls are parked");
      this.#release(acquired);
      return;
    }
    budget.charge(this, resultCost);
    await budget.park(this, acquired + resultCost, acquired, Promise.resolve());
    this.#start(call, acquired + resultCost);
  }

  /** Forgets the current record, and returns the memory that was acquired for it. */
  #resetRecord(): number {
    const cost = this.#receiving?.cost ?? 0;
    this.#receiving = undefined;
    this.#record = EMPTY_BYTES;
    this.#size = 0;
    return cost;
  }

  #start(call: Call | RefusedCall, cost: number): void {
    if ("refusal" in call) {
      const reply = encodeRefusal(call.xid, call.refusal);
      const summary = {
        procedure: "unknown",
        receivedBytes: 0,
        sentBytes: sizeOf(reply),
        client: this.host,
      };
      this.#options.observe?.(summary, 0, call.refusal.type);
      this.#replies.push(reply, cost);
    } else {
      void this.#execute(call, cost, this.activeAtMs);
    }
    if (--this.#callsLeftInTurn > 0) this.#expectMark();
    else this.#options.clock.soon(this.#startTurn);
  }

  readonly #startTurn = (): void => {
    const { batchCount } = this.#replies;
    this.#replies.flush();
    this.#callsLeftInTurn =
      CALLS_PER_TURN[this.#replies.batchCount > batchCount ? "short" : "long"];
    this.#expectMark();
  };

  async #execute(call: Call, cost: number, startedAtMs: number): Promise<void> {
    const { procedure, encodedArgs } = call;
    const { clock, observe, onFailure } = this.#options;
    try {
      this.signal.throwIfAborted();
      const result = await procedure.run(call.args, call);
      this.signal.throwIfAborted();
      const reply = encodeResult(call.xid, procedure.result, result);
      observe?.(
        {
          procedure: result.label ?? procedure.name,
          receivedBytes: encodedArgs.length,
          sentBytes: sizeOf(reply),
          client: this.host,
          fileSystem: call.fileSystem,
        },
        clock.nowMs() - startedAtMs,
        result.status === "OK" ? undefined : result.status,
      );
      this.#replies.push(reply, cost);
    } catch (error) {
      if (error instanceof PgUnavailableError) {
        void this.#defer(call, cost, startedAtMs, error);
        return;
      }
      if (!this.signal.aborted) onFailure(call, error);
      // The outcome is unknown. The client reconnects and retransmits the call (invariant F3).
      this.close("a call failed");
      this.#release(cost);
    }
  }

  async #defer(call: Call, cost: number, startedAtMs: number, outage: PgUnavailableError) {
    const { budget } = this.#options;
    if (this.#closeReason === undefined && budget.canPark(this)) {
      const retainedBytes = cost - (call.procedure.resultCost?.(call.args) ?? 0);
      await budget.park(this, cost, retainedBytes, outage.untilAvailable(this.signal));
      void this.#execute(call, cost, startedAtMs);
    } else {
      this.#release(cost);
      void this.#closeAfter(outage);
    }
  }

  /** A client retransmits as soon as it reconnects, and otherwise only after a minute or more. */
  async #closeAfter({ message, untilAvailable }: PgUnavailableError): Promise<void> {
    if (this.#dropReasons.has(message)) return;
    this.#dropReasons.add(message);
    await untilAvailable(this.signal);
    this.close(`calls were dropped: ${message}`);
  }

  #acquire(cost: number, proceed: () => void): void {
    const { budget } = this.#options;
    if (budget.tryAcquire(this, cost)) proceed();
    else
      budget.wait(this, cost, () => {
        if (this.#closeReason === undefined) proceed();
        else this.#release(cost);
      });
  }

  #release(cost: number): void {
    const { budget } = this.#options;
    budget.release(this, cost);
    if (this.#closeReason !== undefined && budget.heldBy(this) === 0) this.close(this.#closeReason);
  }

  /** Running calls keep their memory until they end. */
  #onClosed(): void {
    this.#closeReason ??= "the connection was closed";
    for (const resolve of this.#callbacks.values()) resolve(undefined);
    this.#callbacks.clear();
    this.#options.budget.close(this);
    this.#options.budget.release(this, this.#resetRecord() + this.#replies.discard());
  }
}
