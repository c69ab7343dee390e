/** Creates a volume from a raw disk image. Runs of zeros are not stored. */

import { usageError } from "../../cluster/base/operation-error.ts";
import { SECTOR_SIZE, type VolumeRecord } from "../volume/record.ts";
import type { CreateOptions, Volumes } from "../volume/volumes.ts";
import { findNonZero } from "../volume/writer.ts";
import { type ImportContext, ImportRun, type ImportStep, identifySource } from "./import-run.ts";
import { type Input, roundUpToSector, type TransferOptions } from "./transfer.ts";

const CONVERT = "convert it first with qemu-img convert -O raw";
const DECOMPRESS = "decompress it first";

/** Formats that a guest could not use as a disk. */
const SIGNATURES = [
  { magic: "QFI\xfb", format: "a qcow2 image", advice: CONVERT },
  { magic: "KDMV", format: "a VMDK image", advice: CONVERT },
  { magic: "# Disk DescriptorFile", format: "a VMDK image", advice: CONVERT },
  { magic: "vhdxfile", format: "a VHDX image", advice: CONVERT },
  { magic: "conectix", format: "a VHD image", advice: CONVERT },
  { magic: "\x7f\x10\xda\xbe", offset: 64, format: "a VDI image", advice: CONVERT },
  { magic: "\x1f\x8b\x08", format: "a gzip file", advice: DECOMPRESS },
  { magic: "\xfd7zXZ\0", format: "an xz file", advice: DECOMPRESS },
  { magic: "\x28\xb5\x2f\xfd", format: "a zstd file", advice: DECOMPRESS },
];

export interface ImageOptions extends TransferOptions, Pick<CreateOptions, "objectSize"> {
  /** Called once the input has been accepted. Returns the pool for a new volume. */
  readonly preparePool?: () => Promise<CreateOptions["pool"]>;
  /** Imports the bytes even if they look like another image format. */
  readonly isRaw?: boolean | undefined;
  readonly historyMs?: number | undefined;
}

/** Resumes the import if the volume has an unfinished one from the same file. */
export async function importImage(
  volumes: Volumes,
  name: string,
  input: Input,
  options: ImageOptions,
): Promise<VolumeRecord> {
  const context: ImportContext = { ...options, volumes, input, format: "raw" };
  const source = await identifySource(context);
  const head = await input.read(0, SECTOR_SIZE);
  if (head.byteLength === 0) throw usageError("the input is empty");
  if (options.isRaw !== true) checkRaw(head);
  const create = async () =>
    volumes.create(name, {
      size: roundUpToSector(input.size ?? head.byteLength),
      objectSize: options.objectSize,
      historyMs: options.historyMs,
      pool: await options.preparePool?.(),
      transfer: { source, offset: 0 },
    });
  const run =
    (await ImportRun.resume(context, name, source)) ?? new ImportRun(context, await create());
  await run.store(readSteps(input, head, run));
  await run.resize(roundUpToSector(run.position));
  return await run.complete();
}

/** Yields one step per object. `head` is the start of the input, which a pipe cannot repeat. */
async function* readSteps(
  input: Input,
  head: Uint8Array,
  { position, objectSize }: ImportRun,
): AsyncGenerator<ImportStep> {
  for (let start = position; ;) {
    const chunk =
      start === 0
        ? Buffer.concat([head, await input.read(head.byteLength, objectSize - head.byteLength)])
        : await input.read(start, objectSize);
    const extents = findNonZero(chunk).map(({ offset, length }) => {
      return { offset: start + offset, length, data: chunk.subarray(offset, offset + length) };
    });
    start += chunk.byteLength;
    yield { extents, position: start };
    if (chunk.byteLength < objectSize) return;
  }
}

function checkRaw(head: Uint8Array): void {
  const text = Buffer.from(head).toString("latin1");
  if (text.startsWith("rbd diff v"))
    throw usageError("the input is a diff; use kelp volume import --diff");
  for (const { magic, offset, format, advice } of SIGNATURES)
    if (text.startsWith(magic, offset))
      throw usageError(
        `the input is ${format}; ${advice}, or pass --raw to import its bytes as they are`,
      );
}
