/**
 * The SCSI commands of one session, from their arrival to their response.
 *
 * The socket is read even while commands wait, so that pings and aborts are answered. A command
 * that waits for memory keeps only its immediate data, and solicits the rest once it is admitted.
 * A command that needs an unavailable PG is parked, and runs again from its start.
 * A rate limit delays the start of a read, and the response to a change (invariant B35).
 */
import { EMPTY_BYTES, sizeOf } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { isClusterError, messageOf, PgUnavailableError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import type { Budget, BudgetAccount } from "../../cluster/net/budget.ts";
import { uninitializedBytes } from "../../cluster/wire/writer.ts";
import { commandOf, planCommand } from "../scsi/commands.ts";
import { isOperation, type Nexus, type Operation, type Outcome } from "../scsi/nexus.ts";
import type { Failure } from "../scsi/sense.ts";
import { OPERATION_COST } from "../serving/requests.ts";
import type { RequestOptions } from "../volume/attachment.ts";
import type { Throttle } from "../volume/throttle.ts";
import type { Connection } from "./connection.ts";
import { COMMAND_WINDOW, createHeader, FIELD, FLAG, NO_TAG, OPCODE } from "./protocol.ts";
import { type CommandRequest, Responder } from "./responder.ts";

export type CommandObserver = (
  command: string | undefined,
  byteCount: number,
  latencyMs: number,
  failure: Failure | undefined,
) => void;

export interface TaskSetOptions {
  readonly clock: Clock;
  readonly log: Log;
  readonly budget: Budget;
  readonly principal: string;
  readonly observe: CommandObserver | undefined;
}

interface Request extends CommandRequest {
  readonly name: string | undefined;
  startedAtMs: number;
}

interface Task {
  readonly request: Request;
  readonly operation: Operation;
  readonly cost: number;
  /** The number of bytes that the operation gets. Immediate data can exceed it. */
  readonly length: number;
  /** A task holds its cost unless it is "waiting" for memory, a PG or the rate limit. */
  state: "waiting" | "receiving" | "running";
  isAborted: boolean;
  payload: Uint8Array;
  receivedLength: number;
  /** Set once the command PDU has been read, including its immediate data. */
  hasArrived: boolean;
  r2tCount: number;
  /** The outstanding R2T. */
  burst: { readonly tag: number; readonly end: number; dataSn: number } | undefined;
  /** Resolves when the latest attempt to run has ended. */
  attempt: Promise<void> | undefined;
  /** Created only when needed, because an AbortController for each command is slow. */
  parking: AbortController | undefined;
}

export class TaskSet implements BudgetAccount {
  readonly principal: string;
  readonly responder: Responder;
  readonly #connection: Connection;
  readonly #nexus: Nexus;
  readonly #throttle: Throttle;
  readonly #options: TaskSetOptions;
  readonly #requestOptions: RequestOptions;
  /** By task tag. An aborted change stays here for as long as it runs. */
  readonly #tasks = new Map<number, Task>();
  readonly #receiving = new Set<Task>();
  /** When the wait for a payload began, or the oldest one was completed. */
  #receivingSinceMs = 0;
  #lastTransferTag = 0;

  constructor(connection: Connection, nexus: Nexus, options: TaskSetOptions) {
    const { clock, budget } = options;
    const { signal } = connection.channel;
    this.principal = options.principal;
    this.#connection = connection;
    this.#nexus = nexus;
    this.#throttle = nexus.path.attachment.throttle;
    this.#options = options;
    this.#requestOptions = { signal };
    const countOutstanding = () => this.#tasks.size;
    this.responder = new Responder(connection, { clock, budget, account: this, countOutstanding });
    signal.addEventListener("abort", () => {
      void this.abortAll();
      budget.close(this);
    });
  }

  stalledSinceMs(): number {
    const receivingSinceMs = this.#receiving.size > 0 ? this.#receivingSinceMs : Infinity;
    return Math.min(receivingSinceMs, this.responder.sendingSinceMs);
  }

  close(reason: string): void {
    this.#connection.channel.close(reason);
  }

  createTransferTag(): number {
    this.#lastTransferTag = (this.#lastTransferTag + 1) % NO_TAG;
    return this.#lastTransferTag;
  }

  /** Handles a SCSI Command PDU, and calls `next` once its data has been read. */
  onCommand(next: () => void): void {
    const { header } = this.#connection;
    const expectedLength = header.u32(FIELD.expectedLength);
    const request = {
      tag: header.taskTag,
      readLength: header.has(FLAG.read) ? expectedLength : 0,
      writeLength: header.has(FLAG.write) ? expectedLength : 0,
      name: commandOf(header.cdb)?.name,
      startedAtMs: this.#options.clock.nowMs(),
    };
    if (this.#tasks.has(request.tag)) this.close(`task tag ${request.tag} is already in use`);
    else if (header.dataLength > request.writeLength) this.close("unexpected immediate data");
    else {
      const plan = planCommand(this.#nexus, header.cdb, header.isLunZero);
      const outcome = isOperation(plan) ? this.#accept(request, plan, next) : plan;
      if (outcome === undefined) return;
      this.#connection.skipData(() => {
        this.#respond(request, outcome);
        next();
      });
    }
  }

  /** Handles a Data-Out PDU, and calls `next` once its data has been read. */
  onDataOut(next: () => void): void {
    const { header } = this.#connection;
    const task = this.#tasks.get(header.taskTag);
    const burst = task?.burst;
    if (task === undefined || burst?.tag !== header.u32(FIELD.transferTag)) {
      this.#connection.skipData(next); // The data of an aborted command may still arrive.
      return;
    }
    const offset = header.u32(FIELD.bufferOffset);
    const end = offset + header.dataLength;
    const isInOrder = offset === task.receivedLength && header.u32(FIELD.dataSn) === burst.dataSn++;
    if (!isInOrder || end > burst.end || (header.has(FLAG.final) && end < burst.end)) {
      this.close(`a Data-Out PDU at offset ${offset} does not match its R2T`);
      return;
    }
    this.#connection.readData(task.payload, offset, () => {
      task.receivedLength = end;
      if (end === burst.end) this.#advance(task);
      next();
    });
  }

  /**
   * Ends a command without a response, and resolves once it can no longer change the volume
   * (invariant B13). Resolves with false if there is no such command.
   */
  async abort(tag: number): Promise<boolean> {
    const task = this.#tasks.get(tag);
    if (task === undefined) return false;
    task.isAborted = true;
    task.parking?.abort();
    if (this.#receiving.delete(task)) this.#end(task);
    else if (task.state === "running" && task.operation.isChange) await task.attempt;
    else this.#tasks.delete(tag);
    return true;
  }

  async abortAll(): Promise<void> {
    await Promise.all([...this.#tasks.keys()].map((tag) => this.abort(tag)));
  }

  /** Creates a task and reads its immediate data, or returns the reason for refusing it. */
  #accept(request: Request, operation: Operation, next: () => void): Failure | undefined {
    const { budget } = this.#options;
    const { dataLength } = this.#connection.header;
    const length = Math.min(operation.payloadLength, request.writeLength);
    const cost = operation.cost + Math.max(0, dataLength - length);
    if (operation.isLengthExact && request.writeLength !== operation.payloadLength)
      return "INVALID_TRANSFER_LENGTH";
    if (this.#tasks.size >= COMMAND_WINDOW) return "TASK_SET_FULL";
    const isRead = !operation.isChange && operation.transferLength !== undefined;
    const isDelayed = isRead && this.#throttle.isLimited;
    // The budget does not cover a delayed read, so it must not retain immediate data.
    if (isDelayed && dataLength > 0) return "INVALID_TRANSFER_LENGTH";
    const isAdmitted = !isDelayed && budget.tryAcquire(this, cost);
    if (!isAdmitted && !isDelayed && !budget.canPark(this)) return "BUSY";
    const bufferSize = isAdmitted ? Math.max(length, dataLength) : dataLength;
    const task: Task = {
      request,
      operation,
      cost,
      length,
      state: "waiting",
      isAborted: false,
      payload: bufferSize === 0 ? EMPTY_BYTES : uninitializedBytes(bufferSize),
      receivedLength: dataLength,
      hasArrived: false,
      r2tCount: 0,
      burst: undefined,
      attempt: undefined,
      parking: undefined,
    };
    this.#tasks.set(request.tag, task);
    if (isAdmitted) this.#admit(task);
    else if (isDelayed) void this.#delayRead(task);
    else
      void budget.waitParked(this, cost, OPERATION_COST + dataLength).then(() => this.#admit(task));
    this.#connection.readData(task.payload, 0, () => {
      task.hasArrived = true;
      if (task.state === "receiving") this.#advance(task);
      next();
    });
    return undefined;
  }

  async #delayRead(task: Task): Promise<void> {
    const { budget, clock } = this.#options;
    task.parking = new AbortController();
    await this.#throttle.wait(task.operation.transferLength ?? 0, task.parking.signal);
    if (task.isAborted) return;
    task.request.startedAtMs = clock.nowMs();
    const cancel = budget.wait(this, task.cost, () => this.#admit(task));
    task.parking.signal.addEventListener("abort", cancel);
  }

  /** Releases the task's cost. The task stays in the set, where it can still be aborted. */
  async #delayResponse(task: Task): Promise<void> {
    const { request } = task;
    task.state = "waiting";
    task.payload = EMPTY_BYTES;
    task.parking = new AbortController();
    this.#tasks.set(request.tag, task);
    this.#options.budget.release(this, task.cost);
    await this.#throttle.wait(task.operation.transferLength ?? 0, task.parking.signal);
    if (task.isAborted) return;
    this.#tasks.delete(request.tag);
    this.responder.complete(request, [], task.operation.payloadLength, 0);
  }

  /** Called when the task has acquired its cost. */
  #admit(task: Task): void {
    if (task.isAborted) {
      this.#end(task);
      return;
    }
    task.state = "receiving";
    if (this.#receiving.size === 0) this.#receivingSinceMs = this.#options.clock.nowMs();
    this.#receiving.add(task);
    if (task.hasArrived) this.#advance(task);
  }

  #advance(task: Task): void {
    if (task.isAborted) return;
    if (task.receivedLength < task.length) this.#solicit(task);
    else this.#run(task);
  }

  #solicit(task: Task): void {
    const { payload, receivedLength } = task;
    if (payload.length < task.length) {
      task.payload = uninitializedBytes(task.length);
      task.payload.set(payload);
    }
    const end = Math.min(task.length, receivedLength + this.#connection.parameters.maxBurstLength);
    task.burst = { tag: this.createTransferTag(), end, dataSn: 0 };
    const r2t = createHeader(OPCODE.r2t, task.request.tag, task.burst.tag);
    r2t.writeUInt32BE(task.r2tCount++, FIELD.dataSn);
    r2t.writeUInt32BE(receivedLength, FIELD.bufferOffset);
    r2t.writeUInt32BE(end - receivedLength, FIELD.desiredLength);
    this.responder.send(r2t);
  }

  #run(task: Task): void {
    const [oldest] = this.#receiving;
    this.#receiving.delete(task);
    if (task === oldest && this.#receiving.size > 0)
      this.#receivingSinceMs = this.#options.clock.nowMs();
    task.state = "running";
    task.burst = undefined;
    const payload = task.payload.subarray(0, task.length);
    task.attempt = task.operation.run(payload, this.#requestOptions).then(
      (outcome) => this.#end(task, outcome),
      (error: unknown) => {
        if (error instanceof PgUnavailableError && !task.isAborted) void this.#park(task, error);
        else this.#fail(task, error);
      },
    );
  }

  async #park(task: Task, error: PgUnavailableError): Promise<void> {
    const { budget } = this.#options;
    task.state = "waiting";
    task.parking = new AbortController();
    const until = error.untilAvailable(task.parking.signal);
    const retainedBytes = OPERATION_COST + task.payload.length;
    await (budget.canPark(this) ? budget.park(this, task.cost, retainedBytes, until) : until);
    this.#admit(task);
  }

  #fail(task: Task, error: unknown): void {
    // The outcome is unknown. Without a response, the initiator repeats the command.
    if (isOperationError(error, "DETACHED") || isClusterError(error)) this.close(messageOf(error));
    const { log } = this.#options;
    if (!task.isAborted) {
      const { name } = this.#nexus.path.attachment.volume;
      log.warn(`a SCSI command for ${name} failed`, { command: task.request.name, error });
    }
    const mediumError = task.operation.isChange ? "WRITE_ERROR" : "READ_ERROR";
    this.#end(task, isOperationError(error, "FULL") ? "SPACE_ALLOCATION_FAILED" : mediumError);
  }

  /** The task must hold its cost. */
  #end(task: Task, outcome?: Outcome): void {
    const { request } = task;
    // The initiator may have reused the tag of an aborted task.
    if (this.#tasks.get(request.tag) === task) this.#tasks.delete(request.tag);
    if (task.isAborted || outcome === undefined) this.#options.budget.release(this, task.cost);
    else this.#respond(request, outcome, task);
  }

  #respond(request: Request, outcome: Outcome, task?: Task): void {
    const { clock, observe } = this.#options;
    const hasFailed = typeof outcome === "string";
    const byteCount = hasFailed ? 0 : sizeOf(outcome) + (task?.length ?? 0);
    const latencyMs = clock.nowMs() - request.startedAtMs;
    observe?.(request.name, byteCount, latencyMs, hasFailed ? outcome : undefined);
    // Linux takes the residual of a medium error for the number of bytes that were not written.
    const payloadLength =
      hasFailed && outcome !== "INVALID_TRANSFER_LENGTH" ? 0 : (task?.operation.payloadLength ?? 0);
    if (!hasFailed && task?.operation.isChange && this.#throttle.isLimited)
      void this.#delayResponse(task);
    else this.responder.complete(request, outcome, payloadLength, task?.cost ?? 0);
  }
}
