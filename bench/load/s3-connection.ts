/**
 * A minimal S3 client for load generation: one keep-alive connection with one request at a time.
 * Object bodies are counted and discarded, because the client shares the CPU with the servers.
 */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { hmacHex, SigningKeys, sha256Hex } from "../../gateway/s3/auth/signing-keys.ts";

export interface S3Endpoint {
  readonly host: string;
  readonly port: number;
  readonly accessKey: string;
  readonly secretKey: string;
}

export interface S3Reply {
  readonly status: number;
  /** The body, for XML responses only. */
  readonly text: string | undefined;
  readonly length: number;
}

export function expectStatus(reply: S3Reply, expected: number): S3Reply {
  if (reply.status === expected) return reply;
  throw new Error(`unexpected status ${reply.status}: ${reply.text}`);
}

interface PendingRequest {
  readonly resolve: (reply: S3Reply) => void;
  readonly reject: (error: Error) => void;
}

const SIGNED_HEADERS = "host;x-amz-content-sha256;x-amz-date";
const PAYLOAD = "UNSIGNED-PAYLOAD";
const END_OF_CHUNKS = "0\r\n\r\n";
const CONNECTION_CLOSED = "the server closed the connection";

export class S3Connection {
  readonly #endpoint: S3Endpoint;
  readonly #socket: Socket;
  readonly #keys: SigningKeys;
  #pending: PendingRequest | undefined;
  #head = "";
  /** Content-Length, or undefined for a chunked body. */
  #length: number | undefined = 0;
  #receivedBytes = 0;
  #chunks: Buffer[] = [];

  private constructor(endpoint: S3Endpoint, keys: SigningKeys) {
    this.#endpoint = endpoint;
    this.#keys = keys;
    this.#socket = connect({ host: endpoint.host, port: endpoint.port, noDelay: true });
    this.#socket.on("data", (bytes) => this.#onData(bytes));
    this.#socket.on("error", (error) => this.#pending?.reject(error));
    this.#socket.on("close", () => this.#pending?.reject(new Error(CONNECTION_CLOSED)));
  }

  static async open(endpoint: S3Endpoint, keys = new SigningKeys()): Promise<S3Connection> {
    const connection = new S3Connection(endpoint, keys);
    await once(connection.#socket, "connect");
    return connection;
  }

  static async openMany(
    endpoint: S3Endpoint,
    count: number,
  ): Promise<[S3Connection, ...S3Connection[]]> {
    const open = () => S3Connection.open(endpoint);
    return await Promise.all([open(), ...Array.from({ length: count - 1 }, open)]);
  }

  close(): void {
    this.#socket.destroy();
  }

  /** `target` is a path and query in canonical SigV4 form: parameters sorted and encoded. */
  send(method: string, target: string, body?: Uint8Array): Promise<S3Reply> {
    if (!this.#socket.writable) return Promise.reject(new Error(CONNECTION_CLOSED));
    const head = this.#buildRequestHead(method, target, body?.byteLength ?? 0);
    this.#socket.cork();
    this.#socket.write(head, "latin1");
    if (body !== undefined) this.#socket.write(body);
    this.#socket.uncork();
    return new Promise((resolve, reject) => {
      this.#pending = { resolve, reject };
    });
  }

  #buildRequestHead(method: string, target: string, length: number): string {
    const { host, port, accessKey, secretKey } = this.#endpoint;
    const time = `${new Date().toISOString().replaceAll(/[-:]|\.\d+/g, "")}`;
    const scope = `${time.slice(0, 8)}/us-east-1/s3/aws4_request`;
    const key = this.#keys.getOrDerive(secretKey, scope);
    this.#keys.add(secretKey, scope, key);
    const [path = "", query = ""] = target.split("?");
    const canonical = [
      method,
      path,
      query,
      `host:${host}:${port}`,
      `x-amz-content-sha256:${PAYLOAD}`,
      `x-amz-date:${time}`,
      "",
      SIGNED_HEADERS,
      PAYLOAD,
    ].join("\n");
    const text = ["AWS4-HMAC-SHA256", time, scope, sha256Hex(canonical)].join("\n");
    const credential = `Credential=${accessKey}/${scope}, SignedHeaders=${SIGNED_HEADERS}`;
    return [
      `${method} ${target} HTTP/1.1`,
      `host: ${host}:${port}`,
      `x-amz-content-sha256: ${PAYLOAD}`,
      `x-amz-date: ${time}`,
      `authorization: AWS4-HMAC-SHA256 ${credential}, Signature=${hmacHex(key, text)}`,
      ...(method === "GET" ? [] : [`content-length: ${length}`]),
      "\r\n",
    ].join("\r\n");
  }

  #onData(bytes: Buffer): void {
    let body = bytes;
    if (this.#head === "") {
      const all = Buffer.concat([...this.#chunks.splice(0), bytes]);
      const end = all.indexOf("\r\n\r\n");
      if (end < 0) {
        this.#chunks.push(all);
        return;
      }
      this.#head = all.toString("latin1", 0, end).toLowerCase();
      const isChunked = this.#head.includes("\r\ntransfer-encoding: chunked");
      const [, length = "0"] = /\r\ncontent-length: *(\d+)/.exec(this.#head) ?? [];
      this.#length = isChunked ? undefined : Number(length);
      body = all.subarray(end + 4);
    }
    this.#receivedBytes += body.byteLength;
    // Keep XML bodies. For objects, only the length is needed.
    if (this.#head.includes("xml")) this.#chunks.push(body);
    const isDone =
      this.#length === undefined
        ? body.subarray(-END_OF_CHUNKS.length).toString("latin1") === END_OF_CHUNKS
        : this.#receivedBytes >= this.#length;
    if (isDone) this.#finish();
  }

  #finish(): void {
    const reply = {
      status: Number(this.#head.slice("http/1.1 ".length, "http/1.1 200".length)),
      text: this.#chunks.length === 0 ? undefined : Buffer.concat(this.#chunks).toString(),
      length: this.#receivedBytes,
    };
    this.#head = "";
    this.#receivedBytes = 0;
    this.#chunks = [];
    const pending = this.#pending;
    this.#pending = undefined;
    pending?.resolve(reply);
  }
}
