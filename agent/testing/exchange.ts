/** Helpers that read the body of an S3 request, and replace or delay its response. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { Readable } from "node:stream";
import { encodeXml, fieldsXml, type XmlNode } from "../../client/s3/protocol/xml-writer.ts";
import { toHttpRequest } from "../../gateway/http/listen.ts";
import { isProbe } from "../../gateway/http/minio.ts";
import { respond } from "../../gateway/http/respond.ts";
import type { S3Response } from "../../gateway/s3/handlers/call.ts";
import { type HttpRequest, isRead } from "../../gateway/s3/protocol/request.ts";
import { type Route, routeRequest } from "../../gateway/s3/protocol/route.ts";
import type { SwiftGateway } from "../../gateway/swift/gateway.ts";
import { classifyRequest } from "../../gateway/swift/route.ts";
import { UNLIMITED_TICKET } from "../../gateway/ticket.ts";
import type { RequestRecord } from "./request-log.ts";

const IDS = { requestId: "testing", hostId: "testing" };

export interface Exchange {
  readonly message: IncomingMessage;
  readonly response: ServerResponse;
  readonly request: HttpRequest;
  readonly route: Route;
  readonly record: RequestRecord;
}

export interface Reply {
  readonly status: number;
  /** Alternating names and values. */
  readonly headers: readonly string[];
  readonly body: Uint8Array;
}

/** Returns undefined for Swift requests, health probes and requests that the gateway cannot route. */
export function openExchange(
  message: IncomingMessage,
  response: ServerResponse,
): Exchange | undefined {
  const request = toHttpRequest(message, message.url ?? "/");
  if (classifyRequest(request, { domains: [], websiteDomain: () => "" })) return undefined;
  let route: Route;
  try {
    route = routeRequest(request, []);
  } catch {
    return undefined;
  }
  if (isProbe(request, route)) return undefined;
  const { operation, bucket, key } = route;
  const { method, headers } = request;
  const isConditional = !isRead(request) && ("if-match" in headers || "if-none-match" in headers);
  const record = {
    operation,
    method,
    bucket,
    key,
    isConditional,
    status: undefined,
    fault: undefined,
  };
  return { message, response, request, route, record };
}

export function xmlReply(status: number, root: XmlNode, headers: readonly string[] = []): Reply {
  const body = encodeXml(root);
  const content = ["content-type", "application/xml", "content-length", `${body.byteLength}`];
  return { status, headers: [...content, ...headers], body };
}

export function errorReply(status: number, code: string, message: string): Reply {
  return xmlReply(status, errorXml({ Code: code, Message: message }));
}

export function errorXml(fields: Readonly<Record<string, string>>): XmlNode {
  return ["Error", fieldsXml({ ...fields, RequestId: IDS.requestId, HostId: IDS.hostId })];
}

/**
 * Responds without the gateway, once the whole request has been read. Some clients miss a response
 * while they are sending.
 */
export function sendReply({ message, response }: Exchange, { status, headers, body }: Reply): void {
  const send = () => response.writeHead(status, [...headers]).end(body);
  if (message.readableEnded) send();
  else message.resume().once("end", send);
}

/** Buffers the response that will be written, and sends the result of `change` in its place. */
export function holdReply({ response }: Exchange, change: (reply: Reply) => Promise<Reply>): void {
  const { writeHead, write, end } = response;
  const chunks: Uint8Array[] = [];
  let head: Omit<Reply, "body"> = { status: 200, headers: [] };
  const send = ({ status, headers, body }: Reply): void => {
    Object.assign(response, { writeHead, write, end });
    response.writeHead(status, [...headers]).end(body);
  };
  Object.assign(response, {
    writeHead(status: number, headers: readonly string[]) {
      head = { status, headers };
      return response;
    },
    write: (chunk: string | Uint8Array) => chunks.push(Buffer.from(chunk)) > 0,
    end(chunk: string | Uint8Array = "") {
      const body = Buffer.concat([...chunks, Buffer.from(chunk)]);
      change({ ...head, body })
        .then(send)
        .catch(() => response.destroy());
      return response;
    },
  });
}

/**
 * Returns the body, and leaves it in the message for its next reader. Returns undefined if the body
 * exceeds `maxBytes`, or the client disconnects first.
 */
export function peekBody(
  { message, response }: Pick<Exchange, "message" | "response">,
  maxBytes: number,
): Promise<Buffer | undefined> {
  if (!hasBody(message)) return Promise.resolve(Buffer.alloc(0));
  if (message.headers.expect?.toLowerCase() === "100-continue") {
    response.writeContinue();
    // The gateway would send another one when it reads the body.
    response.writeContinue = () => {};
  }
  const { promise, resolve } = Promise.withResolvers<Buffer | undefined>();
  const chunks: Buffer[] = [];
  let size = 0;
  const onReadable = (): void => {
    // Reading an empty buffer at the end of the body would emit "end", which the next reader needs.
    const chunk: Buffer = message.readableLength > 0 ? message.read() : Buffer.alloc(0);
    chunks.push(chunk);
    size += chunk.length;
    if (!message.complete && size <= maxBytes) return;
    const body = Buffer.concat(chunks);
    message.off("readable", onReadable).unshift(body);
    resolve(size <= maxBytes ? body : undefined);
  };
  message.on("readable", onReadable).once("close", () => resolve(undefined));
  return promise;
}

function hasBody({ headers }: IncomingMessage): boolean {
  return "transfer-encoding" in headers || Number(headers["content-length"]) > 0;
}

/** Executes a request without a connection. It is authenticated and authorized like any other. */
export function callGateway(
  gateway: SwiftGateway,
  request: HttpRequest,
  chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
): Promise<S3Response> {
  const body = Readable.from(chunks, { objectMode: false });
  return respond(gateway, { request, body, ids: IDS, ticket: UNLIMITED_TICKET });
}
