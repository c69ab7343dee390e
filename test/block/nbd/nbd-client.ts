/** A small NBD client that can also send invalid input. It decodes replies without server code. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import {
  COMMAND,
  encodeString,
  encodeU16,
  encodeU32,
  encodeU64,
  OPTION,
  OPTION_REPLY,
} from "../../../block/nbd/protocol.ts";
import { parseAddress } from "../../../cluster/net/address.ts";

export const CLOSED = "the server closed the connection";

export interface OptionReply {
  readonly type: number;
  readonly data: Buffer;
}

export interface NbdRequest {
  readonly command: number;
  readonly flags?: number;
  readonly offset?: number | bigint;
  /** Defaults to the length of `data`. */
  readonly length?: number;
  readonly data?: Uint8Array;
}

export interface NbdReply {
  readonly cookie: number;
  /** An errno value, or 0. */
  readonly error: number;
  /** The data of a read, with holes filled in. */
  readonly data: Buffer;
  /** Empty for a simple reply. */
  readonly chunkTypes: readonly number[];
  /** Pairs of length and state. */
  readonly extents: readonly (readonly [number, number])[];
}

export function encodeOption(option: number, data: Uint8Array = Buffer.alloc(0)): Buffer {
  return Buffer.concat([Buffer.from("IHAVEOPT"), encodeU32(option), encodeU32(data.length), data]);
}

/** The data of NBD_OPT_INFO and NBD_OPT_GO. */
export function encodeExportQuery(name: string, ...infos: number[]): Buffer {
  return Buffer.concat([encodeString(name), ...[infos.length, ...infos].map(encodeU16)]);
}

export function encodeContextQuery(name: string, ...queries: string[]): Buffer {
  const count = encodeU32(queries.length);
  return Buffer.concat([encodeString(name), count, ...queries.map(encodeString)]);
}

export function encodeRequest(request: NbdRequest, cookie = 0): Buffer {
  const { command, flags = 0, offset = 0, data = Buffer.alloc(0), length = data.length } = request;
  const type = [encodeU32(0x2560_9513), encodeU16(flags), encodeU16(command)];
  return Buffer.concat([...type, encodeU64(cookie), encodeU64(offset), encodeU32(length), data]);
}

/** Reads from the socket only while a reply is awaited. Await one reply at a time. */
export class NbdClient {
  socket: Socket;
  size = 0;
  flags = 0;
  readonly #sent: NbdRequest[] = [];

  /** Resolves after the greeting. */
  static async connect(address: string, clientFlags = 3): Promise<NbdClient> {
    const client = new NbdClient(connect({ ...parseAddress(address), noDelay: true }));
    const greeting = (await client.receive(18)).toString("latin1");
    if (greeting !== "NBDMAGICIHAVEOPT\0\x03") throw new Error(`invalid greeting ${greeting}`);
    client.socket.write(encodeU32(clientFlags));
    return client;
  }

  private constructor(socket: Socket) {
    this.socket = socket.on("error", () => {});
  }

  async startTls(options: ConnectionOptions): Promise<this> {
    await this.#require(OPTION.startTls);
    this.socket = connectTls({ socket: this.socket, servername: "localhost", ...options });
    await once(
      this.socket.on("error", () => {}),
      "secureConnect",
    );
    return this;
  }

  /** Enters the transmission phase. Structured replies come with base:allocation. */
  async open(name: string, { isStructured = true } = {}): Promise<this> {
    if (isStructured) {
      await this.#require(OPTION.structuredReply);
      await this.#require(OPTION.setMetaContext, encodeContextQuery(name, "base:allocation"));
    }
    const [info] = await this.#require(OPTION.go, encodeExportQuery(name));
    this.size = Number(info?.data.readBigUInt64BE(2));
    this.flags = Number(info?.data.readUInt16BE(10));
    return this;
  }

  async list(): Promise<string[]> {
    const replies = await this.#require(OPTION.list);
    return replies.slice(0, -1).map(({ data }) => data.toString("utf8", 4));
  }

  /** Returns all replies, ending with the acknowledgement or the error. */
  async option(option: number, data?: Uint8Array): Promise<OptionReply[]> {
    this.socket.write(encodeOption(option, data));
    const replies: OptionReply[] = [];
    for (;;) {
      const header = await this.receive(20);
      if (header.readBigUInt64BE() !== 0x3_e889_0455_65a9n || header.readUInt32BE(8) !== option)
        throw new Error(`invalid option reply ${header.toString("hex")}`);
      const type = header.readUInt32BE(12);
      replies.push({ type, data: await this.receive(header.readUInt32BE(16)) });
      if (type === OPTION_REPLY.ack || type >= 2 ** 31) return replies;
    }
  }

  /** Sends the requests in one write. Cookies count up from 0. */
  send(...requests: NbdRequest[]): void {
    const encoded = requests.map((each) =>
      encodeRequest(each, this.#sent.push(withoutData(each)) - 1),
    );
    this.socket.write(Buffer.concat(encoded));
  }

  request(request: NbdRequest): Promise<NbdReply> {
    this.send(request);
    return this.nextReply();
  }

  read(offset: number, length: number, flags = 0): Promise<NbdReply> {
    return this.request({ command: COMMAND.read, offset, length, flags });
  }

  write(offset: number, data: Uint8Array): Promise<NbdReply> {
    return this.request({ command: COMMAND.write, offset, data });
  }

  async nextReply(): Promise<NbdReply> {
    const header = await this.receive(16);
    const cookie = Number(header.readBigUInt64BE(8));
    const request = this.#sent[cookie];
    if (request === undefined) throw new Error(`unknown cookie ${cookie}`);
    if (header.readUInt32BE() !== 0x6744_6698) return await this.#receiveChunks(header, request);
    const error = header.readUInt32BE(4);
    const hasData = error === 0 && request.command === COMMAND.read;
    const data = await this.receive(hasData ? (request.length ?? 0) : 0);
    return { cookie, error, data, chunkTypes: [], extents: [] };
  }

  /** Throws CLOSED if the connection ends first. */
  async receive(length: number): Promise<Buffer> {
    const { socket } = this;
    const pieces: Buffer[] = [];
    for (let missing = length; missing > 0;) {
      const piece: Buffer | null = socket.read(Math.min(missing, socket.readableLength || 1));
      if (piece !== null) {
        pieces.push(piece);
        missing -= piece.length;
      } else if (socket.destroyed) throw new Error(CLOSED);
      else
        await new Promise<void>((resolve) => {
          const wake = (): void => {
            socket.off("readable", wake).off("close", wake);
            resolve();
          };
          socket.on("readable", wake).on("close", wake);
        });
    }
    return Buffer.concat(pieces);
  }

  close(): void {
    this.socket.destroy();
  }

  async #receiveChunks(first: Buffer, request: NbdRequest): Promise<NbdReply> {
    const chunkTypes: number[] = [];
    const extents: [number, number][] = [];
    const pieces: Buffer[] = [];
    let position = BigInt(request.offset ?? 0);
    let error = 0;
    for (let header = first; ; header = await this.receive(16)) {
      if (header.readUInt32BE() !== 0x668e_33ef || header.compare(first, 8, 16, 8) !== 0)
        throw new Error(`invalid chunk ${header.toString("hex")}`);
      const type = header.readUInt16BE(6);
      const body = await this.receive((await this.receive(4)).readUInt32BE());
      chunkTypes.push(type);
      if (type >= 2 ** 15) error = body.readUInt32BE();
      else if (type === 5) extents.push(...decodeExtents(body));
      else {
        if (body.readBigUInt64BE() !== position) throw new Error("a chunk has the wrong offset");
        const piece = type === 1 ? body.subarray(8) : Buffer.alloc(body.readUInt32BE(8));
        pieces.push(piece);
        position += BigInt(piece.length);
      }
      if (header.readUInt16BE(4) === 1) break;
    }
    const cookie = Number(first.readBigUInt64BE(8));
    return { cookie, error, data: Buffer.concat(pieces), chunkTypes, extents };
  }

  async #require(option: number, data?: Uint8Array): Promise<OptionReply[]> {
    const replies = await this.option(option, data);
    const { type, data: message } = replies.at(-1) as OptionReply;
    if (type !== OPTION_REPLY.ack) throw new Error(`error ${type - 2 ** 31}: ${message}`);
    return replies;
  }
}

/** A long-lived client must not retain every payload that it has sent. */
function withoutData({ data: _, ...header }: NbdRequest): NbdRequest {
  return header;
}

function decodeExtents(body: Buffer): [number, number][] {
  return Array.from({ length: (body.length - 4) / 8 }, (_, index) => [
    body.readUInt32BE(4 + 8 * index),
    body.readUInt32BE(8 + 8 * index),
  ]);
}
