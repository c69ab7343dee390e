/** The commands of SBC-3. Every change is durable when it completes, so FUA has no effect. */
import type { ByteRange } from "../../client/striping.ts";
import { equalBytes, readU53BE, writeU53BE } from "../../cluster/base/bytes.ts";
import {
  estimateMemory,
  fillHoles,
  listExtents,
  MAX_CHARGED_OPERATIONS,
  OPERATION_COST,
  ZEROS,
} from "../serving/requests.ts";
import type { Attachment } from "../volume/attachment.ts";
import { SECTOR_SIZE } from "../volume/record.ts";
import { type Nexus, type Operation, type Plan, truncate } from "./nexus.ts";
import type { Sense } from "./sense.ts";

export const MAX_TRANSFER_SIZE = 4 << 20;
/** These limits keep a command well within an initiator's timeout, which is typically 30 s. */
export const MAX_WRITE_SAME_SIZE = 16 << 20;
export const MAX_UNMAP_SIZE = 256 << 20;
export const MAX_UNMAP_DESCRIPTORS = 16;
const MAX_STATUS_DESCRIPTORS = 256;
const PATTERN_BUFFER_SIZE = 1 << 20;

/** The lists of UNMAP and GET LBA STATUS have the same layout. */
const LIST_HEADER_SIZE = 8;
const DESCRIPTOR_SIZE = 16;
const PROTECT_BITS = 0xe0;
const UNMAP_BIT = 0x08;
/** "No data-out buffer", from SBC-4: the block is zero. */
const NDOB_BIT = 0x01;
const ZERO_BLOCK = ZEROS.subarray(0, SECTOR_SIZE);

export function read({ path: { attachment } }: Nexus, cdb: Buffer): Plan {
  const range = decodeTransfer(cdb);
  if (range === undefined) return "INVALID_FIELD";
  return {
    cost: estimateMemory(range, attachment.volume.objectSize, true),
    isChange: false,
    payloadLength: 0,
    transferLength: range.length,
    run: ifInRange(attachment, range, async (_, options) => [
      ...fillHoles(await attachment.read(range, options)),
    ]),
  };
}

export function write({ path: { attachment } }: Nexus, cdb: Buffer): Plan {
  const range = decodeTransfer(cdb);
  if (range === undefined) return "INVALID_FIELD";
  return {
    cost: estimateMemory(range, attachment.volume.objectSize, true),
    isChange: true,
    payloadLength: range.length,
    transferLength: range.length,
    run: ifInRange(attachment, range, async (payload, options) => {
      if (payload.length % SECTOR_SIZE !== 0) return "INVALID_TRANSFER_LENGTH";
      await attachment.write(range.offset, payload, options);
      return [];
    }),
  };
}

export function synchronizeCache({ path: { attachment } }: Nexus, cdb: Buffer): Plan {
  return query(ifInRange(attachment, decodeRange(cdb), async () => []));
}

export function writeSame({ path: { attachment } }: Nexus, cdb: Buffer): Plan {
  const range = decodeRange(cdb);
  const { offset, length } = range;
  const flags = cdb.readUInt8(1);
  const allowedFlags = cdb.length === 16 ? UNMAP_BIT | NDOB_BIT : UNMAP_BIT;
  const hasBlock = (flags & NDOB_BIT) === 0;
  if ((flags & ~allowedFlags) !== 0 || length === 0 || length > MAX_WRITE_SAME_SIZE)
    return "INVALID_FIELD";
  const step = Math.min(length, PATTERN_BUFFER_SIZE);
  return {
    cost: step + estimateMemory(range, attachment.volume.objectSize, false),
    isChange: true,
    payloadLength: hasBlock ? SECTOR_SIZE : 0,
    isLengthExact: true,
    run: ifInRange(attachment, range, async (payload, options) => {
      const block = hasBlock ? payload : ZERO_BLOCK;
      if ((flags & UNMAP_BIT) !== 0 && equalBytes(block, ZERO_BLOCK)) {
        await attachment.writeZeroes(range, options);
        return [];
      }
      const pattern = Buffer.alloc(step, block);
      for (let done = 0; done < length; done += step)
        await attachment.write(offset + done, pattern.subarray(0, length - done), options);
      return [];
    }),
  };
}

/** Initiators expect every unmapped block to read as zeros, so partly covered objects are zeroed. */
export function unmap({ path: { attachment } }: Nexus, cdb: Buffer): Plan {
  const payloadLength = cdb.readUInt16BE(7);
  if (cdb[1] !== 0) return "INVALID_FIELD";
  if (payloadLength === 0) return [];
  return {
    cost: payloadLength + MAX_CHARGED_OPERATIONS * OPERATION_COST,
    isChange: true,
    payloadLength,
    run: async (payload, options) => {
      const ranges = decodeUnmapList(Buffer.from(payload));
      if (typeof ranges === "string") return ranges;
      const end = Math.max(0, ...ranges.map(({ offset, length }) => offset + length));
      return await ifInRange(attachment, { offset: 0, length: end }, async () => {
        for (const range of ranges) await attachment.writeZeroes(range, options);
        return [];
      })(payload, options);
    },
  };
}

export function getLbaStatus({ path: { attachment } }: Nexus, cdb: Buffer): Plan {
  const offset = readU53BE(cdb, 2) * SECTOR_SIZE;
  const allocationLength = cdb.readUInt32BE(10);
  const room = Math.floor((allocationLength - LIST_HEADER_SIZE) / DESCRIPTOR_SIZE);
  const maxCount = Math.min(Math.max(1, room), MAX_STATUS_DESCRIPTORS);
  const run = ifInRange(attachment, { offset, length: SECTOR_SIZE }, async (_, options) => {
    const range = { offset, length: attachment.size - offset };
    const extents = await attachment.withReader(
      range,
      (reader) => listExtents(reader, range, maxCount),
      options,
    );
    const data = Buffer.alloc(LIST_HEADER_SIZE + extents.length * DESCRIPTOR_SIZE);
    data.writeUInt32BE(data.length - 4);
    let start = offset;
    for (const [index, { length, isAllocated }] of extents.entries()) {
      const at = LIST_HEADER_SIZE + index * DESCRIPTOR_SIZE;
      writeU53BE(data, at, start / SECTOR_SIZE);
      data.writeUInt32BE(length / SECTOR_SIZE, at + 8);
      data[at + 12] = isAllocated ? 0 : 1;
      start += length;
    }
    return truncate(data, allocationLength);
  });
  return query(run, MAX_CHARGED_OPERATIONS * OPERATION_COST);
}

export function readCapacity10({ path }: Nexus): Plan {
  return query(async () => {
    const data = Buffer.alloc(8);
    data.writeUInt32BE(Math.min(await readLastBlock(path.attachment), 0xffff_ffff));
    data.writeUInt32BE(SECTOR_SIZE, 4);
    return [data];
  });
}

export function readCapacity16({ path }: Nexus, cdb: Buffer): Plan {
  const allocationLength = cdb.readUInt32BE(10);
  return query(async () => {
    const data = Buffer.alloc(32);
    writeU53BE(data, 0, await readLastBlock(path.attachment));
    data.writeUInt32BE(SECTOR_SIZE, 8);
    data[13] = 3; // A physical block has 2^3 sectors, so that file systems align to 4 KiB.
    data[14] = 0xc0; // LBPME, LBPRZ
    return truncate(data, allocationLength);
  });
}

/** Rereads the record, so that a rescan directly after a resize finds the new size on every path. */
async function readLastBlock(attachment: Attachment): Promise<number> {
  await attachment.refresh();
  return attachment.size / SECTOR_SIZE - 1;
}

function query(run: Operation["run"], cost = OPERATION_COST): Operation {
  return { cost, isChange: false, payloadLength: 0, run };
}

/** Rereads the record before refusing, because another server may have reported a larger size. */
function ifInRange(
  attachment: Attachment,
  range: ByteRange,
  run: Operation["run"],
): Operation["run"] {
  const end = range.offset + range.length;
  if (end <= attachment.size) return run;
  return async (payload, options) => {
    await attachment.refresh();
    return end <= attachment.size ? await run(payload, options) : "LBA_OUT_OF_RANGE";
  };
}

function decodeTransfer(cdb: Buffer): ByteRange | undefined {
  const range = decodeRange(cdb);
  const isValid = (cdb.readUInt8(1) & PROTECT_BITS) === 0 && range.length <= MAX_TRANSFER_SIZE;
  return isValid ? range : undefined;
}

function decodeRange(cdb: Buffer): ByteRange {
  switch (cdb.length) {
    case 6:
      return toRange(cdb.readUIntBE(1, 3), cdb[4] || 256);
    case 10:
      return toRange(cdb.readUInt32BE(2), cdb.readUInt16BE(7));
    case 12:
      return toRange(cdb.readUInt32BE(2), cdb.readUInt32BE(6));
    default:
      return toRange(readU53BE(cdb, 2), cdb.readUInt32BE(10));
  }
}

function decodeUnmapList(list: Buffer): ByteRange[] | Sense {
  if (list.length < LIST_HEADER_SIZE) return "PARAMETER_LIST_LENGTH";
  const size = Math.min(list.readUInt16BE(2), list.length - LIST_HEADER_SIZE);
  const count = Math.floor(size / DESCRIPTOR_SIZE);
  if (count > MAX_UNMAP_DESCRIPTORS) return "INVALID_PARAMETER";
  const ranges = Array.from({ length: count }, (_, index) => {
    const at = LIST_HEADER_SIZE + index * DESCRIPTOR_SIZE;
    return toRange(readU53BE(list, at), list.readUInt32BE(at + 8));
  });
  const total = ranges.reduce((sum, { length }) => sum + length, 0);
  return total > MAX_UNMAP_SIZE ? "INVALID_PARAMETER" : ranges;
}

function toRange(lba: number, blockCount: number): ByteRange {
  return { offset: lba * SECTOR_SIZE, length: blockCount * SECTOR_SIZE };
}
