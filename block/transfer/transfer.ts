/** Definitions that imports and exports share. */

import type { ByteRange } from "../../client/striping.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { SECTOR_SIZE } from "../volume/record.ts";

/** Maximum reads or writes in flight. Each holds at most one object in memory. */
export const MAX_IN_FLIGHT = 16;

/** A file, block device or pipe. */
export interface Input {
  /** Undefined for a pipe, which must be read once and in order. */
  readonly size: number | undefined;
  /** Returns fewer than `length` bytes only at the end of the input. */
  read(offset: number, length: number): Promise<Uint8Array>;
  /** Returns a string that changes whenever the content does, or undefined if there is none. */
  fingerprint(): Promise<string | undefined>;
}

/** A range of a volume with its content. Without `data`, the range is zeros. */
export interface Extent extends ByteRange {
  readonly data?: Uint8Array | undefined;
}

export interface TransferOptions {
  readonly clock: Clock;
  /** Stops the transfer once the requests in flight have finished. */
  readonly signal?: AbortSignal | undefined;
  /** Reports bytes of the input, or of the exported volume. An import first calls it as it starts. */
  readonly onProgress?: ((done: number, total: number | undefined) => void) | undefined;
}

export function roundUpToSector(size: number): number {
  return Math.ceil(size / SECTOR_SIZE) * SECTOR_SIZE;
}
