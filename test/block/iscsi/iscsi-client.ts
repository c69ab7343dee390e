/** A minimal iSCSI initiator. It shares no field offsets with the target, and can break the protocol. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { NO_TAG, OPCODE } from "../../../block/iscsi/protocol.ts";
import type { IscsiAccess } from "../../../block/volume/initiators.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import { crc32c } from "../../../cluster/wire/crc.ts";

export const CLOSED = "the connection was closed";
export const BLOCK = 512;
/** The flags of login requests. */
export const LOGIN = { security: 0x00, toOperational: 0x81, skipOperational: 0x83, finish: 0x87 };
export const TMF = { abortTask: 1, abortTaskSet: 2, lunReset: 5, warmReset: 6, coldReset: 7 };

const EMPTY: Buffer = Buffer.alloc(0);
const CHAP_HASHES: Keys = { 5: "md5", 6: "sha1", 7: "sha256" };
const STATUS_NAMES: Keys = { 0: "good", 8: "busy", 40: "taskSetFull" };

export type Keys = Readonly<Record<string, string>>;
export type Account = Pick<IscsiAccess, "target" | "username" | "secret">;

export interface Pdu {
  readonly header: Buffer;
  readonly data: Buffer;
}

export interface ScsiCommand {
  readonly cdb: Buffer;
  readonly data?: Buffer;
  readonly readLength?: number;
  readonly lun?: number;
}

export interface ScsiResult {
  /** "good", "busy", "taskSetFull", "closed", or the sense key and codes, as in "02/04/0b". */
  readonly status: string;
  readonly data: Buffer;
  /** Negative for an underflow. */
  readonly residual: number;
}

export function fromHex(text: string): Buffer {
  return Buffer.from(text.replaceAll(" ", ""), "hex");
}

/** Returns a 16-byte CDB with a block address and a count. */
export function blockCdb(opcode: number, lba: number, count: number, flags = 0): Buffer {
  const cdb = Buffer.concat([Buffer.of(opcode, flags)], 16);
  cdb.writeBigUInt64BE(BigInt(lba), 2);
  cdb.writeUInt32BE(count, 10);
  return cdb;
}

export function unmapCommand(...ranges: (readonly [lba: number, count: number])[]): ScsiCommand {
  const descriptors = ranges.map((range) => Buffer.concat([blockCdb(0, ...range).subarray(2)], 16));
  const data = Buffer.concat([Buffer.alloc(8), ...descriptors]);
  data.writeUInt16BE(data.length - 2);
  data.writeUInt16BE(data.length - 8, 2);
  const cdb = Buffer.concat([Buffer.of(0x42)], 10);
  cdb.writeUInt16BE(data.length, 7);
  return { cdb, data };
}

export function encodeText(keys: Keys): Buffer {
  return Buffer.from(
    Object.entries(keys)
      .map(([key, value]) => `${key}=${value}\0`)
      .join(""),
  );
}

export class IscsiClient {
  readonly socket: Socket;
  readonly closed = new Latch();
  /** The keys that the target has sent during the login. */
  readonly keys: Record<string, string> = {};
  /** The transfer tags of the pings that have not been answered. */
  readonly pings: number[] = [];
  answersPings = true;
  /** Can change each PDU before its length and digests are set, or drop it. */
  tamper = (pdu: Pdu): Pdu | undefined => pdu;
  lastTag = 0;
  /** Starts shortly before the wraparound. */
  cmdSn = 0xffff_fffd;
  /** The number of further commands that the target has allowed. */
  window = 0;
  /** Called with undefined when the connection closes. */
  readonly #handlers = new Map<number, (pdu: Pdu | undefined) => void>();
  #input = EMPTY;
  #statSn: number | undefined;
  #digestSizes = { header: 0, data: 0 };
  #maxReceiveLength = 8_192;

  static async connect(portal: string): Promise<IscsiClient> {
    const client = new IscsiClient(connect({ ...parseAddress(portal), noDelay: true }));
    await once(client.socket, "connect");
    return client;
  }

  private constructor(socket: Socket) {
    this.socket = socket;
    socket.on("error", () => {});
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
    socket.on("close", () => {
      this.closed.release();
      for (const handler of this.#handlers.values()) handler(undefined);
    });
  }

  close(): void {
    this.socket.destroy();
  }

  /** Logs in, and consumes the unit attention of the new session. */
  async open(account: Account, keys?: Keys): Promise<this> {
    await this.authenticate(account);
    await this.finishLogin(keys);
    await this.testUnitReady();
    return this;
  }

  async authenticate({ target, username, secret }: Account, algorithms = "5", extra: Keys = {}) {
    await this.login(LOGIN.toOperational, {
      InitiatorName: username,
      TargetName: target,
      AuthMethod: "None,CHAP",
    });
    await this.login(LOGIN.security, { CHAP_A: algorithms });
    const { CHAP_A = "", CHAP_I, CHAP_C = "" } = this.keys;
    const input = [Buffer.of(Number(CHAP_I)), Buffer.from(secret), fromHex(CHAP_C.slice(2))];
    const digest = createHash(CHAP_HASHES[CHAP_A] ?? "md5").update(Buffer.concat(input));
    await this.login(LOGIN.toOperational, {
      CHAP_N: username,
      CHAP_R: `0x${digest.digest("hex")}`,
      ...extra,
    });
  }

  async finishLogin(keys: Keys = {}): Promise<void> {
    await this.login(LOGIN.finish, keys);
    const sizeOf = (key: string) => (this.keys[key] === "CRC32C" ? 4 : 0);
    const { MaxRecvDataSegmentLength = this.#maxReceiveLength } = keys;
    this.#digestSizes = { header: sizeOf("HeaderDigest"), data: sizeOf("DataDigest") };
    this.#maxReceiveLength = Number(MaxRecvDataSegmentLength);
  }

  /** Sends one login request, and returns the response's flags. Throws if its status is not 0. */
  async login(flags: number, keys: Keys | Buffer): Promise<number> {
    const request = this.createHeader(OPCODE.loginRequest, flags);
    request.writeUInt16BE(this.socket.localPort ?? 0, 12); // Each connection has its own ISID.
    const { header, data } = await this.request(
      request,
      Buffer.isBuffer(keys) ? keys : encodeText(keys),
    );
    if (header[36] !== 0) throw new Error(`login status ${header.toString("hex", 36, 38)}`);
    Object.assign(this.keys, Object.fromEntries(splitText(data).map((pair) => pair.split("="))));
    return header.readUInt8(1);
  }

  /** Returns the `key=value` pairs of the response. */
  async sendTargets(wanted = "All"): Promise<string[]> {
    const parts: Buffer[] = [];
    let tag = NO_TAG;
    do {
      const text = tag === NO_TAG ? encodeText({ SendTargets: wanted }) : EMPTY;
      const { header, data } = await this.request(
        this.createHeader(OPCODE.textRequest, 0x80, tag),
        text,
      );
      parts.push(data);
      tag = header.readUInt32BE(20);
    } while (tag !== NO_TAG);
    return splitText(Buffer.concat(parts));
  }

  /** When this resolves, the target has received all earlier PDUs. */
  async ping(data = EMPTY): Promise<Buffer> {
    return (await this.request(this.createHeader(OPCODE.nopOut, 0x80, NO_TAG), data)).data;
  }

  answerPing(): void {
    this.send(this.createHeader(OPCODE.nopOut, 0x80, this.pings.shift(), NO_TAG));
  }

  /** Returns the response code. */
  async manage(code: number, referencedTag = NO_TAG): Promise<number> {
    const request = this.createHeader(OPCODE.taskRequest, 0x80 | code, referencedTag);
    return (await this.request(request)).header.readUInt8(2);
  }

  async logout(): Promise<number> {
    return (await this.request(this.createHeader(OPCODE.logoutRequest, 0x80))).header.readUInt8(2);
  }

  async testUnitReady(): Promise<string> {
    return (await this.execute({ cdb: Buffer.alloc(6) })).status;
  }

  read(lba: number, count = 1): Promise<ScsiResult> {
    return this.execute({ cdb: blockCdb(0x88, lba, count), readLength: count * BLOCK });
  }

  async write(lba: number, data: Buffer): Promise<string> {
    return (await this.execute({ cdb: blockCdb(0x8a, lba, data.length / BLOCK), data })).status;
  }

  query(cdb: string, lun = 0): Promise<ScsiResult> {
    return this.execute({ cdb: fromHex(cdb), readLength: 4_096, lun });
  }

  execute({ cdb, data = EMPTY, readLength = 0, lun = 0 }: ScsiCommand): Promise<ScsiResult> {
    const flags = 0x81 | (readLength > 0 ? 0x40 : 0) | (data.length > 0 ? 0x20 : 0);
    const request = this.createHeader(OPCODE.command, flags, readLength || data.length);
    request[9] = lun;
    cdb.copy(request, 32);
    const { ImmediateData, FirstBurstLength = 65_536 } = this.keys;
    this.send(request, data.subarray(0, ImmediateData === "No" ? 0 : Number(FirstBurstLength)));
    const chunks: Buffer[] = [];
    let offset = 0;
    return this.#expect((pdu) => {
      if (pdu === undefined) return { status: "closed", data: EMPTY, residual: 0 };
      const { header } = pdu;
      if (header[0] === OPCODE.r2t) this.#sendBurst(header, data);
      if (header[0] === OPCODE.dataIn) {
        assert.deepEqual(
          [header.readUInt32BE(36), header.readUInt32BE(40)],
          [chunks.length, offset],
        );
        chunks.push(pdu.data);
        offset += pdu.data.length;
      }
      if (!hasStatus(header)) return undefined;
      const sense = [4, 14, 15].map((at) => pdu.data.toString("hex", at, at + 1)).join("/");
      const residual = header.readUInt32BE(44) * ((header.readUInt8(1) & 0x02) !== 0 ? -1 : 1);
      return {
        status: STATUS_NAMES[header.readUInt8(3)] ?? sense,
        data: Buffer.concat(chunks),
        residual,
      };
    });
  }

  /** All requests but SCSI commands are immediate. `word` is the field after the task tag. */
  createHeader(opcode: number, flags: number, word = 0, tag = ++this.lastTag): Buffer {
    const isImmediate = opcode !== OPCODE.command && opcode !== OPCODE.dataOut;
    const header = Buffer.concat([Buffer.of(opcode | (isImmediate ? 0x40 : 0), flags)], 48);
    header.writeUInt32BE(tag, 16);
    header.writeUInt32BE(word, 20);
    header.writeUInt32BE(this.cmdSn, 24);
    if (opcode === OPCODE.command) this.cmdSn = (this.cmdSn + 1) >>> 0;
    return header;
  }

  encode({ header, data }: Pdu): Buffer {
    header.writeUIntBE(data.length, 5, 3);
    const padded = Buffer.concat([data], Math.ceil(data.length / 4) * 4);
    const sizes = this.#digestSizes;
    return Buffer.concat([
      header,
      digestOf(header, sizes.header),
      padded,
      digestOf(padded, data.length && sizes.data),
    ]);
  }

  send(header: Buffer, data = EMPTY): void {
    const pdu = this.tamper({ header, data });
    if (pdu !== undefined) this.socket.write(this.encode(pdu));
  }

  async request(header: Buffer, data = EMPTY): Promise<Pdu> {
    this.send(header, data);
    const { pdu } = await this.#expect((each) => ({ pdu: each }));
    if (pdu === undefined) throw new Error(CLOSED);
    return pdu;
  }

  /** Passes the PDUs of the latest task to `handle` until it returns a result. */
  #expect<T>(handle: (pdu: Pdu | undefined) => T | undefined): Promise<T> {
    const tag = this.lastTag;
    return new Promise((resolve) => {
      this.#handlers.set(tag, (pdu) => {
        const result = handle(pdu);
        if (result === undefined) return;
        this.#handlers.delete(tag);
        resolve(result);
      });
      if (this.closed.isReleased) this.#handlers.get(tag)?.(undefined);
    });
  }

  #sendBurst(r2t: Buffer, data: Buffer): void {
    const { MaxBurstLength = 262_144 } = this.keys;
    assert(r2t.readUInt32BE(44) <= Number(MaxBurstLength));
    const end = r2t.readUInt32BE(40) + r2t.readUInt32BE(44);
    for (let offset = r2t.readUInt32BE(40), dataSn = 0; offset < end; dataSn++) {
      const next = Math.min(end, offset + 65_536);
      const header = this.createHeader(
        OPCODE.dataOut,
        next === end ? 0x80 : 0,
        r2t.readUInt32BE(20),
        r2t.readUInt32BE(16),
      );
      header.writeUInt32BE(dataSn, 36);
      header.writeUInt32BE(offset, 40);
      this.send(header, data.subarray(offset, next));
      offset = next;
    }
  }

  #receive(chunk: Buffer): void {
    this.#input = Buffer.concat([this.#input, chunk]);
    while (this.#input.length >= 48) {
      const header = this.#input.subarray(0, 48);
      const length = header.readUIntBE(5, 3);
      const start = 48 + this.#digestSizes.header;
      const end = start + Math.ceil(length / 4) * 4 + (length && this.#digestSizes.data);
      if (this.#input.length < end) return;
      const pdu = { header, data: this.#input.subarray(start, start + length) };
      assert(length <= this.#maxReceiveLength, "a data segment is too long");
      assert(this.encode(pdu).equals(this.#input.subarray(0, end)), "wrong digest or padding");
      this.#input = this.#input.subarray(end);
      this.#dispatch(pdu);
    }
  }

  #dispatch(pdu: Pdu): void {
    const { header, data } = pdu;
    this.window = (header.readUInt32BE(32) - header.readUInt32BE(28) + 1) | 0;
    this.#statSn ??= header.readUInt32BE(24);
    if (hasStatus(header)) assert.equal(header.readUInt32BE(24), this.#statSn++, "wrong StatSN");
    if (header[0] === OPCODE.nopIn && !hasStatus(header)) {
      this.pings.push(header.readUInt32BE(20));
      if (this.answersPings) this.answerPing();
    } else
      this.#handlers.get((header[0] === OPCODE.reject ? data : header).readUInt32BE(16))?.(pdu);
  }
}

function hasStatus(header: Buffer): boolean {
  if (header[0] === OPCODE.nopIn) return header.readUInt32BE(20) === NO_TAG;
  return header[0] === OPCODE.dataIn ? header.readUInt8(1) % 2 === 1 : header[0] !== OPCODE.r2t;
}

function digestOf(bytes: Buffer, size: number): Buffer {
  const digest = Buffer.alloc(size);
  if (size > 0) digest.writeUInt32LE(crc32c(bytes));
  return digest;
}

function splitText(text: Buffer): string[] {
  return text.toString().split("\0").slice(0, -1);
}
