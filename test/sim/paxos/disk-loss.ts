/**
 * Destroys the disks of Paxos members one at a time, within the limits of invariant M1. A disk is
 * either wiped or corrupted. A member that detects corruption has its store wiped, as by
 * `kelp monitor rejoin`. The next fault waits until all peers know that the member is an acceptor
 * again.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { randomChance, randomPick } from "../../../cluster/base/prng.ts";
import type { ConsensusState, NodeId } from "../../../monitor/paxos/state.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { SimNode } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";

const LOSS_MS_MEAN = 1_500;
const REPLACEMENT_MS_MEAN = 300;

interface DiskLossOptions {
  readonly processes: ReadonlyMap<NodeId, SimNode>;
  /** Set only if the members' stores have checksums. */
  readonly mayCorrupt: boolean;
  /** Returns undefined if the member is not running. */
  readonly consensusOf: (node: NodeId) => ConsensusState | undefined;
  /** The current voters, if not all processes are. */
  readonly voters?: () => readonly NodeId[];
  readonly onCrash: (node: NodeId) => void;
  readonly onWipe: (node: NodeId) => void;
}

export class DiskLossNemesis {
  readonly #simulation: Simulation;
  readonly #options: DiskLossOptions;
  #lastVictim: NodeId | undefined;

  constructor(simulation: Simulation, options: DiskLossOptions) {
    this.#simulation = simulation;
    this.#options = options;
  }

  schedule(): void {
    this.#simulation.repeatFault(LOSS_MS_MEAN, () => {
      this.#inject(randomPick(this.#simulation.prng, [...this.#options.processes.keys()]));
    });
  }

  /** Wipes a store that failed its checksums. Corruption on any other member is a violation. */
  onCorruptStore(node: NodeId, error: unknown): void {
    if (this.#lastVictim !== node) {
      const reason = error instanceof Error ? error.message : String(error);
      this.#simulation.reportViolation(
        `mon.${node} reports corruption on a healthy disk: ${reason}`,
      );
    }
    this.#wipe(node);
  }

  #inject(node: NodeId): void {
    const nodes = this.#voters();
    const isAllowed =
      this.#lastVictim === undefined
        ? nodes.every((each) => this.#isKnownAcceptor(each))
        : this.#isKnownAcceptor(this.#lastVictim);
    if (!isAllowed) return;
    this.#lastVictim = node;
    const process = this.#processOf(node);
    const isCorrupted =
      this.#options.mayCorrupt &&
      randomChance(this.#simulation.prng, 0.5) &&
      process.disk.rotValue();
    if (isCorrupted) {
      process.crash("reset");
      this.#options.onCrash(node);
      this.#startLater(process);
    } else {
      this.#wipe(node);
    }
  }

  #wipe(node: NodeId): void {
    const process = this.#processOf(node);
    process.crash("reset");
    this.#options.onCrash(node);
    process.disk.wipe();
    this.#options.onWipe(node);
    this.#startLater(process);
  }

  #startLater(process: SimNode): void {
    const { prng, scheduler } = this.#simulation;
    scheduler.after(randomExponential(prng, REPLACEMENT_MS_MEAN), () => process.start());
  }

  #voters(): readonly NodeId[] {
    return this.#options.voters?.() ?? [...this.#options.processes.keys()];
  }

  #processOf(node: NodeId): SimNode {
    return assertDefined(this.#options.processes.get(node), "a member");
  }

  /**
   * True once all peers know that the member's current incarnation is an acceptor. It announces that
   * only when its acceptor state is durable.
   */
  #isKnownAcceptor(node: NodeId): boolean {
    const { consensusOf } = this.#options;
    const incarnation = consensusOf(node)?.incarnation;
    if (incarnation === undefined) return false;
    return this.#voters().every((other) => {
      if (other === node) return true;
      const peer = consensusOf(other)?.peers.get(node);
      return peer?.incarnation === incarnation && peer.memberState === "acceptor";
    });
  }
}
