/** The response to a request that affects many objects. Its status is 200; the body has the outcome. */
import { STATUS_CODES } from "node:http";
import { encodeUri } from "../../client/s3/protocol/uri.ts";
import { toWellFormed } from "../../cluster/base/bytes.ts";
import type { S3Response } from "../s3/handlers/call.ts";
import { formatRequest } from "../s3/protocol/request.ts";
import type { SwiftCall } from "./call.ts";
import { fieldElements, type MediaType, negotiateType, XML_DECLARATION } from "./listing.ts";
import { type SwiftError, toSwiftError } from "./swift-error.ts";

/** A request stops after this many of its objects have failed. */
export const MAX_FAILURES = 1_000;
const MAX_REPORTED_NAME_LENGTH = 1_536;

export class BulkReport {
  readonly #call: SwiftCall;
  readonly #type: MediaType;
  readonly #failures: { readonly name: string; readonly status: number }[] = [];
  #stoppedBy: SwiftError | undefined;

  /** Throws if no format is acceptable, so create the report before changing anything. */
  constructor(call: SwiftCall) {
    this.#call = call;
    this.#type = negotiateType(call);
  }

  get hasFailures(): boolean {
    return this.#failures.length > 0;
  }

  get isStopped(): boolean {
    return this.#stoppedBy !== undefined;
  }

  /** A server error also stops the request, because each further object could take as long. */
  addFailure(name: string, cause: unknown): void {
    const error = toSwiftError(cause);
    const printable = encodeUri(toWellFormed(name.slice(0, MAX_REPORTED_NAME_LENGTH)));
    this.#failures.push({ name: printable, status: error.status });
    if (!error.isClientError || this.#failures.length >= MAX_FAILURES) this.stop(error);
  }

  stop(cause: unknown): void {
    if (this.isStopped) return;
    const error = toSwiftError(cause);
    this.#stoppedBy = error;
    const request = formatRequest(this.#call.request);
    if (error.isClientError) return;
    this.#call.gateway.log.error(`${request}: ${error.message}`, { error: error.cause });
  }

  toResponse(root: string, successStatus: number, counts: Record<string, number>): S3Response {
    const status = this.#stoppedBy?.status ?? (this.hasFailures ? 400 : successStatus);
    const fields = Object.entries({
      ...counts,
      "Response Body": this.#stoppedBy?.message ?? "",
      "Response Status": formatStatus(status),
    });
    const errors = this.#failures.map(({ name, status }) => [name, formatStatus(status)]);
    const headers = { "content-type": this.#type };
    if (this.#type === "application/json") {
      const body = JSON.stringify({ ...Object.fromEntries(fields), Errors: errors });
      return { status: 200, headers, body };
    }
    if (this.#type === "text/plain") {
      const lines = fields.map((field) => field.join(": "));
      lines.push("Errors:", ...errors.map((error) => error.join(", ")));
      return { status: 200, headers, body: `${lines.join("\n")}\n` };
    }
    const elements = fields.map(([name, value]) =>
      fieldElements({ [name.toLowerCase().replaceAll(" ", "_")]: value }),
    );
    const objects = errors.map(
      ([name, status]) => `<object>${fieldElements({ name, status })}</object>`,
    );
    const content = `${elements.join("")}<errors>${objects.join("")}</errors>`;
    return { status: 200, headers, body: `${XML_DECLARATION}<${root}>${content}</${root}>\n` };
  }
}

export function formatStatus(status: number): string {
  return `${status} ${STATUS_CODES[status]}`;
}
