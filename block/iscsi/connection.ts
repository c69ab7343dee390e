/**
 * The framing, digests and sequence numbers of a connection. At error recovery level 0, any error
 * closes the connection, and the initiator repeats its commands in a new session.
 */
import { sizeOf } from "../../cluster/base/bytes.ts";
import type { Channel } from "../../cluster/net/channel.ts";
import { CRC32C } from "../../cluster/wire/crc.ts";
import { ZEROS } from "../serving/requests.ts";
import { Parameters } from "./parameters.ts";
import {
  COMMAND_WINDOW,
  FIELD,
  FLAG,
  Header,
  MAX_SEGMENT_SIZE,
  MAX_TEXT_SIZE,
  NO_TAG,
  OPCODE,
} from "./protocol.ts";

const DIGEST_SIZE = 4;

export class Connection {
  readonly channel: Channel;
  /** Overwritten by each call of `readHeader`. */
  readonly header = new Header();
  /** Replaced at the end of the login. */
  parameters = new Parameters();
  expCmdSn = 0;
  #statSn = 0;

  constructor(channel: Channel) {
    this.channel = channel;
  }

  /** Skips additional header segments, which no supported command uses. */
  readHeader(onHeader: () => void): void {
    const { channel, header } = this;
    channel.expect(header.bytes, () => {
      const ahsSize = 4 * header.bytes.readUInt8(FIELD.ahsLength);
      const hasPayload = header.opcode === OPCODE.command || header.opcode === OPCODE.dataOut;
      if (header.dataLength > (hasPayload ? MAX_SEGMENT_SIZE : MAX_TEXT_SIZE))
        channel.close(`a data segment of ${header.dataLength} bytes is too long`);
      else this.#readTrailer(header.bytes, ahsSize, this.parameters.hasHeaderDigest, onHeader);
    });
  }

  /** Reads the data segment into `buffer` at `offset`. */
  readData(buffer: Uint8Array, offset: number, onData: () => void): void {
    const { dataLength } = this.header;
    const data = buffer.subarray(offset, offset + dataLength);
    if (dataLength === 0) onData();
    else
      this.channel.expect(data, () =>
        this.#readTrailer(data, paddingOf(dataLength), this.parameters.hasDataDigest, onData),
      );
  }

  skipData(onSkipped: () => void): void {
    const { dataLength } = this.header;
    const digestSize = this.parameters.hasDataDigest ? DIGEST_SIZE : 0;
    if (dataLength === 0) onSkipped();
    else this.channel.expect(dataLength + paddingOf(dataLength) + digestSize, onSkipped);
  }

  /** Advances ExpCmdSN. Returns false for a request that is out of sequence and must be ignored. */
  acceptSequence(): boolean {
    const { header } = this;
    if (header.isImmediate || header.opcode === OPCODE.dataOut || header.opcode === OPCODE.snack)
      return true;
    if (header.u32(FIELD.cmdSn) !== this.expCmdSn) return false;
    this.expCmdSn = (this.expCmdSn + 1) >>> 0;
    return true;
  }

  /** Completes the header, and returns the buffers of the PDU. Send PDUs in the order of the calls. */
  encode(header: Buffer, data: readonly Uint8Array[], outstandingCount = 0): Uint8Array[] {
    const length = sizeOf(data);
    const maxCmdSn = this.expCmdSn + COMMAND_WINDOW - 1 - outstandingCount;
    header.writeUIntBE(length, FIELD.dataLength, 3);
    header.writeUInt32BE(this.#statSn, FIELD.statSn);
    header.writeUInt32BE(this.expCmdSn, FIELD.expCmdSn);
    header.writeUInt32BE(maxCmdSn >>> 0, FIELD.maxCmdSn);
    if (carriesStatus(header)) this.#statSn = (this.#statSn + 1) >>> 0;
    const buffers: Uint8Array[] = [header];
    if (this.parameters.hasHeaderDigest) buffers.push(digestOf(buffers));
    if (length === 0) return buffers;
    const padded = length % 4 === 0 ? data : [...data, ZEROS.subarray(0, paddingOf(length))];
    buffers.push(...padded);
    if (this.parameters.hasDataDigest) buffers.push(digestOf(padded));
    return buffers;
  }

  /** Reads a PDU of a login or discovery, and returns its data. Rejects if the connection closes. */
  async receive(opcodes: readonly number[]): Promise<Buffer> {
    await this.#complete((done) => this.readHeader(done));
    const { opcode, dataLength } = this.header;
    if (!opcodes.includes(opcode)) throw new Error(`unexpected opcode ${opcode}`);
    const data = Buffer.alloc(dataLength);
    await this.#complete((done) => this.readData(data, 0, done));
    return data;
  }

  /** Resolves once the kernel has taken the PDU. Rejects if the connection closes. */
  send(header: Buffer, ...data: Uint8Array[]): Promise<void> {
    return this.#complete((done) => this.channel.write(this.encode(header, data), done));
  }

  #complete(start: (done: () => void) => void): Promise<void> {
    const { signal } = this.channel;
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const onAbort = (): void => reject(signal.reason);
      signal.addEventListener("abort", onAbort);
      start(() => {
        signal.removeEventListener("abort", onAbort);
        resolve();
      });
    });
  }

  /** Skips `size` bytes after `body`, and verifies the digest that covers both. */
  #readTrailer(body: Uint8Array, size: number, hasDigest: boolean, onValid: () => void): void {
    if (hasDigest) {
      const trailer = Buffer.allocUnsafe(size + DIGEST_SIZE);
      this.channel.expect(trailer, () => {
        if (digestOf([body, trailer.subarray(0, size)]).equals(trailer.subarray(size))) onValid();
        else this.channel.close("a PDU has a wrong digest");
      });
    } else if (size > 0) this.channel.expect(size, onValid);
    else onValid();
  }
}

function carriesStatus(header: Buffer): boolean {
  if (header[0] === OPCODE.dataIn) return (header.readUInt8(FIELD.flags) & FLAG.status) !== 0;
  if (header[0] === OPCODE.nopIn) return header.readUInt32BE(FIELD.taskTag) !== NO_TAG;
  return header[0] !== OPCODE.r2t;
}

function paddingOf(length: number): number {
  return -length & 3;
}

function digestOf(buffers: readonly Uint8Array[]): Buffer {
  const digest = Buffer.allocUnsafe(DIGEST_SIZE);
  digest.writeUInt32LE(Number(buffers.reduce((crc, each) => CRC32C.compute(each, crc), 0n)));
  return digest;
}
