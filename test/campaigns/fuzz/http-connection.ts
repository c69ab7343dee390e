/** A minimal HTTP client that can send arbitrary bytes, which node:http refuses to do. */
import { connect, type Socket } from "node:net";
import { parseAddress } from "../../../cluster/net/address.ts";
import type { Outcome } from "./runner.ts";

/** Longer than the gateway takes to return 503 when the cluster is slow. */
const RESPONSE_TIMEOUT_MS = 45_000;
const MAX_KEPT_BYTES = 256 << 10;

export interface WireRequest {
  readonly bytes: Buffer;
  /** A malformed request ends with a close or reset, because the server might wait for more. */
  readonly ending: "keep-alive" | "close" | "reset";
}

export interface HttpOutcome extends Outcome {
  /** The status line, the headers and the beginning of the body. */
  readonly text: string;
}

/** The gateway's own errors have a request ID header, and those of `/_kelp/` are JSON. */
function isInjected(response: string): boolean {
  return !/^(?:x-amz-request-id:|content-type: application\/json)/im.test(response);
}

export class HttpConnection {
  readonly #address: string;
  readonly #hasFaults: boolean;
  #socket: Socket | undefined;

  /** With `hasFaults`, truncated responses and the 500s that `kelp test` injects are accepted. */
  constructor(address: string, { hasFaults = false } = {}) {
    this.#address = address;
    this.#hasFaults = hasFaults;
  }

  /** Rejects on a 500, a timeout, or a truncated 2xx response to an intact request. */
  async send(request: WireRequest): Promise<HttpOutcome> {
    const text = await this.#exchange(request);
    const status = text.slice(9, 12) || "closed";
    if (status === "500" && !(this.#hasFaults && isInjected(text)))
      throw new Error(text.slice(0, 1_000));
    return { status, isSuccess: status.startsWith("2"), text };
  }

  close(): void {
    this.#socket?.destroy();
  }

  #exchange({ bytes, ending }: WireRequest): Promise<string> {
    if (this.#socket?.writable !== true) {
      this.#socket = connect({ ...parseAddress(this.#address), noDelay: true }).on(
        "error",
        () => {},
      );
    }
    const socket = this.#socket;
    const isHead = bytes.toString("latin1", 0, 5) === "HEAD ";
    return new Promise((resolve, reject) => {
      let text = "";
      let droppedBytes = 0;
      const timer = setTimeout(() => {
        reject(new Error(`no complete response within ${RESPONSE_TIMEOUT_MS} ms`));
        socket.destroy();
      }, RESPONSE_TIMEOUT_MS);
      const finish = () => {
        clearTimeout(timer);
        socket.off("data", receive).off("close", closed);
        resolve(text);
      };
      const closed = () => {
        const isTruncated = ending === "keep-alive" && text.startsWith("HTTP/1.1 2");
        if (isTruncated && !this.#hasFaults)
          reject(new Error(`truncated response: ${text.slice(0, 1_000)}`));
        finish();
      };
      const receive = (chunk: Buffer) => {
        if (text.length > MAX_KEPT_BYTES) droppedBytes += chunk.length;
        else text = (text + chunk.toString("latin1")).replace(/^HTTP\/1.1 100 .*\r\n\r\n/, "");
        const headLength = text.indexOf("\r\n\r\n") + 4;
        if (headLength < 4) return;
        const head = text.slice(0, headLength);
        const length = isHead ? 0 : Number(/^content-length: (\d+)/im.exec(head)?.[1] ?? 0);
        if (text.length + droppedBytes < headLength + length) return;
        if (ending !== "keep-alive" || /^(?:connection: close|transfer-encoding)/im.test(head))
          socket.destroy();
        finish();
      };
      socket.on("data", receive).on("close", closed);
      if (ending === "close") socket.end(bytes);
      else socket.write(bytes, () => ending === "reset" && socket.resetAndDestroy());
    });
  }
}
