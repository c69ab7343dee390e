/**
 * The specification of UNSTABLE writes (RFC 1813, sections 3.3.7 and 3.3.21; RFC 8881, section 18.3).
 *
 * An UNSTABLE write is *certain* once a later COMMIT has returned its verifier. The server then cannot
 * have lost it at any time, so every call that began after its reply must have seen it. Any other
 * UNSTABLE write may be visible for a while and then disappear. Observations are therefore recorded
 * during the run, and checked at its end.
 */
import { DataModel, ZEROS } from "./data-model.ts";
import type { FileAttributes } from "./write-client.ts";

/** The logical times of a call. */
export interface Interval {
  readonly calledAt: number;
  readonly returnedAt: number;
}

/** A write, deallocation or truncation of the bytes in [from, until). */
export interface Change extends Interval {
  readonly from: number;
  /** Infinity for a truncation. */
  readonly until: number;
  readonly pattern: number;
  isCertain: boolean;
  /** Set if the server has answered the write as UNSTABLE. */
  readonly verifier?: bigint;
}

interface SizeObservation extends Interval {
  readonly size: number;
  /** The write whose reply contained the size. */
  readonly write?: Change;
}

/** The history of one file. */
export class WriteOracle {
  readonly changes: Change[] = [];
  readonly #data = new DataModel();
  readonly #sizes: SizeObservation[] = [];
  readonly #attributes: (Interval & FileAttributes)[] = [];
  readonly #ino: number;

  constructor(ino: number) {
    this.#ino = ino;
  }

  /** A COMMIT covers the writes of all clients in its range. */
  addCommit(calledAt: number, from: number, until: number, verifier: bigint): void {
    for (const change of this.changes) {
      const isCovered =
        change.returnedAt < calledAt && from <= change.from && change.until <= until;
      change.isCertain ||= isCovered && change.verifier === verifier;
    }
  }

  /** The bytes beyond the end of the file count as zeros, which no write contains. */
  addRead(interval: Interval, from: number, length: number, bytes: Uint8Array): void {
    const data = new Uint8Array(length);
    data.set(bytes);
    this.#data.reads.push({ ino: this.#ino, from, until: from + length, data, ...interval });
  }

  addSize(observation: SizeObservation): void {
    this.#sizes.push(observation);
  }

  addAttributes(interval: Interval, { size, mtimeNs, ctimeNs }: FileAttributes): void {
    this.addSize({ size, ...interval });
    this.#attributes.push({ size, mtimeNs, ctimeNs, ...interval });
  }

  /** Describes the first observation that the changes cannot explain. Call this only once. */
  findViolation(): string | undefined {
    for (const change of this.changes) this.#data.changes.push({ ino: this.#ino, ...change });
    return this.#data.findViolation() ?? this.#findWrongSize() ?? this.#findStaleTime();
  }

  #findWrongSize(): string | undefined {
    for (const observation of this.#sizes) {
      const { calledAt, size } = observation;
      const { min, max } = findSizeBounds(this.changes, observation);
      if (size < min || size > max)
        return `call ${calledAt} saw size ${size} of inode ${this.#ino}, expected ${min} to ${max}`;
    }
    return undefined;
  }

  /** Clients keep their cached data for as long as a file's times stay the same. */
  #findStaleTime(): string | undefined {
    for (const write of this.changes.filter((each) => each.isCertain && isWrite(each))) {
      const before = this.#attributes.findLast(({ returnedAt }) => returnedAt < write.calledAt);
      const after = this.#attributes.find(({ calledAt }) => calledAt > write.returnedAt);
      if (before === undefined || after === undefined) continue;
      if (before.mtimeNs === after.mtimeNs || before.ctimeNs === after.ctimeNs)
        return `call ${after.calledAt} saw the times of inode ${this.#ino} from before write ${write.calledAt}`;
    }
    return undefined;
  }
}

export function isWrite({ pattern }: Change): boolean {
  return pattern !== ZEROS;
}

function isTruncation({ until }: Change): boolean {
  return until === Infinity;
}

/** A change raises the size to its end, until a truncation follows it. */
function findSizeBounds(changes: readonly Change[], observation: SizeObservation) {
  const begun = changes.filter(({ calledAt }) => calledAt < observation.returnedAt);
  const isFinished = (change: Change) =>
    change === observation.write || (change.isCertain && change.returnedAt < observation.calledAt);
  const truncations = begun.filter(isTruncation);
  let [min, max] = [0, 0];
  for (const change of begun.filter((each) => isWrite(each) || isTruncation(each))) {
    const end = isTruncation(change) ? change.from : change.until;
    const mayFollow = truncations.filter(({ returnedAt }) => returnedAt > change.calledAt);
    if (isFinished(change))
      min = Math.max(min, Math.min(end, ...mayFollow.map(({ from }) => from)));
    const isReplaced = mayFollow.some(
      (each) => isFinished(each) && each.calledAt > change.returnedAt,
    );
    if (!isReplaced) max = Math.max(max, end);
  }
  return { min, max };
}
