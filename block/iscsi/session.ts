/** The full feature phase of a normal session: dispatch, pings, task management and logout. */
import type { Nexus } from "../scsi/nexus.ts";
import { targetNameOf } from "../volume/initiators.ts";
import type { VolumePath } from "../volume/paths.ts";
import type { Connection } from "./connection.ts";
import {
  createHeader,
  decodeKeys,
  encodeTarget,
  FIELD,
  FLAG,
  NO_TAG,
  OPCODE,
  portGroupOf,
} from "./protocol.ts";
import type { Responder } from "./responder.ts";
import { TaskSet, type TaskSetOptions } from "./task-set.ts";

/** Silence is counted in ticks, so that a pause of the server counts as only one. */
export const TICK_MS = 1_000;
export const PING_AFTER_TICKS = 4;
export const MAX_SILENT_TICKS = 10;
/** Maximum unanswered task management requests per session. */
const MAX_PENDING_FUNCTIONS = 128;

const FUNCTION = {
  abortTask: 1,
  abortTaskSet: 2,
  clearTaskSet: 4,
  lunReset: 5,
  warmReset: 6,
  reassign: 8,
} as const;
const FUNCTION_RESPONSE = {
  complete: 0,
  noSuchTask: 1,
  noSuchLun: 2,
  cannotReassign: 4,
  unsupported: 5,
  rejected: 255,
} as const;
const LOGOUT_FOR_RECOVERY = 2;
const RECOVERY_UNSUPPORTED = 2;
const REJECT_UNSUPPORTED = 0x05;

export interface SessionOptions extends TaskSetOptions {
  readonly portal: string;
}

/** The volume that a session has logged in to. */
export interface LogicalUnit {
  readonly path: VolumePath;
  readonly isReadOnly: boolean;
  /** Resets all of the volume's sessions on this server. */
  reset(): Promise<unknown>;
}

export class Session {
  readonly #connection: Connection;
  readonly #unit: LogicalUnit;
  readonly #portal: string;
  readonly #nexus: Nexus;
  readonly #tasks: TaskSet;
  readonly #responder: Responder;
  #size: number;
  #hasStarted = false;
  /** The tag of the ping that was sent when the path became active. */
  #confirmationTag: number | undefined;
  #silentTicks = 0;
  #lastSendingSinceMs = Infinity;
  #pendingFunctionCount = 0;

  /** The channel must be open, and the last login response must not have been sent. */
  constructor(connection: Connection, unit: LogicalUnit, options: SessionOptions) {
    const { path, isReadOnly } = unit;
    this.#connection = connection;
    this.#unit = unit;
    this.#portal = options.portal;
    this.#size = path.attachment.size;
    this.#nexus = {
      path,
      isReadOnly,
      portGroup: portGroupOf(options.portal),
      // This makes Linux reread the ALUA state, which may have changed since its last session.
      attentions: new Set(["POWER_ON"]),
      isConfirmed: path.isActive,
    };
    this.#tasks = new TaskSet(connection, this.#nexus, options);
    this.#responder = this.#tasks.responder;
  }

  /** Call this after the last login response. */
  start(): void {
    this.#hasStarted = true;
    if (this.#nexus.path.isActive) this.onActive();
    this.#next();
  }

  /**
   * The socket may hold a write that the initiator has given up on and repeated through another
   * server. The answer to a new ping follows any such write in the stream (invariant B13).
   */
  onActive(): void {
    if (!this.#hasStarted || this.#nexus.isConfirmed) return;
    this.#nexus.attentions.add("ACCESS_STATE_CHANGED");
    this.#confirmationTag = this.#ping();
  }

  onSize(size: number): void {
    if (size !== this.#size) this.#nexus.attentions.add("CAPACITY_CHANGED");
    this.#size = size;
  }

  tick(): void {
    if (!this.#hasStarted) return;
    // A ping can wait behind much data. An initiator that keeps reading that data is alive.
    const { sendingSinceMs } = this.#responder;
    if (sendingSinceMs !== this.#lastSendingSinceMs) this.#silentTicks = 0;
    this.#lastSendingSinceMs = sendingSinceMs;
    this.#silentTicks += 1;
    if (this.#silentTicks === PING_AFTER_TICKS) this.#ping();
    if (this.#silentTicks >= MAX_SILENT_TICKS)
      this.#connection.channel.close("the initiator did not answer a ping");
  }

  /** Aborts all commands, and resolves once none of them can change the volume. */
  drain(): Promise<void> {
    return this.#tasks.abortAll();
  }

  reset(): Promise<void> {
    this.#nexus.attentions.add("RESET");
    return this.drain();
  }

  readonly #next = (): void => this.#responder.whenWritable(this.#readHeader);

  readonly #readHeader = (): void => this.#connection.readHeader(this.#onHeader);

  readonly #onHeader = (): void => {
    const connection = this.#connection;
    const { opcode, dataLength } = connection.header;
    this.#silentTicks = 0;
    if (!connection.acceptSequence()) connection.skipData(this.#next);
    else if (opcode === OPCODE.command) this.#tasks.onCommand(this.#next);
    else if (opcode === OPCODE.dataOut) this.#tasks.onDataOut(this.#next);
    else {
      const data = Buffer.alloc(dataLength);
      connection.readData(data, 0, () => this.#onControl(data));
    }
  };

  #onControl(data: Buffer): void {
    const { opcode, flags, taskTag, isLunZero } = this.#connection.header;
    const code = flags & ~FLAG.final;
    switch (opcode) {
      case OPCODE.nopOut:
        this.#onNop(data);
        break;
      case OPCODE.textRequest:
        this.#onText(data);
        break;
      case OPCODE.taskRequest:
        if (this.#pendingFunctionCount >= MAX_PENDING_FUNCTIONS)
          this.#answer(OPCODE.taskResponse, taskTag, FUNCTION_RESPONSE.rejected);
        else if (code <= FUNCTION.lunReset && !isLunZero)
          this.#answer(OPCODE.taskResponse, taskTag, FUNCTION_RESPONSE.noSuchLun);
        else void this.#manageTasks(taskTag, code);
        break;
      case OPCODE.logoutRequest:
        if (code !== LOGOUT_FOR_RECOVERY) {
          void this.#logOut(taskTag);
          return;
        }
        this.#answer(OPCODE.logoutResponse, taskTag, RECOVERY_UNSUPPORTED);
        break;
      default:
        this.#reject();
    }
    this.#next();
  }

  #ping(): number {
    const tag = this.#tasks.createTransferTag();
    this.#responder.send(createHeader(OPCODE.nopIn, NO_TAG, tag));
    return tag;
  }

  #onNop(data: Buffer): void {
    const { header, parameters } = this.#connection;
    if (header.u32(FIELD.transferTag) === this.#confirmationTag) this.#nexus.isConfirmed = true;
    if (header.taskTag === NO_TAG) return;
    const echo = data.subarray(0, parameters.maxSendLength);
    this.#responder.send(createHeader(OPCODE.nopIn, header.taskTag, NO_TAG), echo);
  }

  /** Parameters cannot be renegotiated, and SendTargets describes only the session's own target. */
  #onText(data: Buffer): void {
    const name = targetNameOf(this.#nexus.path.attachment.volume);
    const wanted = decodeKeys(data)?.get("SendTargets");
    const response = createHeader(OPCODE.textResponse, this.#connection.header.taskTag, NO_TAG);
    if (wanted !== "" && wanted !== name) this.#reject();
    else this.#responder.send(response, encodeTarget(name, [this.#portal]));
  }

  async #manageTasks(tag: number, code: number): Promise<void> {
    this.#pendingFunctionCount += 1;
    const response = await this.#runFunction(
      code,
      this.#connection.header.u32(FIELD.referencedTag),
    );
    this.#pendingFunctionCount -= 1;
    this.#answer(OPCODE.taskResponse, tag, FUNCTION_RESPONSE[response]);
  }

  async #runFunction(code: number, referencedTag: number): Promise<keyof typeof FUNCTION_RESPONSE> {
    switch (code) {
      case FUNCTION.abortTask:
        return (await this.#tasks.abort(referencedTag)) ? "complete" : "noSuchTask";
      case FUNCTION.abortTaskSet:
      case FUNCTION.clearTaskSet:
        await this.drain();
        return "complete";
      case FUNCTION.lunReset:
      case FUNCTION.warmReset:
        // Read access does not entitle an initiator to abort the writes of others.
        await (this.#unit.isReadOnly ? this.reset() : this.#unit.reset());
        return "complete";
      default:
        return code === FUNCTION.reassign ? "cannotReassign" : "unsupported";
    }
  }

  async #logOut(tag: number): Promise<void> {
    await this.#tasks.abortAll();
    const response = createHeader(OPCODE.logoutResponse, tag);
    this.#responder.sendAndClose(response, "the initiator logged out");
  }

  #reject(): void {
    const rejected = Buffer.from(this.#connection.header.bytes);
    this.#answer(OPCODE.reject, NO_TAG, REJECT_UNSUPPORTED, rejected);
  }

  #answer(opcode: number, tag: number, response: number, ...data: Uint8Array[]): void {
    const header = createHeader(opcode, tag);
    header[FIELD.response] = response;
    this.#responder.send(header, ...data);
  }
}
