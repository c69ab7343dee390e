/** The commands of SPC-4 that describe the device. They never wait for the cluster. */
import { toHex, writeU53BE } from "../../cluster/base/bytes.ts";
import { naaOf } from "../volume/initiators.ts";
import { SECTOR_SIZE } from "../volume/record.ts";
import {
  MAX_TRANSFER_SIZE,
  MAX_UNMAP_DESCRIPTORS,
  MAX_UNMAP_SIZE,
  MAX_WRITE_SAME_SIZE,
} from "./block-commands.ts";
import { type Nexus, type Outcome, truncate } from "./nexus.ts";
import { encodeSense, type Sense } from "./sense.ts";

/** SAM-5, iSCSI, SPC-4 and SBC-3. */
const VERSION_DESCRIPTORS = [0x00a0, 0x0960, 0x0460, 0x04c0];
const NO_DEVICE = 0x7f;
const ALL_PAGES = 0x3f;
const ALL_SUBPAGES = 0xff;
const PAGE_CONTROL = { changeable: 1, saved: 3 } as const;
const ACCESS_STATE = { active: 0, standby: 2 } as const;

/** The pages of vital product data, without their headers. */
const VPD_PAGES: ReadonlyMap<number, (nexus: Nexus) => Buffer> = new Map([
  [0x00, () => Buffer.from([...VPD_PAGES.keys()])],
  // Unit serial number.
  [0x80, ({ path }: Nexus) => Buffer.from(toHex(naaOf(path.attachment.volume)))],
  [0x83, encodeIdentification],
  [0xb0, encodeBlockLimits],
  // Block device characteristics: the medium does not rotate.
  [0xb1, () => Buffer.concat([Buffer.of(0, 1)], 60)],
  // Logical block provisioning: LBPU, LBPWS, LBPWS10 and LBPRZ; thin.
  [0xb2, () => Buffer.of(0, 0xe4, 0x02, 0)],
]);

/** The mode pages, without their headers. No field is changeable. */
const MODE_PAGES = new Map([
  // Caching: no write cache.
  [0x08, Buffer.alloc(18)],
  // Control: a task set for each nexus, unrestricted reordering, and no limit on BUSY.
  [0x0a, Buffer.of(0x20, 0x10, 0, 0, 0, 0, 0xff, 0xff, 0, 0)],
]);

export function inquiry(nexus: Nexus, cdb: Buffer, hasUnit: boolean): Outcome {
  const code = cdb.readUInt8(2);
  const allocationLength = cdb.readUInt16BE(3);
  if (cdb[1] === 0 && code === 0) return truncate(encodeStandardInquiry(hasUnit), allocationLength);
  if (!hasUnit) return "INVALID_LUN";
  const page = cdb[1] === 1 ? VPD_PAGES.get(code)?.(nexus) : undefined;
  if (page === undefined) return "INVALID_FIELD";
  return truncate(Buffer.of(0, code, ...u16(page.length), ...page), allocationLength);
}

function encodeStandardInquiry(hasUnit: boolean): Buffer {
  const data = Buffer.alloc(96);
  data[0] = hasUnit ? 0 : NO_DEVICE;
  data[2] = 0x06; // SPC-4
  data[3] = 0x12; // HISUP, response data format 2
  data[4] = data.length - 5;
  data[5] = 0x10; // TPGS: implicit ALUA
  data[6] = 0x10; // MULTIP
  data[7] = 0x02; // CMDQUE
  data.write(`${"KELP".padEnd(8)}${"VOLUME".padEnd(16)}0001`, 8);
  data.set(VERSION_DESCRIPTORS.flatMap(u16), 58);
  return data;
}

function encodeIdentification(nexus: Nexus): Buffer {
  const designator = (type: number, value: number[]) => [0x01, type, 0, value.length, ...value];
  return Buffer.of(
    ...designator(0x03, [...naaOf(nexus.path.attachment.volume)]),
    ...designator(0x14, encodeRelativePort(nexus)),
    ...designator(0x15, [0, 0, ...u16(nexus.portGroup)]),
  );
}

function encodeBlockLimits({ path }: Nexus): Buffer {
  const page = Buffer.alloc(64);
  page[4] = 0x01; // WSNZ
  page.writeUInt32BE(MAX_TRANSFER_SIZE / SECTOR_SIZE, 8);
  page.writeUInt32BE(MAX_UNMAP_SIZE / SECTOR_SIZE, 20);
  page.writeUInt32BE(MAX_UNMAP_DESCRIPTORS, 24);
  page.writeUInt32BE(path.attachment.volume.objectSize / SECTOR_SIZE, 28); // Unmap granularity
  page[32] = 0x80; // UGAVALID
  writeU53BE(page, 36, MAX_WRITE_SAME_SIZE / SECTOR_SIZE);
  return page.subarray(4);
}

/** Returns no block descriptors, which are optional. */
export function modeSense({ isReadOnly }: Nexus, cdb: Buffer): Outcome {
  const control = cdb.readUInt8(2) >> 6;
  const wanted = cdb.readUInt8(2) & ALL_PAGES;
  if (control === PAGE_CONTROL.saved) return "SAVING_UNSUPPORTED";
  const pages = [...MODE_PAGES]
    .filter(([code]) => wanted === code || wanted === ALL_PAGES)
    .flatMap(([code, page]) => [
      code,
      page.length,
      ...(control === PAGE_CONTROL.changeable ? Buffer.alloc(page.length) : page),
    ]);
  if (pages.length === 0 || (cdb[3] !== 0 && cdb[3] !== ALL_SUBPAGES)) return "INVALID_FIELD";
  const flags = (isReadOnly ? 0x80 : 0) | 0x10; // WP, DPOFUA
  if (cdb.length === 6)
    return truncate(Buffer.of(pages.length + 3, 0, flags, 0, ...pages), cdb.readUInt8(4));
  const header = [...u16(pages.length + 6), 0, flags, 0, 0, 0, 0];
  return truncate(Buffer.of(...header, ...pages), cdb.readUInt16BE(7));
}

export function requestSense(nexus: Nexus, cdb: Buffer, hasUnit: boolean): Outcome {
  if (cdb[1] !== 0) return "INVALID_FIELD";
  const state = nexus.path.isActive ? "NO_SENSE" : "STANDBY";
  const sense = hasUnit ? (takeAttention(nexus) ?? state) : "INVALID_LUN";
  return truncate(encodeSense(sense), cdb.readUInt8(4));
}

export function takeAttention({ attentions }: Nexus): Sense | undefined {
  const [oldest] = attentions;
  if (oldest !== undefined) attentions.delete(oldest);
  return oldest;
}

export function reportLuns(_: Nexus, cdb: Buffer): Outcome {
  const selection = cdb.readUInt8(2);
  if (selection > 2) return "INVALID_FIELD";
  // Selection 1 asks only for well-known logical units. The entry of LUN 0 is all zeros.
  const data = Buffer.alloc(selection === 1 ? 8 : 16);
  data.writeUInt32BE(data.length - 8);
  return truncate(data, cdb.readUInt32BE(6));
}

/**
 * Reports only this server's group. Linux applies every listed state, so a server that has just been
 * deposed could otherwise disable the path to its successor.
 */
export function reportPortGroups(nexus: Nexus, cdb: Buffer): Outcome {
  const format = cdb.readUInt8(1) >> 5;
  if (format > 1) return "INVALID_FIELD";
  const group = Buffer.alloc(12);
  group[0] = nexus.path.isActive ? ACCESS_STATE.active : ACCESS_STATE.standby;
  group[1] = 0x05; // S_SUP, AO_SUP
  group.writeUInt16BE(nexus.portGroup, 2);
  group[7] = 1; // Port count
  group.set(encodeRelativePort(nexus), 8);
  const extendedHeader = format === 1 ? [0x10, 0, 0, 0] : [];
  const data = Buffer.of(0, 0, 0, 0, ...extendedHeader, ...group);
  data.writeUInt32BE(data.length - 4);
  return truncate(data, cdb.readUInt32BE(6));
}

/** Each group has one port, with the same number. Port 0 is reserved. */
function encodeRelativePort({ portGroup }: Nexus): number[] {
  return [0, 0, ...u16(portGroup || 0xffff)];
}

function u16(value: number): number[] {
  return [value >> 8, value & 0xff];
}
