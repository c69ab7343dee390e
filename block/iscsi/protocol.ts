/** The formats of iSCSI PDUs and text keys (RFC 7143, sections 6 and 11). */
import { isIPv4 } from "node:net";
import { utf8 } from "../../cluster/base/bytes.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { crc32c } from "../../cluster/wire/crc.ts";

export const HEADER_SIZE = 48;
/** The target's MaxRecvDataSegmentLength, and its limit on FirstBurstLength. */
export const MAX_SEGMENT_SIZE = 256 << 10;
/** Maximum size of the keys of a login or text request, and of the data of a ping. */
export const MAX_TEXT_SIZE = 8 << 10;
/** Maximum outstanding commands per session. */
export const COMMAND_WINDOW = 128;
export const NO_TAG = 0xffff_ffff;

export const OPCODE = {
  nopOut: 0x00,
  command: 0x01,
  taskRequest: 0x02,
  loginRequest: 0x03,
  textRequest: 0x04,
  dataOut: 0x05,
  logoutRequest: 0x06,
  snack: 0x10,
  nopIn: 0x20,
  response: 0x21,
  taskResponse: 0x22,
  loginResponse: 0x23,
  textResponse: 0x24,
  dataIn: 0x25,
  logoutResponse: 0x26,
  r2t: 0x31,
  reject: 0x3f,
} as const;

/** Offsets in the header. The meaning of an offset depends on the opcode. */
export const FIELD = {
  flags: 1,
  response: 2,
  status: 3,
  minVersion: 3,
  ahsLength: 4,
  dataLength: 5,
  lun: 8,
  isid: 8,
  tsih: 14,
  taskTag: 16,
  transferTag: 20,
  expectedLength: 20,
  referencedTag: 20,
  cmdSn: 24,
  statSn: 24,
  expCmdSn: 28,
  maxCmdSn: 32,
  cdb: 32,
  dataSn: 36,
  loginStatus: 36,
  bufferOffset: 40,
  residual: 44,
  desiredLength: 44,
} as const;

export const FLAG = {
  final: 0x80,
  transit: 0x80,
  continue: 0x40,
  read: 0x40,
  write: 0x20,
  overflow: 0x04,
  underflow: 0x02,
  status: 0x01,
} as const;

export type TextKey = readonly [key: string, value: string | number];

/** The header of a received PDU. */
export class Header {
  readonly bytes = Buffer.alloc(HEADER_SIZE);
  readonly cdb = this.bytes.subarray(FIELD.cdb);

  get opcode(): number {
    return this.bytes.readUInt8(0) & 0x3f;
  }

  get isImmediate(): boolean {
    return (this.bytes.readUInt8(0) & 0x40) !== 0;
  }

  get flags(): number {
    return this.bytes.readUInt8(FIELD.flags);
  }

  get dataLength(): number {
    return this.bytes.readUIntBE(FIELD.dataLength, 3);
  }

  get taskTag(): number {
    return this.u32(FIELD.taskTag);
  }

  get isLunZero(): boolean {
    return this.u32(FIELD.lun) === 0 && this.u32(FIELD.lun + 4) === 0;
  }

  has(flag: number): boolean {
    return (this.flags & flag) !== 0;
  }

  u32(field: number): number {
    return this.bytes.readUInt32BE(field);
  }
}

export function createHeader(opcode: number, taskTag: number, transferTag = 0): Buffer {
  const header = Buffer.allocUnsafe(HEADER_SIZE).fill(0);
  header[0] = opcode;
  header[FIELD.flags] = FLAG.final;
  header.writeUInt32BE(taskTag, FIELD.taskTag);
  header.writeUInt32BE(transferTag, FIELD.transferTag);
  return header;
}

export function encodeKeys(keys: readonly TextKey[]): Buffer {
  return Buffer.from(keys.map(([key, value]) => `${key}=${value}\0`).join(""));
}

/** Returns undefined if a key is malformed or repeated. */
export function decodeKeys(data: Buffer): Map<string, string> | undefined {
  const keys = new Map<string, string>();
  for (const pair of data.toString().split("\0")) {
    if (pair === "") continue;
    const end = pair.indexOf("=");
    if (end < 1 || keys.has(pair.slice(0, end))) return undefined;
    keys.set(pair.slice(0, end), pair.slice(end + 1));
  }
  return keys;
}

/** Encodes one target of a SendTargets response. */
export function encodeTarget(name: string, portals: readonly string[]): Buffer {
  const addresses = portals.map(
    (each): TextKey => ["TargetAddress", `${each},${portGroupOf(each)}`],
  );
  return encodeKeys([["TargetName", name], ...addresses]);
}

/**
 * Returns the portal group tag of a server, which is also its ALUA port group. It differs between
 * the addresses of an IPv4 /16 that use one port and, as the factor is odd, between a host's ports.
 */
export function portGroupOf(portal: string): number {
  const { host, port } = parseAddress(portal);
  const base = isIPv4(host)
    ? Buffer.from(host.split(".").map(Number)).readUInt16BE(2)
    : crc32c(utf8(host));
  return (base + port * 40_503) % 0x1_0000;
}
