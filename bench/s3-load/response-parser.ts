/** An incremental HTTP/1.1 response parser that keeps XML bodies and only counts other bodies. */

export interface S3Response {
  readonly status: number;
  /** The body of an XML or error response. */
  readonly text: string | undefined;
  /** Size of the body in bytes. */
  readonly length: number;
  /** True if the server will close the connection after this response. */
  readonly isLast: boolean;
}

const MAX_HEAD_LENGTH = 64 << 10;
const MAX_TEXT_BYTES = 16 << 20;
const HTTP_PREFIX = "HTTP/1.";

type State = "head" | "body" | "chunkSize" | "chunk" | "chunkEnd" | "trailer" | "done";

export class ResponseParser {
  #state: State = "head";
  /** The incomplete head or line from earlier input. */
  #partial = "";
  #status = 0;
  #isLast = false;
  #length = 0;
  /** Bytes left in the body or the current chunk. */
  #remaining = 0;
  #text: Buffer[] | undefined;

  /**
   * Returns the response once it is complete. Does not retain `bytes`. Throws on invalid input, and
   * if a part of a successful response's body differs from the same part of `expected`.
   */
  push(bytes: Buffer, expected?: Buffer): S3Response | undefined {
    let at = 0;
    while (at < bytes.length && this.#state !== "done") {
      const isData = this.#state === "body" || this.#state === "chunk";
      at = isData ? this.#readData(bytes, at, expected) : this.#readText(bytes, at);
    }
    if (this.#state !== "done") return undefined;
    if (at < bytes.length) throw new Error("the response is longer than its declared length");
    this.#state = "head";
    const text = this.#text && Buffer.concat(this.#text).toString();
    return { status: this.#status, text, length: this.#length, isLast: this.#isLast };
  }

  #readData(bytes: Buffer, at: number, expected: Buffer | undefined): number {
    const count = Math.min(this.#remaining, bytes.length - at);
    if (expected !== undefined && this.#status === 200) {
      const part = expected.subarray(this.#length, this.#length + count);
      if (part.compare(bytes, at, at + count) !== 0)
        throw new Error(`the response has wrong data at or after offset ${this.#length}`);
    }
    this.#length += count;
    this.#remaining -= count;
    if (this.#text !== undefined) {
      if (this.#length > MAX_TEXT_BYTES) throw new Error("the XML response is too large");
      this.#text.push(Buffer.from(bytes.subarray(at, at + count)));
    }
    if (this.#remaining === 0) this.#state = this.#state === "body" ? "done" : "chunkEnd";
    return at + count;
  }

  /** Reads the head, or one line of the chunked encoding. */
  #readText(bytes: Buffer, at: number): number {
    const terminator = this.#state === "head" ? "\r\n\r\n" : "\r\n";
    const found = bytes.indexOf(terminator, at, "latin1");
    const end = found < 0 ? bytes.length : found + terminator.length;
    const text = this.#partial + bytes.toString("latin1", at, end);
    if (this.#state === "head" && !HTTP_PREFIX.startsWith(text.slice(0, HTTP_PREFIX.length))) {
      throw new Error("the response is not HTTP; check the endpoint's scheme and port");
    }
    // Search again, because the terminator may have begun in earlier input.
    const length = text.indexOf(terminator);
    if (length < 0) {
      if (text.length > MAX_HEAD_LENGTH) throw new Error("the response headers are too large");
      this.#partial = text;
      return end;
    }
    this.#partial = "";
    const content = text.slice(0, length);
    this.#state = this.#state === "head" ? this.#parseHead(content) : this.#parseLine(content);
    return end - (text.length - length - terminator.length);
  }

  #parseHead(text: string): State {
    const head = text.toLowerCase();
    this.#status = Number(head.slice("http/1.1 ".length, "http/1.1 200".length));
    if (this.#status < 200) return "head";
    this.#isLast = headerValue(head, "\r\nconnection:") === "close";
    this.#length = 0;
    const isXml = headerValue(head, "\r\ncontent-type:")?.includes("xml");
    this.#text = isXml || this.#status >= 300 ? [] : undefined;
    if (this.#status === 204) return "done";
    if (headerValue(head, "\r\ntransfer-encoding:") === "chunked") return "chunkSize";
    this.#remaining = Number(headerValue(head, "\r\ncontent-length:"));
    if (!Number.isSafeInteger(this.#remaining) || this.#remaining < 0) {
      throw new Error(`the response (status ${this.#status}) has no valid Content-Length`);
    }
    return this.#remaining === 0 ? "done" : "body";
  }

  #parseLine(line: string): State {
    if (this.#state === "chunkEnd") return "chunkSize";
    if (this.#state === "trailer") return line === "" ? "done" : "trailer";
    this.#remaining = Number.parseInt(line, 16);
    if (!(this.#remaining >= 0)) throw new Error("the response has an invalid chunk size");
    return this.#remaining === 0 ? "trailer" : "chunk";
  }
}

function headerValue(head: string, prefix: string): string | undefined {
  const start = head.indexOf(prefix);
  if (start < 0) return undefined;
  const end = head.indexOf("\r", start + prefix.length);
  return head.slice(start + prefix.length, end < 0 ? undefined : end).trim();
}
