/**
 * Runs one attempt of a COMPOUND (invariant F13).
 *
 * An attempt either finishes or is interrupted: a PG is unavailable, an outcome is unknown, or the
 * connection has closed. In both cases the slot keeps the results so far. A later attempt, by the RPC
 * layer or by the client, repeats those results and runs only the remaining operations.
 */

import { sizeOf } from "../../cluster/base/bytes.ts";
import { PgUnavailableError } from "../../cluster/base/error.ts";
import { xxh64 } from "../../cluster/wire/checksum.ts";
import { encodeParts } from "../rpc/message.ts";
import { paddingOf } from "../rpc/xdr.ts";
import { StateError } from "../state/types.ts";
import { FileError } from "../store/errors.ts";
import { ATTRIBUTE_OPERATIONS } from "./attribute-operations.ts";
import type { CompoundContext, Implementations } from "./context.ts";
import { FILE_OPERATIONS } from "./file-operations.ts";
import { replayChange } from "./lost-session.ts";
import { NAMESPACE_OPERATIONS } from "./namespace-operations.ts";
import {
  type Args,
  definitionOf,
  ILLEGAL_OPERATION,
  type Operation,
  type OperationResult,
  operationResult,
  SEQUENCE_STATUS,
} from "./protocol.ts";
import { SESSION_OPERATIONS } from "./session-operations.ts";
import { MAX_CACHED_SIZE, type Session, type SlotRequest } from "./sessions.ts";
import { type ErrorStatus, type Status, StatusError } from "./status.ts";
import { XATTR_OPERATIONS } from "./xattr-operations.ts";

const IMPLEMENTATIONS: Required<Implementations> = {
  ...ATTRIBUTE_OPERATIONS,
  ...FILE_OPERATIONS,
  ...NAMESPACE_OPERATIONS,
  ...SESSION_OPERATIONS,
  ...XATTR_OPERATIONS,
};

type OperationType = Operation["type"];

/** The operations that may be sent alone, without a SEQUENCE. */
const SESSIONLESS = new Set<OperationType>([
  "exchangeId",
  "createSession",
  "destroySession",
  "bindConnToSession",
  "destroyClientid",
]);
/** The operations that must not run twice. */
const MODIFYING = new Set<OperationType>([
  ...SESSIONLESS,
  "close",
  "create",
  "deallocate",
  "freeStateid",
  "link",
  "lock",
  "locku",
  "open",
  "openDowngrade",
  "reclaimComplete",
  "remove",
  "removexattr",
  "rename",
  "setattr",
  "setxattr",
  "write",
]);
const FIRST_OPCODE = 3;
/** The last opcode of each supported minor version, including the extension of RFC 8276. */
export const LAST_OPCODES: Readonly<Record<number, number>> = { 1: 58, 2: 75 };

/** The smallest RPC header of a call. */
const CALL_OVERHEAD = 40;
/** The RPC header of a reply, and the status, tag length and result count of its COMPOUND. */
const REPLY_OVERHEAD = 24 + 12;
/** The arguments of a COMPOUND up to the end of SEQUENCE, without the tag. */
const SEQUENCE_END = 12 + 36;
const SEQUENCE_RESULT_SIZE = 44;
/** The opcode and status that begin every result. */
const RESULT_OVERHEAD = 8;
/** A change starts only if the reply has this much room, which is enough to report its success. */
const MODIFYING_RESULT_SIZE = 96;
/** A retry is compared with the original by this many bytes, to avoid hashing the data of WRITE. */
const DIGESTED_SIZE = 1_024;

export class CompoundAttempt {
  status: Status = "OK";
  /** The encoded results. That of SEQUENCE is one part. */
  readonly parts: Uint8Array[] = [];
  readonly #context: CompoundContext;
  readonly #tagSize: number;
  #overflowStatus: ErrorStatus = "REP_TOO_BIG";

  constructor(context: CompoundContext) {
    const { length } = context.args.tag;
    this.#context = context;
    this.#tagSize = length + paddingOf(length);
  }

  /** Rejects if the attempt is interrupted. */
  run(): Promise<void> {
    const [first] = this.#context.args.operations;
    return first?.type === "sequence" ? this.#runInSession(first.args) : this.#runOperations();
  }

  async #runInSession(args: Args<"sequence">): Promise<void> {
    const { server, call } = this.#context;
    const digest = this.#digest();
    this.#context.requestId = `${args.sessionId} ${args.slot} ${args.sequence} ${digest}`;
    let endCall: (() => void) | undefined;
    try {
      let session = server.sessions.find(args.sessionId, call.peer);
      while (session.isRunning(args.slot)) {
        await session.stopped.wait();
        session = server.sessions.find(args.sessionId, call.peer);
      }
      this.#applyLimits(session, args.cacheThis);
      endCall = session.client.beginCall();
      await this.#runOnSlot(session, session.accept(args.slot, args.sequence, digest), args);
    } catch (error) {
      const failure = failureOf("sequence", error);
      const replayed = failure.status === "BADSESSION" && (await replayChange(this.#context, args));
      for (const result of replayed || [failure]) this.#append(result);
    } finally {
      endCall?.();
    }
  }

  #applyLimits({ limits }: Session, cacheThis: boolean): void {
    const context = this.#context;
    if (context.args.operations.length > limits.maxOperations)
      throw new StatusError("TOO_MANY_OPS");
    if (CALL_OVERHEAD + context.call.encodedArgs.length > limits.maxRequestSize)
      throw new StatusError("REQ_TOO_BIG");
    const maxSize = cacheThis ? limits.maxCachedSize : limits.maxResponseSize;
    if (maxSize < limits.maxResponseSize) this.#overflowStatus = "REP_TOO_BIG_TO_CACHE";
    const room = maxSize - REPLY_OVERHEAD - this.#tagSize;
    if (room < SEQUENCE_RESULT_SIZE) throw new StatusError(this.#overflowStatus);
    context.room = room - RESULT_OVERHEAD;
  }

  /** Omits the tag and SEQUENCE, which can differ in a retry. */
  #digest(): bigint {
    const { encodedArgs, credential } = this.#context.call;
    const start = this.#tagSize + SEQUENCE_END;
    return (
      xxh64(encodedArgs.subarray(start, start + DIGESTED_SIZE)) + BigInt(credential?.uid ?? -1)
    );
  }

  async #runOnSlot(session: Session, request: SlotRequest, args: Args<"sequence">): Promise<void> {
    this.#context.slot = { session, request };
    this.#append({ type: "sequence", status: "OK", value: describeSlot(session, args) });
    this.#restore(request);
    if (request.phase === "finished" && request.progress !== undefined) return;
    request.phase = "running";
    try {
      await this.#runOperations();
      request.phase = "finished";
    } catch (error) {
      // A client cannot renew its lease while its reclaim is parked (invariant F11).
      if (error instanceof PgUnavailableError && session.client.isInGrace)
        void error.untilAvailable(this.#context.call.peer.signal).then(session.client.beginCall());
      throw error;
    } finally {
      if (request.phase === "running") request.phase = "interrupted";
      if (this.#context.hasChanged || args.cacheThis) this.#save(request);
      session.stopped.wakeAll();
    }
  }

  #save(request: SlotRequest): void {
    const { position: resultCount, current, saved } = this.#context;
    const parts = this.parts.slice(1);
    if (sizeOf(parts) > MAX_CACHED_SIZE) request.progress = "uncached";
    else {
      const results = Buffer.concat(parts).toString("latin1");
      request.progress = { status: this.status, resultCount, results, current, saved };
    }
  }

  #restore({ progress }: SlotRequest): void {
    const context = this.#context;
    if (progress === undefined) return;
    context.hasChanged = true;
    if (progress === "uncached") {
      const type = context.args.operations[1]?.type ?? ILLEGAL_OPERATION;
      this.#append({ type, status: "RETRY_UNCACHED_REP" });
      return;
    }
    this.status = progress.status;
    this.parts.push(Buffer.from(progress.results, "latin1"));
    context.room -= progress.results.length;
    context.position = progress.resultCount;
    context.current = progress.current;
    context.saved = progress.saved;
  }

  async #runOperations(): Promise<void> {
    const context = this.#context;
    const { operations } = context.args;
    while (this.status === "OK" && context.position < operations.length) {
      const { type, args } = operations[context.position] as Operation;
      const { current } = context;
      try {
        const value = this.#findImplementation(type)(context, args as never);
        this.#append({ type, status: "OK", value: value instanceof Promise ? await value : value });
      } catch (error) {
        // An interrupted operation runs again from its start.
        context.select(current);
        const isDelayed = error instanceof PgUnavailableError && !this.#tryPark();
        this.#append(isDelayed ? { type, status: "DELAY" } : failureOf(type, error));
      } finally {
        context.hasChanged ||= MODIFYING.has(type);
      }
    }
  }

  #findImplementation(type: OperationType) {
    const { args, slot, room } = this.#context;
    const { id } = definitionOf(type);
    if (id < FIRST_OPCODE || id > (LAST_OPCODES[args.minorVersion] ?? 0))
      throw new StatusError("OP_ILLEGAL");
    if (slot === undefined && !SESSIONLESS.has(type)) throw new StatusError("OP_NOT_IN_SESSION");
    if (slot === undefined && args.operations.length > 1) throw new StatusError("NOT_ONLY_OP");
    if (typeof type === "number") throw new StatusError("NOTSUPP");
    if (room < MODIFYING_RESULT_SIZE && MODIFYING.has(type))
      throw new StatusError(this.#overflowStatus);
    return IMPLEMENTATIONS[type];
  }

  /**
   * Parked calls may fill only half of the slots. The client needs the others to renew its lease and
   * to use the PGs that are available. After DELAY, it sends the operations again as a new request.
   */
  #tryPark(): boolean {
    const { slot, hasChanged, call } = this.#context;
    if (slot === undefined) return true;
    slot.request.parkedOn = call.peer.signal;
    return hasChanged || 2 * slot.session.countParked() <= slot.session.limits.slotCount;
  }

  #append(result: OperationResult): void {
    const context = this.#context;
    const parts = encodeParts(operationResult, result);
    const size = sizeOf(parts);
    if (size - RESULT_OVERHEAD > context.room && (result.status === "OK" || result.conflict)) {
      this.#append({ type: result.type, status: this.#overflowStatus });
      return;
    }
    this.status = result.status;
    this.parts.push(...parts);
    context.room -= size;
    context.position += 1;
  }
}

function describeSlot(session: Session, { sessionId, sequence, slot }: Args<"sequence">) {
  const highestSlot = session.limits.slotCount - 1;
  // Before Linux binds a new back channel, it stops sending and waits for all slots to be free.
  const asksToBind = session.backChannel.isDown && session.countParked() === 0;
  const flags = asksToBind ? SEQUENCE_STATUS.backChannelDown : 0;
  return { sessionId, sequence, slot, highestSlot, targetHighestSlot: highestSlot, flags };
}

/** Rethrows an error that is not a final result. */
function failureOf(type: OperationType, error: unknown): OperationResult {
  if (error instanceof StatusError)
    return { type: error.code === "OP_ILLEGAL" ? ILLEGAL_OPERATION : type, status: error.code };
  if (error instanceof StateError) {
    const { code: status, conflict } = error;
    const lockType = conflict?.isWrite ? "write" : "read";
    return {
      type,
      status,
      conflict: conflict && { lockType, ...conflict },
    };
  }
  if (!(error instanceof FileError) || error.code === "NOT_SYNC") throw error;
  return { type, status: error.code === "ACCES" ? "ACCESS" : error.code };
}
