/**
 * One direction of a connection. It carries opaque packets and may delay, duplicate, reorder or
 * drop them. A clog (FoundationDB's term) holds packets for a while without dropping them.
 *
 * A packet counts toward `queuedBytes` until the receiver has processed it, so a slow receiver
 * exerts backpressure on the sender, as in TCP.
 */
import type { PeerName } from "../../../cluster/base/ids.ts";
import { type Prng, randomChance, randomExponential } from "../../../cluster/base/prng.ts";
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

export interface ChannelReceiver<Packet> {
  /**
   * If a promise is returned, the packet stays in `queuedBytes` until it resolves. It must not
   * reject.
   */
  deliver(packet: Packet): Promise<void> | undefined;
  dropped(packet: Packet, reason: string): void;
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
  #lastArrivalMs = 0;
  /** Packets that arrived while the path was clogged, oldest first. */
  readonly #held: QueuedPacket<Packet>[] = [];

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
      this.#receiver.dropped(packet, "partition");
    } else if (!isReliable && this.#drawChance(faults.lossChance)) {
      this.#receiver.dropped(packet, "loss");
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
      for (const queued of this.#held.splice(0)) this.#deliver(queued);
    }
  };

  #drawChance(chance: number): boolean {
    return chance > 0 && randomChance(this.#prng, chance);
  }

  #schedule(queued: QueuedPacket<Packet>): void {
    this.#queuedBytes += queued.bytes;
    const { faults } = this.path;
    let arrivalMs = this.#scheduler.nowMs + drawDelayMs(this.#prng, faults);
    if (faults.inOrder) arrivalMs = Math.max(arrivalMs, this.#lastArrivalMs);
    this.#lastArrivalMs = Math.max(arrivalMs, this.#lastArrivalMs);
    this.#scheduler.at(arrivalMs, () => this.#arrive(queued));
  }

  /** Held packets are delivered first, even if the clog ends at this exact time. */
  #arrive(queued: QueuedPacket<Packet>): void {
    if (this.#held.length === 0 && !this.#isClogged) {
      this.#deliver(queued);
      return;
    }
    this.#held.push(queued);
    if (this.#held.length === 1) this.#scheduler.at(this.path.cloggedUntilMs, this.release);
  }

  get #isClogged(): boolean {
    return this.path.cloggedUntilMs > this.#scheduler.nowMs;
  }

  #deliver({ packet, bytes }: QueuedPacket<Packet>): void {
    let unfinished: Promise<void> | undefined;
    if (this.path.blockedSinceMs === undefined) unfinished = this.#receiver.deliver(packet);
    else this.#receiver.dropped(packet, "partition");
    if (unfinished === undefined) {
      this.#queuedBytes -= bytes;
      return;
    }
    void unfinished.then(() => {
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
