/**
 * One direction of a connection. It carries opaque packets and may delay, duplicate, reorder or
 * drop them. A clog (FoundationDB's term) holds packets for a while without dropping them.
 *
 * A packet counts toward `queuedBytes` until the receiver has processed it, so a slow receiver
 * exerts backpressure on the sender, as in TCP.
 */
import type { PeerName } from "../../../cluster/base/ids.ts";
import { type Prng, randomChance } from "../../../cluster/base/prng.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { Scheduler } from "./scheduler.ts";

export interface NetworkFaults {
  /** The delay of a packet is this minimum plus an exponential delay with mean `delayMsMean`. */
  readonly delayMsMin: number;
  readonly delayMsMean: number;
  /** Probability of an extra delay with mean `tailMsMean`. */
  readonly tailChance: number;
  readonly tailMsMean: number;
  readonly lossChance: number;
  readonly duplicateChance: number;
  /** Deliver in FIFO order, as TCP does. Otherwise, unequal delays reorder packets. */
  readonly inOrder: boolean;
}

/** A healthy data center network. */
export const NO_NETWORK_FAULTS: NetworkFaults = {
  delayMsMin: 0.05,
  delayMsMean: 0.2,
  tailChance: 0,
  tailMsMean: 0,
  lossChance: 0,
  duplicateChance: 0,
  inOrder: true,
};

/** The directed path between two nodes. It outlives connections and incarnations. */
export interface Path {
  readonly from: PeerName;
  readonly to: PeerName;
  faults: NetworkFaults;
  /** True if `faults` overrides the network-wide setting. */
  hasOwnFaults: boolean;
  /** When the current partition started, or undefined if the path is not partitioned. */
  blockedSinceMs: number | undefined;
  /** Packets are held until this time. */
  cloggedUntilMs: number;
}

/** "reset" kills a process. "silence" powers off its machine, so peers get no TCP reset. */
export type CrashMode = "reset" | "silence";

export interface ChannelReceiver<Packet> {
  /**
   * If a promise is returned, the packet stays in `queuedBytes` until it resolves. It must not
   * reject.
   */
  deliver(packet: Packet): Promise<void> | undefined;
  onDropped(packet: Packet, reason: string): void;
  /** Returns a copy that shares no mutable buffers with the original. */
  duplicate(packet: Packet): Packet;
}

interface QueuedPacket<Packet> {
  readonly packet: Packet;
  readonly bytes: number;
}

export class Channel<Packet> {
  readonly path: Path;
  readonly #scheduler: Scheduler;
  readonly #prng: Prng;
  readonly #receiver: ChannelReceiver<Packet>;
  #queuedBytes = 0;
  #lastArrivalAtMs = 0;
  /** Packets that arrived while the path was clogged, oldest first. */
  readonly #heldPackets: QueuedPacket<Packet>[] = [];

  constructor(options: {
    path: Path;
    scheduler: Scheduler;
    prng: Prng;
    receiver: ChannelReceiver<Packet>;
  }) {
    this.path = options.path;
    this.#scheduler = options.scheduler;
    this.#prng = options.prng;
    this.#receiver = options.receiver;
  }

  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  /** Reliable packets are exempt from random loss and duplication, but not from partitions. */
  transmit(packet: Packet, bytes: number, isReliable: boolean): void {
    const { faults, blockedSinceMs } = this.path;
    if (blockedSinceMs !== undefined) {
      this.#receiver.onDropped(packet, "partition");
    } else if (!isReliable && this.#drawChance(faults.lossChance)) {
      this.#receiver.onDropped(packet, "loss");
    } else {
      this.#schedule({ packet, bytes });
      if (!isReliable && this.#drawChance(faults.duplicateChance)) {
        this.#schedule({ packet: this.#receiver.duplicate(packet), bytes });
      }
    }
  }

  /** Delivers the held packets, or reschedules itself if the clog has been extended. */
  readonly release = (): void => {
    if (this.#isClogged) {
      this.#scheduler.at(this.path.cloggedUntilMs, this.release);
    } else {
      for (const queued of this.#heldPackets.splice(0)) this.#deliver(queued);
    }
  };

  #drawChance(chance: number): boolean {
    return chance > 0 && randomChance(this.#prng, chance);
  }

  #schedule(queued: QueuedPacket<Packet>): void {
    this.#queuedBytes += queued.bytes;
    const { faults } = this.path;
    let arrivalAtMs = this.#scheduler.nowMs + drawDelayMs(this.#prng, faults);
    if (faults.inOrder) arrivalAtMs = Math.max(arrivalAtMs, this.#lastArrivalAtMs);
    this.#lastArrivalAtMs = Math.max(arrivalAtMs, this.#lastArrivalAtMs);
    this.#scheduler.at(arrivalAtMs, () => this.#arrive(queued));
  }

  /** Held packets are delivered first, even if the clog ends at this exact time. */
  #arrive(queued: QueuedPacket<Packet>): void {
    if (this.#heldPackets.length === 0 && !this.#isClogged) {
      this.#deliver(queued);
      return;
    }
    this.#heldPackets.push(queued);
    if (this.#heldPackets.length === 1) this.#scheduler.at(this.path.cloggedUntilMs, this.release);
  }

  get #isClogged(): boolean {
    return this.path.cloggedUntilMs > this.#scheduler.nowMs;
  }

  #deliver({ packet, bytes }: QueuedPacket<Packet>): void {
    let processing: Promise<void> | undefined;
    if (this.path.blockedSinceMs === undefined) processing = this.#receiver.deliver(packet);
    else this.#receiver.onDropped(packet, "partition");
    if (processing === undefined) {
      this.#queuedBytes -= bytes;
      return;
    }
    void processing.then(() => {
      this.#queuedBytes -= bytes;
    });
  }
}

export function drawDelayMs(prng: Prng, faults: NetworkFaults): number {
  let delayMs = faults.delayMsMin + randomExponential(prng, faults.delayMsMean);
  if (faults.tailChance > 0 && randomChance(prng, faults.tailChance)) {
    delayMs += randomExponential(prng, faults.tailMsMean);
  }
  return delayMs;
}

/** "one-way" blocks only traffic from an earlier group to a later one. */
export type PartitionMode = "symmetric" | "one-way";

/**
 * A network partition, given as groups of node names. A node in no group can reach all nodes. A
 * restarted node stays in its group.
 */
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
