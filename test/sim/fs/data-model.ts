/**
 * The specification of file contents. Reads and writes are not atomic, so each byte is a regular
 * register: a read returns the value of a change that no other change had replaced when it began.
 */

/** The times are logical, and the byte range is [from, until). */
interface Access {
  readonly ino: number;
  readonly from: number;
  readonly until: number;
  readonly calledAt: number;
  readonly returnedAt: number;
}

interface Change extends Access {
  /** Selects the bytes, as in `patternByte`. */
  readonly pattern: number;
  /** False for a failed write that may have taken effect. */
  readonly isCertain: boolean;
}

interface Read extends Access {
  readonly data: Uint8Array;
}

/** The pattern of holes and truncated ranges. */
export const ZEROS = 0;

export function patternByte(pattern: number, offset: number): number {
  return pattern === ZEROS
    ? 0
    : 1 + ((Math.imul(pattern * 7_919 + offset, 0x9e3779b1) >>> 8) % 255);
}

export class DataModel {
  readonly changes: Change[] = [];
  readonly reads: Read[] = [];

  /** Describes the first read that the changes cannot explain. */
  findViolation(): string | undefined {
    for (const read of this.reads) {
      const { ino, from, until, data } = read;
      const initial = { ...read, calledAt: 0, returnedAt: 0, pattern: ZEROS, isCertain: true };
      const changes = [initial, ...this.changes.filter((change) => mayAffect(change, read))];
      const edges = changes.flatMap((change) => [change.from, change.until]);
      for (let offset = from; offset < until;) {
        const end = Math.min(...edges.filter((edge) => edge > offset));
        const patterns = listCurrentPatterns(changes, offset, read.calledAt);
        for (; offset < end; offset++) {
          const byte = data[offset - from];
          if (matchesAny(patterns, offset, byte)) continue;
          return `call ${read.calledAt} read ${byte} at offset ${offset} of inode ${ino}, expected the pattern of call ${patterns.join(" or ")}`;
        }
      }
    }
    return undefined;
  }
}

function matchesAny(patterns: readonly number[], offset: number, byte: number | undefined) {
  for (const pattern of patterns) if (patternByte(pattern, offset) === byte) return true;
  return false;
}

function mayAffect(change: Change, { ino, from, until, returnedAt }: Read): boolean {
  return (
    change.ino === ino && change.from < until && from < change.until && change.calledAt < returnedAt
  );
}

function listCurrentPatterns(changes: readonly Change[], offset: number, readAt: number): number[] {
  const covering = changes.filter(({ from, until }) => from <= offset && offset < until);
  const finished = covering.filter(({ isCertain, returnedAt }) => isCertain && returnedAt < readAt);
  const replacedBefore = Math.max(...finished.map(({ calledAt }) => calledAt));
  return covering
    .filter(({ returnedAt }) => returnedAt >= replacedBefore)
    .map(({ pattern }) => pattern);
}
