/**
 * How an OSD shares out the memory that it may take. It is an aim, not a wall: what clients have on their way comes on top, and
 * nothing ends because of it. Less memory means more garbage collections, and more and smaller tables.
 */
import { USUAL_HEAP } from "../../cluster/runtime/gc-tuning.ts";

const MIB = 1 << 20;
/** Code, and what any OSD needs. */
const BASE_BYTES = 80 * MIB;
/** With less the parts below are too small to be of use. */
export const OSD_MEMORY_MIN = 128 * MIB;

/** What it takes without being told anything: some 400 MiB when it is busy. */
const USUAL = {
  ...USUAL_HEAP,
  /** For what is known of objects that nobody has open. */
  cacheBytes: 32 * MIB,
  /** Of LevelDB's log in memory, for heads and rows. */
  metaBufferBytes: 32 * MIB,
};
const USUAL_BYTES = 400 * MIB;

export type MemoryShares = Readonly<typeof USUAL>;

export function memoryShares(memoryBytes = USUAL_BYTES): MemoryShares {
  const factor = (Math.max(memoryBytes, OSD_MEMORY_MIN) - BASE_BYTES) / (USUAL_BYTES - BASE_BYTES);
  const names = Object.keys(USUAL) as (keyof MemoryShares)[];
  return Object.fromEntries(
    names.map((name) => [name, Math.round(USUAL[name] * factor)]),
  ) as unknown as MemoryShares;
}
