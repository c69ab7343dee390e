/**
 * A network partition, given as groups of node names. A node in no group can reach all nodes. A
 * restarted node stays in its group.
 */
import type { PeerName } from "../../../cluster/base/ids.ts";

/** "one-way" blocks only traffic from an earlier group to a later one. */
export type PartitionMode = "symmetric" | "one-way";

export class Partition {
  readonly #groupOf = new Map<PeerName, number>();
  #mode: PartitionMode = "symmetric";

  /** Replaces the current partition. */
  set(groups: readonly (readonly PeerName[])[], mode: PartitionMode): void {
    this.clear();
    this.#mode = mode;
    for (const [index, group] of groups.entries()) {
      for (const name of group) this.#groupOf.set(name, index);
    }
  }

  clear(): void {
    this.#groupOf.clear();
  }

  blocks(from: PeerName, to: PeerName): boolean {
    const source = this.#groupOf.get(from);
    const target = this.#groupOf.get(to);
    if (source === undefined || target === undefined || source === target) return false;
    return this.#mode === "symmetric" || source < target;
  }
}
