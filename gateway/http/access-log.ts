/**
 * The S3 access log: one line of JSON per request.
 *
 * A line is built from a fixed list of fields. It never includes the query, form fields or the
 * Authorization, Cookie and Referer headers, which can all contain credentials (invariant G11).
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import type { S3Error } from "../../client/s3/protocol/s3-error.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { RequestTrace, S3Response } from "../s3/handlers/call.ts";
import { redactCredentials } from "../s3/protocol/request.ts";

/** Longer strings are truncated. Every valid object key fits. */
export const MAX_FIELD_LENGTH = 1_024;
/** Control characters and line separators that JSON.stringify leaves unescaped. */
const UNESCAPED_CONTROLS = /[\u007f-\u009f\u2028\u2029]/g;

export class AccessLog {
  readonly #isEnabled: () => boolean;
  readonly #clock: Clock;
  readonly #writeLine: (line: string) => void;
  readonly #latestRequests = new WeakMap<Socket, IncomingMessage>();

  constructor(clock: Clock, writeLine: (line: string) => void, isEnabled: () => boolean) {
    this.#isEnabled = isEnabled;
    this.#clock = clock;
    this.#writeLine = writeLine;
  }

  /** Starts a request's entry. Returns undefined if the log is off. */
  begin(raw: IncomingMessage, out: ServerResponse, requestId: string): AccessEntry | undefined {
    if (!this.#isEnabled()) return undefined;
    this.#latestRequests.set(raw.socket, raw);
    const entry = new AccessEntry(this.#clock, this.#writeLine, raw.socket, requestId);
    entry.observe(raw, out);
    return entry;
  }

  /** Logs a request whose headers were malformed or did not arrive in time. */
  logRejection(
    socket: Socket,
    requestId: string,
    { status, code }: S3Error,
    bytesOut: number,
  ): void {
    // An error within a body belongs to a request that already has an entry.
    if (!this.#isEnabled() || this.#latestRequests.get(socket)?.complete === false) return;
    const entry = new AccessEntry(this.#clock, this.#writeLine, socket, requestId);
    entry.response = { status };
    entry.errorCode = code;
    entry.bytesOut = bytesOut;
    entry.end();
  }
}

export class AccessEntry implements RequestTrace {
  route: RequestTrace["route"];
  user: RequestTrace["user"];
  signer: RequestTrace["signer"];
  errorCode: RequestTrace["errorCode"];
  response: S3Response | undefined;
  /** Body bytes that were passed to the socket. */
  bytesOut = 0;
  /** The peer's address, until the server has resolved the client's. */
  remoteAddress: string | undefined;
  readonly #clock: Clock;
  readonly #writeLine: (line: string) => void;
  readonly #requestId: string;
  readonly #startMs: number;
  readonly #startWallMs: number;
  /** Read in advance, because a closed socket has no protocol. */
  readonly #tls: string | null;
  #request: IncomingMessage | undefined;
  #bytesIn = 0;
  #isAborted = false;
  /** The line is written when the handler has ended and the response has closed, in any order. */
  #pendingCount = 1;

  constructor(clock: Clock, writeLine: (line: string) => void, socket: Socket, requestId: string) {
    this.#clock = clock;
    this.#writeLine = writeLine;
    this.#requestId = requestId;
    this.#startMs = clock.nowMs();
    this.#startWallMs = clock.wallMs();
    this.remoteAddress = socket.remoteAddress;
    this.#tls = socket instanceof TLSSocket ? socket.getProtocol() : null;
  }

  observe(raw: IncomingMessage, out: ServerResponse): void {
    const { socket } = raw;
    this.#request = raw;
    this.#pendingCount += 1;
    this.#isAborted = true;
    // A "data" listener would start the flow of the body, and so send 100 Continue.
    const push = raw.push.bind(raw);
    this.#bytesIn = raw.readableLength;
    raw.push = (chunk: Buffer | null) => {
      this.#bytesIn += chunk?.byteLength ?? 0;
      return push(chunk);
    };
    // "finish" is also emitted when a write in progress is cancelled.
    out.prependOnceListener("finish", () => {
      this.#isAborted = socket.destroyed;
    });
    out.once("close", () => this.end());
    if (out.socket !== null) return;
    // If the connection closes while a pipelined request is queued, its handler never runs and its
    // response never closes.
    const onAbandoned = (): void => this.#write();
    raw.once("close", onAbandoned);
    out.once("socket", () => raw.off("close", onAbandoned));
  }

  end(): void {
    this.#pendingCount -= 1;
    if (this.#pendingCount === 0) this.#write();
  }

  #write(): void {
    const { route, response } = this;
    const headers = this.#request?.headers;
    const line = JSON.stringify({
      time: new Date(this.#startWallMs).toISOString(),
      requestId: this.#requestId,
      remoteAddress: toField(this.remoteAddress),
      forwardedFor: toField(headers?.["x-forwarded-for"]?.toString()),
      user: toField(this.user?.name),
      accessKey: toField(this.signer?.holder.accessKey),
      session: toField(this.signer?.session?.name ?? this.signer?.session?.accessKey),
      method: toField(this.#request?.method),
      operation: toField(route?.operation),
      bucket: toField(route?.bucket && redactCredentials(route.bucket)),
      key: toField(route?.key && redactCredentials(route.key)),
      versionId: toField(response?.headers?.["x-amz-version-id"] ?? route?.query.get("versionId")),
      status: response?.status ?? null,
      errorCode: toField(this.errorCode),
      aborted: this.#isAborted,
      bytesIn: this.#bytesIn,
      bytesOut: this.bytesOut,
      durationMs: Math.round((this.#clock.nowMs() - this.#startMs) * 10) / 10,
      userAgent: toField(headers?.["user-agent"]),
      tls: this.#tls,
    });
    this.#writeLine(line.replace(UNESCAPED_CONTROLS, escapeCharacter));
  }
}

function toField(text: string | undefined): string | null {
  return text?.slice(0, MAX_FIELD_LENGTH) ?? null;
}

function escapeCharacter(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
