/**
 * A client of S3 that does as little as one can: a connection that stays, one request at a time on it, and of an answer no more read
 * than its length. Both servers of a comparison share their cores with it.
 */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { hmacHex, SigningKeys, sha256Hex } from "../../gateway/s3/auth/signing-keys.ts";

export interface S3Place {
  readonly host: string;
  readonly port: number;
  readonly accessKey: string;
  readonly secretKey: string;
}

export interface S3Reply {
  readonly status: number;
  /** Undefined unless the body was asked for. */
  readonly text: string | undefined;
  readonly length: number;
}

export function expectStatus(reply: S3Reply, wanted: number): S3Reply {
  if (reply.status === wanted) return reply;
  throw new Error(`the server answered ${reply.status}: ${reply.text}`);
}

interface Waiting {
  readonly resolve: (reply: S3Reply) => void;
  readonly reject: (error: Error) => void;
}

const SIGNED = "host;x-amz-content-sha256;x-amz-date";
const PAYLOAD = "UNSIGNED-PAYLOAD";
const END_OF_CHUNKS = "0\r\n\r\n";
const HUNG_UP = "the server hung up";

export class S3Connection {
  readonly #place: S3Place;
  readonly #socket: Socket;
  readonly #keys: SigningKeys;
  #waiting: Waiting | undefined;
  #head = "";
  /** Of the body; undefined for one in chunks. */
  #length: number | undefined = 0;
  #read = 0;
  #pieces: Buffer[] = [];

  private constructor(place: S3Place, keys: SigningKeys) {
    this.#place = place;
    this.#keys = keys;
    this.#socket = connect({ host: place.host, port: place.port, noDelay: true });
    this.#socket.on("data", (bytes) => this.#take(bytes));
    this.#socket.on("error", (error) => this.#waiting?.reject(error));
    this.#socket.on("close", () => this.#waiting?.reject(new Error(HUNG_UP)));
  }

  static async open(place: S3Place, keys = new SigningKeys()): Promise<S3Connection> {
    const connection = new S3Connection(place, keys);
    await once(connection.#socket, "connect");
    return connection;
  }

  close(): void {
    this.#socket.destroy();
  }

  /** The target is a path and a query whose parameters stand in order, encoded as they are signed. */
  send(method: string, target: string, body?: Uint8Array): Promise<S3Reply> {
    if (!this.#socket.writable) return Promise.reject(new Error(HUNG_UP));
    const head = this.#headOf(method, target, body?.byteLength ?? 0);
    this.#socket.cork();
    this.#socket.write(head, "latin1");
    if (body !== undefined) this.#socket.write(body);
    this.#socket.uncork();
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
    });
  }

  #headOf(method: string, target: string, length: number): string {
    const { host, port, accessKey, secretKey } = this.#place;
    const time = `${new Date().toISOString().replaceAll(/[-:]|\.\d+/g, "")}`;
    const scope = `${time.slice(0, 8)}/us-east-1/s3/aws4_request`;
    const key = this.#keys.find(secretKey, scope);
    this.#keys.keep(secretKey, scope, key);
    const [path = "", query = ""] = target.split("?");
    const canonical = [
      method,
      path,
      query,
      `host:${host}:${port}`,
      `x-amz-content-sha256:${PAYLOAD}`,
      `x-amz-date:${time}`,
      "",
      SIGNED,
      PAYLOAD,
    ].join("\n");
    const text = ["AWS4-HMAC-SHA256", time, scope, sha256Hex(canonical)].join("\n");
    const credential = `Credential=${accessKey}/${scope}, SignedHeaders=${SIGNED}`;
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

  #take(bytes: Buffer): void {
    let body = bytes;
    if (this.#head === "") {
      const all = Buffer.concat([...this.#pieces.splice(0), bytes]);
      const end = all.indexOf("\r\n\r\n");
      if (end < 0) {
        this.#pieces.push(all);
        return;
      }
      this.#head = all.toString("latin1", 0, end).toLowerCase();
      const isChunked = this.#head.includes("\r\ntransfer-encoding: chunked");
      const [, length = "0"] = /\r\ncontent-length: *(\d+)/.exec(this.#head) ?? [];
      this.#length = isChunked ? undefined : Number(length);
      body = all.subarray(end + 4);
    }
    this.#read += body.byteLength;
    // Listings are read; of objects the length is enough.
    if (this.#head.includes("xml")) this.#pieces.push(body);
    const isDone =
      this.#length === undefined
        ? body.subarray(-END_OF_CHUNKS.length).toString("latin1") === END_OF_CHUNKS
        : this.#read >= this.#length;
    if (isDone) this.#finish();
  }

  #finish(): void {
    const reply = {
      status: Number(this.#head.slice("http/1.1 ".length, "http/1.1 200".length)),
      text: this.#pieces.length === 0 ? undefined : Buffer.concat(this.#pieces).toString(),
      length: this.#read,
    };
    this.#head = "";
    this.#read = 0;
    this.#pieces = [];
    const waiting = this.#waiting;
    this.#waiting = undefined;
    waiting?.resolve(reply);
  }
}
