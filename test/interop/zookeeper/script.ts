/**
 * A test script as plain data, so that it can be generated, shrunk, printed and replayed. In paths,
 * a leading ~ stands for the run's root znode.
 */
import { encode } from "../../../cluster/wire/codec.ts";
import {
  OPERATIONS,
  type OperationName,
  type RequestOf,
} from "../../../cluster/zookeeper/client/operations.ts";
import type { RawRequest } from "./raw-session.ts";

/** Stands for the last zxid that the session has seen. */
export const LAST_SEEN_ZXID = Number.MAX_SAFE_INTEGER;

type Typed = {
  [N in OperationName]: { readonly op: N; readonly body: RequestOf<N> };
}[OperationName];

export type ScriptRequest =
  | Typed
  /** An arbitrary, possibly malformed packet. */
  | { readonly op: "raw"; readonly type: number; readonly hex: string };

export type Step =
  /** Pipelines the requests and waits for all responses. */
  | { readonly type: "send"; readonly session: number; readonly requests: readonly ScriptRequest[] }
  /** Closes the session. */
  | { readonly type: "close"; readonly session: number }
  /** Reconnects the session and sends the requests first. */
  | {
      readonly type: "reconnect";
      readonly session: number;
      readonly requests: readonly ScriptRequest[];
    }
  /** Tries to attach to the session with a wrong password. */
  | { readonly type: "wrongPassword"; readonly session: number };

export type Script = readonly Step[];

export const ROOT_PLACEHOLDER = "~";

/** Encodes a request, substituting the run's root for ~. */
export function toRaw(request: ScriptRequest, root: string, lastZxid: number): RawRequest {
  if (request.op === "raw") {
    return { type: request.type, body: Buffer.from(request.hex, "hex") };
  }
  const resolved = substitute(request, root, lastZxid);
  const { code, request: codec } = OPERATIONS[resolved.op];
  return { type: code, body: encode(codec as never, resolved.body as never) as Uint8Array };
}

/** Replaces ~ at the start of every string, and LAST_SEEN_ZXID, at any depth. */
function substitute<T>(value: T, root: string, lastZxid: number): T {
  const visit = (part: unknown): unknown => {
    if (typeof part === "string")
      return part.startsWith(ROOT_PLACEHOLDER) ? root + part.slice(1) : part;
    if (part === LAST_SEEN_ZXID) return lastZxid;
    if (Array.isArray(part)) return part.map(visit);
    if (part instanceof Uint8Array || typeof part !== "object" || part === null) return part;
    return Object.fromEntries(Object.entries(part).map(([name, each]) => [name, visit(each)]));
  };
  return visit(value) as T;
}

/** Formats a script with one request per line. */
export function printScript(script: Script): string {
  return script.map((step, index) => printStep(step, index)).join("\n");
}

function printStep(step: Step, index: number): string {
  const head = `${String(index + 1).padStart(3)}. session ${step.session + 1} `;
  if (step.type === "close") return `${head}closes`;
  if (step.type === "wrongPassword") return `${head}is attached with a wrong password`;
  const lines = step.requests.map((request) => printRequest(request));
  if (step.type === "reconnect") {
    return [`${head}reconnects`, ...lines].join(`\n${" ".repeat(7)}`);
  }
  return `${head}${lines.join(`\n${" ".repeat(head.length)}`)}`;
}

export function printRequest(request: ScriptRequest): string {
  if (request.op === "raw") return `type ${request.type}, body ${request.hex || "empty"}`;
  return `${request.op} ${printValue(request.body)}`;
}

export function printValue(value: unknown): string {
  if (typeof value === "bigint") return String(value);
  if (value instanceof Uint8Array) return printData(value);
  if (Array.isArray(value)) return `[${value.map(printValue).join(", ")}]`;
  if (value === LAST_SEEN_ZXID) return "last seen";
  if (typeof value !== "object" || value === null) return JSON.stringify(value) ?? "null";
  const fields = Object.entries(value).map(([name, each]) => `${name}: ${printValue(each)}`);
  return fields.length === 0 ? "" : `{ ${fields.join(", ")} }`;
}

const SHOWN_SIZE = 40;

function printData(bytes: Uint8Array): string {
  const text = JSON.stringify(Buffer.from(bytes.subarray(0, SHOWN_SIZE)).toString("latin1"));
  return bytes.byteLength > SHOWN_SIZE ? `${text}... (${bytes.byteLength} bytes)` : text;
}
