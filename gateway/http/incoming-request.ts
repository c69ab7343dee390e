/** A request as the HTTP server passes it to the S3 or Swift pipeline. */
import type { Readable } from "node:stream";
import type { RequestTrace } from "../s3/handlers/call.ts";
import type { HttpRequest } from "../s3/protocol/request.ts";
import type { Ticket } from "../ticket.ts";

export interface IncomingRequest {
  readonly request: HttpRequest;
  readonly body: Readable;
  readonly ids: RequestIds;
  readonly ticket: Ticket;
  /**
   * True if the request was pipelined after a request that got a 503 response. It then gets a 503
   * immediately, instead of waiting for its own timeout.
   */
  readonly isQueuedAfter503?: boolean;
  /** Undefined while the access log is off. */
  readonly trace?: RequestTrace | undefined;
}

export interface RequestIds {
  /** Also sent as the headers x-amz-request-id and x-amz-id-2. */
  readonly requestId: string;
  readonly hostId: string;
}
