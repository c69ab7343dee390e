/**
 * Online checker for the counter. An increment returns the counter's new value, which is its
 * position in a total order. That reduces linearizability to three conditions:
 *
 * - No two increments return the same value.
 * - A result reflects every operation that completed before its invocation.
 * - No result exceeds the number of increments invoked.
 */
import type { Entry } from "./protocol.ts";

export interface Operation {
  /** Undefined for a read. */
  readonly entry: Entry | undefined;
  /** Lower bound on the result: the highest value returned to any client before the invocation. */
  readonly minResult: number;
}

export class CounterHistory {
  readonly #reportViolation: (reason: string) => void;
  /** Acknowledged increments, by log position. */
  readonly #ackedEntries = new Map<number, Entry>();
  #invokedCount = 0;
  #maxAcknowledged = 0;

  constructor(reportViolation: (reason: string) => void) {
    this.#reportViolation = reportViolation;
  }

  begin(entry: Entry | undefined): Operation {
    if (entry !== undefined) this.#invokedCount += 1;
    return { entry, minResult: this.#maxAcknowledged };
  }

  end({ entry, minResult }: Operation, count: number): void {
    const what = entry === undefined ? "a read" : `increment ${nameOf(entry)}`;
    if (count > this.#invokedCount) {
      this.#reportViolation(`${what} returned ${count} after ${this.#invokedCount} increments`);
    }
    if (entry === undefined) {
      if (count < minResult)
        this.#reportViolation(`a read returned ${count} after ${minResult} was acknowledged`);
    } else {
      const other = this.#ackedEntries.get(count);
      if (other !== undefined)
        this.#reportViolation(`${what} and ${nameOf(other)} both returned ${count}`);
      if (count <= minResult)
        this.#reportViolation(`${what} returned ${count} after ${minResult} was acknowledged`);
      this.#ackedEntries.set(count, entry);
    }
    this.#maxAcknowledged = Math.max(this.#maxAcknowledged, count);
  }

  /** Checks that a restarted replica still has every acknowledged entry. */
  checkRecovered(replica: string, entries: readonly Entry[]): void {
    if (entries.length >= this.#maxAcknowledged) return;
    this.#reportViolation(
      `${replica} kept ${entries.length} entries after ${this.#maxAcknowledged} was acknowledged`,
    );
  }

  /**
   * Checks that a final log has every acknowledged increment at its position, and no duplicates.
   */
  check(replica: string, entries: readonly Entry[]): void {
    const seenNames = new Set<string>();
    for (const [index, entry] of entries.entries()) {
      const name = nameOf(entry);
      if (seenNames.has(name)) this.#reportViolation(`${replica} counted ${name} twice`);
      seenNames.add(name);
      const ackedEntry = this.#ackedEntries.get(index + 1);
      if (ackedEntry !== undefined && nameOf(ackedEntry) !== name) {
        this.#reportViolation(
          `${replica} has ${name} at ${index + 1}, expected ${nameOf(ackedEntry)}`,
        );
      }
    }
    for (const position of this.#ackedEntries.keys()) {
      if (position > entries.length) this.#reportViolation(`${replica} lost increment ${position}`);
    }
  }
}

function nameOf({ session, request }: Entry): string {
  return `${session}/${request}`;
}
