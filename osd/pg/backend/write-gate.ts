/**
 * Keeps clients' writes out of a stretch of a PG while its copies are compared. What was under way before is on all disks when
 * the comparison begins; reads go on.
 */
import { isWithin, type PositionRange, positionOf } from "../../store/position.ts";
import type { NamedObject } from "../peering/merge-log.ts";
import type { Replication } from "./replication.ts";

interface Closed extends PositionRange {
  readonly over: Promise<void>;
}

export class WriteGate {
  readonly #replication: Pick<Replication, "untilAllCommitted">;
  #closed: Closed | undefined;

  constructor(replication: Pick<Replication, "untilAllCommitted">) {
    this.#replication = replication;
  }

  /** Until a write to that object may go on; undefined if it may. */
  blocks({ object, hash }: NamedObject): Promise<void> | undefined {
    if (this.#closed === undefined) return undefined;
    const position = positionOf({ hash, name: object });
    return isWithin(position, this.#closed) ? this.#closed.over : undefined;
  }

  /** One at a time. */
  async closed<T>(range: PositionRange, act: () => Promise<T>): Promise<T> {
    while (this.#closed !== undefined) await this.#closed.over;
    let end: () => void = () => {};
    const over = new Promise<void>((resolve) => {
      end = resolve;
    });
    this.#closed = { ...range, over };
    try {
      await this.#replication.untilAllCommitted();
      return await act();
    } finally {
      this.#closed = undefined;
      end();
    }
  }
}
