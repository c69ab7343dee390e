/**
 * Destroys monitor disks one at a time, within the limits of invariant M1. A disk is either wiped
 * or corrupted. If the monitor detects the corruption, its store is wiped, as `kelp monitor rejoin`
 * does. The next fault waits until all peers know that the member is an acceptor again.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { randomChance, randomExponential, randomPick } from "../../../cluster/base/prng.ts";
import type { MonitorState } from "../../../monitor/core/monitor-state.ts";
import type { NodeId } from "../../../monitor/paxos/state.ts";
import type { SimNode } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";

const LOSS_MS_MEAN = 1_500;
const REPLACEMENT_MS_MEAN = 300;

export class DiskLossNemesis {
  readonly #simulation: Simulation;
  readonly #members: ReadonlyMap<NodeId, SimNode>;
  readonly #stateOf: (node: NodeId) => MonitorState | undefined;
  readonly #isOver: () => boolean;
  readonly #crashed: (node: NodeId) => void;
  readonly #wiped: (node: NodeId) => void;
  #lost: NodeId | undefined;

  constructor(options: {
    readonly simulation: Simulation;
    readonly members: ReadonlyMap<NodeId, SimNode>;
    readonly stateOf: (node: NodeId) => MonitorState | undefined;
    readonly isOver: () => boolean;
    readonly crashed: (node: NodeId) => void;
    readonly wiped: (node: NodeId) => void;
  }) {
    this.#simulation = options.simulation;
    this.#members = options.members;
    this.#stateOf = options.stateOf;
    this.#isOver = options.isOver;
    this.#crashed = options.crashed;
    this.#wiped = options.wiped;
  }

  schedule(): void {
    const { prng, scheduler } = this.#simulation;
    scheduler.after(randomExponential(prng, LOSS_MS_MEAN), () => {
      if (this.#isOver()) return;
      this.#inject(randomPick(prng, [...this.#members.keys()]));
      this.schedule();
    });
  }

  /** Wipes a store that failed its checksums. Corruption on any other member is a violation. */
  onCorruptStore(node: NodeId, error: unknown): void {
    if (this.#lost !== node) {
      const reason = error instanceof Error ? error.message : String(error);
      this.#simulation.reportViolation(
        `mon.${node} reports corruption on a healthy disk: ${reason}`,
      );
    }
    this.#wipe(node);
  }

  #inject(node: NodeId): void {
    const nodes = [...this.#members.keys()];
    const isAllowed =
      this.#lost === undefined
        ? nodes.every((each) => this.#isKnownAcceptor(each))
        : this.#isKnownAcceptor(this.#lost);
    if (!isAllowed) return;
    this.#lost = node;
    const process = this.#processOf(node);
    const isCorrupted = randomChance(this.#simulation.prng, 0.5) && process.disk.rotValue();
    if (isCorrupted) {
      process.crash("reset");
      this.#crashed(node);
      this.#startLater(process);
    } else {
      this.#wipe(node);
    }
  }

  #wipe(node: NodeId): void {
    const process = this.#processOf(node);
    process.crash("reset");
    this.#crashed(node);
    process.disk.wipe();
    this.#wiped(node);
    this.#startLater(process);
  }

  #startLater(process: SimNode): void {
    const { prng, scheduler } = this.#simulation;
    scheduler.after(randomExponential(prng, REPLACEMENT_MS_MEAN), () => process.start());
  }

  #processOf(node: NodeId): SimNode {
    return assertDefined(this.#members.get(node), "a member");
  }

  /**
   * True once all peers know that this incarnation is an acceptor, which implies that the state is
   * durable.
   */
  #isKnownAcceptor(node: NodeId): boolean {
    const state = this.#stateOf(node);
    if (state === undefined) return false;
    const { incarnation } = state.replica.consensus;
    return [...this.#members.keys()].every((other) => {
      if (other === node) return true;
      const peer = this.#stateOf(other)?.replica.consensus.peers.get(node);
      return peer?.incarnation === incarnation && peer.memberState === "acceptor";
    });
  }
}
