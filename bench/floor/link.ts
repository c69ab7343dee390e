/**
 * The floor's protocol: requests and responses with a fixed header, over TCP. Payloads stay in the
 * chunks in which they arrived, and all messages of one event-loop turn are sent in one write.
 */
import { connect, type Socket } from "node:net";
import xxhash from "xxhash-wasm";

export const MESSAGE_TYPES = { put: 1, replicate: 2, get: 3, response: 4 } as const;

/** Header layout: type, key length, request ID, payload size, payload checksum, key. */
const OFFSETS = { type: 0, keyLength: 1, id: 2, size: 6, checksum: 10, key: 18 } as const;
const HEADER_SIZE = 96;

export interface Message {
  readonly key: string;
  readonly checksum: bigint;
  readonly parts: readonly Buffer[];
}

export const EMPTY_MESSAGE: Message = { key: "", checksum: 0n, parts: [] };

export type RequestHandler = (type: number, request: Message) => Promise<Message>;

const { h64Raw, create64 } = await xxhash();

export function checksumOf(parts: readonly Buffer[]): bigint {
  const [first] = parts;
  if (first !== undefined && parts.length === 1) return h64Raw(first);
  return parts.reduce((hash, part) => hash.update(part), create64()).digest();
}

export function verifyChecksum({ key, checksum, parts }: Message): void {
  if (checksumOf(parts) !== checksum) throw new Error(`checksum mismatch for "${key}"`);
}

export function sizeOf(parts: readonly Buffer[]): number {
  return parts.reduce((size, part) => size + part.length, 0);
}

export class Link {
  readonly #socket: Socket;
  readonly #onRequest: RequestHandler | undefined;
  readonly #pending = new Map<number, (response: Message) => void>();
  readonly #chunks: Buffer[] = [];
  #bufferedBytes = 0;
  #header: Buffer | undefined;
  #nextId = 0;

  constructor(socket: Socket, onRequest?: RequestHandler) {
    this.#socket = socket;
    this.#onRequest = onRequest;
    socket.setNoDelay().on("data", (chunk) => this.#onData(chunk));
    // The floor does not recover from failures.
    socket.on("error", () => process.exit(1));
  }

  static connect(port: number): Link {
    return new Link(connect(port, "127.0.0.1"));
  }

  request(type: number, message: Message): Promise<Message> {
    return new Promise((resolve) => {
      this.#pending.set(++this.#nextId, resolve);
      this.#send(type, this.#nextId, message);
    });
  }

  /** Handles one received message. */
  dispatch(type: number, id: number, message: Message): void {
    if (type === MESSAGE_TYPES.response) {
      this.#pending.get(id)?.(message);
      this.#pending.delete(id);
      return;
    }
    void this.#onRequest?.(type, message).then((response) =>
      this.#send(MESSAGE_TYPES.response, id, response),
    );
  }

  #send(type: number, id: number, message: Message): void {
    const socket = this.#socket;
    if (socket.writableCorked === 0) {
      socket.cork();
      setImmediate(() => socket.uncork());
    }
    socket.write(encodeHeader(type, id, message));
    for (const part of message.parts) socket.write(part);
  }

  #onData(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#bufferedBytes += chunk.length;
    for (;;) {
      if (this.#header === undefined) {
        if (this.#bufferedBytes < HEADER_SIZE) return;
        this.#header = join(this.#take(HEADER_SIZE));
      }
      const header = this.#header;
      const size = header.readUInt32LE(OFFSETS.size);
      if (this.#bufferedBytes < size) return;
      this.#header = undefined;
      const message = decodeMessage(header, this.#take(size));
      this.dispatch(header.readUInt8(OFFSETS.type), header.readUInt32LE(OFFSETS.id), message);
    }
  }

  #take(size: number): Buffer[] {
    const parts: Buffer[] = [];
    this.#bufferedBytes -= size;
    for (let missing = size; missing > 0; ) {
      const chunk = this.#chunks[0] as Buffer;
      if (chunk.length <= missing) this.#chunks.shift();
      else this.#chunks[0] = chunk.subarray(missing);
      parts.push(chunk.length <= missing ? chunk : chunk.subarray(0, missing));
      missing -= chunk.length;
    }
    return parts;
  }
}

/** Copies only if there are several parts. */
function join(parts: readonly Buffer[]): Buffer {
  return parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts);
}

function encodeHeader(type: number, id: number, { key, checksum, parts }: Message): Buffer {
  const header = Buffer.allocUnsafe(HEADER_SIZE);
  header[OFFSETS.type] = type;
  header[OFFSETS.keyLength] = header.write(key, OFFSETS.key, "latin1");
  header.writeUInt32LE(id, OFFSETS.id);
  header.writeUInt32LE(sizeOf(parts), OFFSETS.size);
  header.writeBigUInt64LE(checksum, OFFSETS.checksum);
  return header;
}

function decodeMessage(header: Buffer, parts: readonly Buffer[]): Message {
  const key = header.toString(
    "latin1",
    OFFSETS.key,
    OFFSETS.key + header.readUInt8(OFFSETS.keyLength),
  );
  return { key, checksum: header.readBigUInt64LE(OFFSETS.checksum), parts };
}
