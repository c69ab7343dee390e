/** Encodes the PDUs that a session sends, batches them, and charges them to the budget until sent. */
import { sizeOf } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Budget, BudgetAccount } from "../../cluster/net/budget.ts";
import { ReplyQueue } from "../../cluster/net/reply-queue.ts";
import type { Outcome } from "../scsi/nexus.ts";
import { encodeSense, type Failure, STATUS } from "../scsi/sense.ts";
import type { Connection } from "./connection.ts";
import { createHeader, FIELD, FLAG, NO_TAG, OPCODE } from "./protocol.ts";

/** The memory charged for a queued PDU, besides its data. */
const PDU_COST = 256;
/** Maximum memory per batch for responses that did not wait for the budget, such as NOP-Ins. */
const MAX_UNRESERVED_BYTES = 48 << 10;

/** The fields of a SCSI Command PDU that its response depends on. */
export interface CommandRequest {
  readonly tag: number;
  /** The sizes of the initiator's buffers. */
  readonly readLength: number;
  readonly writeLength: number;
}

export interface ResponderOptions {
  readonly clock: Clock;
  readonly budget: Budget;
  readonly account: BudgetAccount;
  countOutstanding(): number;
}

export class Responder {
  readonly #connection: Connection;
  readonly #options: ResponderOptions;
  readonly #queue: ReplyQueue;
  #unreservedBytes = 0;
  #onBatchSent: (() => void) | undefined;
  #closeReason: string | undefined;

  constructor(connection: Connection, options: ResponderOptions) {
    const { clock, budget, account } = options;
    const { channel } = connection;
    this.#connection = connection;
    this.#options = options;
    this.#queue = new ReplyQueue(channel, clock, (cost) => this.#onSent(cost));
    channel.signal.addEventListener("abort", () => budget.release(account, this.#queue.discard()));
  }

  /** When the unfinished write to the socket began. Infinity if there is none. */
  get sendingSinceMs(): number {
    return this.#queue.sendingSinceMs;
  }

  /** Calls back at once, unless the initiator sends requests without reading the responses. */
  whenWritable(callback: () => void): void {
    if (this.#unreservedBytes < MAX_UNRESERVED_BYTES) callback();
    else this.#onBatchSent = callback;
  }

  send(header: Buffer, ...data: Uint8Array[]): void {
    this.#push(this.#encode(header, data), 0);
  }

  sendAndClose(header: Buffer, reason: string): void {
    this.#closeReason = reason;
    this.send(header);
  }

  /** Takes over the `reserved` memory of the command. `payloadLength` is the length in its CDB. */
  complete(request: CommandRequest, outcome: Outcome, payloadLength: number, reserved: number) {
    const data = typeof outcome === "string" ? [] : outcome;
    const dataLength = sizeOf(data);
    if (dataLength > 0 && request.readLength > 0) {
      this.#push(this.#encodeDataIn(request, data, dataLength), reserved);
      return;
    }
    const { tag, readLength, writeLength } = request;
    const header = createHeader(OPCODE.response, tag);
    const sense = typeof outcome === "string" ? setFailure(header, outcome) : [];
    if (dataLength > 0) setResidual(header, readLength, dataLength);
    else if (payloadLength > 0) setResidual(header, writeLength, payloadLength);
    else setResidual(header, readLength || writeLength, 0);
    this.#push(this.#encode(header, sense), reserved);
  }

  /** Each PDU is a sequence of its own, and the last one carries the status. No data is copied. */
  #encodeDataIn({ tag, readLength }: CommandRequest, data: Uint8Array[], dataLength: number) {
    const { maxSendLength, maxBurstLength } = this.#connection.parameters;
    const total = Math.min(dataLength, readLength);
    const buffers: Uint8Array[] = [];
    for (let offset = 0, dataSn = 0; offset < total; dataSn++) {
      const length = Math.min(total - offset, maxSendLength, maxBurstLength);
      const header = createHeader(OPCODE.dataIn, tag, NO_TAG);
      header.writeUInt32BE(dataSn, FIELD.dataSn);
      header.writeUInt32BE(offset, FIELD.bufferOffset);
      offset += length;
      if (offset === total) {
        header[FIELD.flags] = FLAG.final | FLAG.status;
        setResidual(header, readLength, dataLength);
      }
      buffers.push(...this.#encode(header, takeBytes(data, length)));
    }
    return buffers;
  }

  #encode(header: Buffer, data: readonly Uint8Array[]): Uint8Array[] {
    return this.#connection.encode(header, data, this.#options.countOutstanding());
  }

  #push(buffers: readonly Uint8Array[], reserved: number): void {
    const { budget, account } = this.#options;
    if (this.#connection.channel.signal.aborted) budget.release(account, reserved);
    else if (reserved > 0) this.#queue.push(buffers, reserved);
    else {
      const cost = PDU_COST + sizeOf(buffers);
      this.#unreservedBytes += cost;
      budget.charge(account, cost);
      this.#queue.push(buffers, cost);
    }
  }

  #onSent(cost: number): void {
    const callback = this.#onBatchSent;
    this.#onBatchSent = undefined;
    this.#unreservedBytes = 0;
    this.#options.budget.release(this.#options.account, cost);
    if (this.#closeReason === undefined) callback?.();
    else if (this.sendingSinceMs === Infinity) this.#connection.channel.close(this.#closeReason);
  }
}

/** Sets the status, and returns the data segment. */
function setFailure(header: Buffer, failure: Failure): Uint8Array[] {
  if (failure === "BUSY" || failure === "TASK_SET_FULL") {
    header[FIELD.status] = failure === "BUSY" ? STATUS.busy : STATUS.taskSetFull;
    return [];
  }
  header[FIELD.status] = STATUS.checkCondition;
  const sense = encodeSense(failure);
  return [Buffer.of(0, sense.length, ...sense)];
}

function setResidual(header: Buffer, expected: number, actual: number): void {
  if (actual === expected) return;
  const flag = actual > expected ? FLAG.overflow : FLAG.underflow;
  header[FIELD.flags] = header.readUInt8(FIELD.flags) | flag;
  header.writeUInt32BE(Math.abs(actual - expected), FIELD.residual);
}

/** Removes the first `length` bytes from `chunks`, and returns them. */
function takeBytes(chunks: Uint8Array[], length: number): Uint8Array[] {
  const taken: Uint8Array[] = [];
  for (let rest = length; rest > 0;) {
    const chunk = chunks.shift() as Uint8Array;
    if (chunk.length > rest) chunks.unshift(chunk.subarray(rest));
    taken.push(chunk.length > rest ? chunk.subarray(0, rest) : chunk);
    rest -= chunk.length;
  }
  return taken;
}
