/**
 * The `ensemble` scenarios: three or five Paxos members replicate a list under all faults except
 * disk corruption.
 *
 * During the run, PaxosChecker checks each protocol step, and the client history must be
 * linearizable and preserve session order. After healing, requests must complete within a deadline
 * and every member must have every acknowledged entry.
 */

import { assertDefined } from "../../../cluster/base/assert.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { randomExponential, randomPick } from "../../../cluster/base/prng.ts";
import { CounterHistory } from "../demo/counter-history.ts";
import type { SimNode } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import { FAULTS, type Fault } from "../engine/swarm.ts";
import { AcceptorDisk } from "./acceptor-disk.ts";
import { runClient } from "./client.ts";
import { LeaderDuels } from "./leader-duels.ts";
import { LEDGER_FORMAT, type LedgerObserver } from "./ledger.ts";
import { bootMember, type Member, nameOf } from "./member.ts";
import { tapMessages } from "./message-tap.ts";
import { ledgerRegistry } from "./messages.ts";
import { PaxosChecker } from "./paxos-checker.ts";

/** These members use a store without checksums. The checksummed store is tested separately. */
const EXCLUDED_FAULTS: readonly Fault[] = ["bit-flips", "bit-rot", "lost-record"];
const DISK_LOSS_MS_MEAN = 1_500;
const REPLACEMENT_MS_MEAN = 300;
/** Deadline for client requests after healing. */
const MAX_PROGRESS_MS = 15_000;

export interface EnsembleOptions {
  /** Replaces disks with empty ones, one at a time, waiting for each member to rejoin. */
  readonly losesDisks?: boolean;
}

export function ensemble({ losesDisks = false }: EnsembleOptions = {}): Scenario {
  const description = losesDisks
    ? "Multi-Paxos with disk replacement"
    : "Multi-Paxos log replication";
  return {
    name: losesDisks ? "ensemble-lost-disks" : "ensemble",
    description,
    tolerates: FAULTS.filter((fault) => !EXCLUDED_FAULTS.includes(fault)),
    build: (simulation) => new Ensemble(simulation, losesDisks),
  };
}

class Ensemble implements Workload {
  readonly #simulation: Simulation;
  readonly #members: readonly number[];
  readonly #clients: number;
  readonly #logSlotsKept: number;
  readonly #history: CounterHistory;
  readonly #paxos: PaxosChecker;
  readonly #running = new Map<number, Member>();
  readonly #processes = new Map<number, SimNode>();
  #finishedCount = 0;
  #healedMs: number | undefined;
  #lost: number | undefined;

  constructor(simulation: Simulation, losesDisks: boolean) {
    this.#simulation = simulation;
    this.#members = simulation.choose("members / 2", 1, 2) === 1 ? [1, 2, 3] : [1, 2, 3, 4, 5];
    this.#clients = simulation.choose("clients", 1, 6);
    const thinkMsMean = simulation.choose("think ms", 1, 40);
    // A short log forces snapshot transfers.
    this.#logSlotsKept = simulation.choose("log slots kept", 1, 100);
    this.#history = new CounterHistory((reason) => simulation.reportViolation(reason));
    this.#paxos = new PaxosChecker((reason) => simulation.reportViolation(reason));
    this.#build(thinkMsMean);
    if (losesDisks) this.#scheduleDiskLoss();
  }

  finish(): void {
    this.#healedMs = this.#simulation.scheduler.nowMs;
  }

  isConverged(): boolean {
    if (this.#finishedCount < this.#clients || this.#running.size < this.#members.length)
      return false;
    const states = [...this.#running.values()];
    const [first] = states;
    return states.every(
      ({ replica, ledger }) =>
        replica.consensus.memberState === "acceptor" &&
        replica.applied === first?.replica.applied &&
        ledger.entries.length === first.ledger.entries.length,
    );
  }

  check(): void {
    for (const [self, { ledger }] of this.#running) {
      this.#history.check(nameOf(self), ledger.entries);
    }
  }

  #build(thinkMsMean: number): void {
    const simulation = this.#simulation;
    const network = simulation.network(ledgerRegistry);
    const members = this.#members;
    const isOver = (): boolean => this.#healedMs !== undefined;
    const duels = new LeaderDuels({ simulation, network, members, isOver });
    for (const self of members) {
      const name = nameOf(self);
      const boot = async (env: Parameters<typeof bootMember>[0]): Promise<void> => {
        this.#running.delete(self);
        const observer = this.#observer(self);
        const attach = tapMessages(env, [this.#paxos, duels]);
        const logSlotsKept = this.#logSlotsKept;
        const options = { self, members, logSlotsKept, attach, observer };
        const member = await bootMember(env, options);
        this.#paxos.restarted(self, member.replica.consensus);
        this.#running.set(self, member);
      };
      const process = simulation.process({ name, network, boot });
      this.#processes.set(self, process);
      this.#paxos.addMember(self, new AcceptorDisk(process.disk.image, LEDGER_FORMAT));
    }
    for (let client = 0; client < this.#clients; client++) {
      simulation.process({
        name: peerName(`client.${client}`),
        network,
        boot: async (env) => {
          await runClient(env, {
            names: members.map(nameOf),
            thinkMsMean,
            history: this.#history,
            isOver,
            onResponse: () => this.#checkProgress(),
          });
          this.#finishedCount += 1;
        },
      });
    }
  }

  #observer(self: number): LedgerObserver {
    const name = nameOf(self);
    const simulation = this.#simulation;
    return {
      applied: (slot, value) => this.#paxos.applying(self, slot, value),
      skipped: ({ session, request }) =>
        simulation.reportViolation(`${name} applied ${session}/${request} without its predecessor`),
    };
  }

  /** Called for each response. Fails the run if it comes too long after healing. */
  #checkProgress(): void {
    const { nowMs } = this.#simulation.scheduler;
    if (this.#healedMs === undefined || nowMs - this.#healedMs <= MAX_PROGRESS_MS) return;
    this.#simulation.reportLivenessFailure(
      `a request completed ${nowMs - this.#healedMs} ms after healing`,
    );
  }

  #scheduleDiskLoss(): void {
    const { prng, scheduler } = this.#simulation;
    scheduler.after(randomExponential(prng, DISK_LOSS_MS_MEAN), () => {
      if (this.#healedMs !== undefined) return;
      this.#loseDisk(randomPick(prng, this.#members));
      this.#scheduleDiskLoss();
    });
  }

  #loseDisk(self: number): void {
    const mayLose = this.#lost === undefined ? this.#isFormed() : this.#isKnownAcceptor(this.#lost);
    if (!mayLose) return;
    this.#lost = self;
    const process = assertDefined(this.#processes.get(self), "a member");
    process.crash("reset");
    this.#running.delete(self);
    process.disk.wipe();
    this.#paxos.diskReplaced(self);
    const { prng, scheduler } = this.#simulation;
    scheduler.after(randomExponential(prng, REPLACEMENT_MS_MEAN), () => process.start());
  }

  #isFormed(): boolean {
    return this.#members.every((member) => this.#isKnownAcceptor(member));
  }

  /**
   * True once all peers know that this incarnation is an acceptor, which implies that the state is
   * durable.
   */
  #isKnownAcceptor(self: number): boolean {
    const member = this.#running.get(self);
    if (member === undefined) return false;
    const { incarnation } = member.replica.consensus;
    return this.#members.every((other) => {
      if (other === self) return true;
      const peer = this.#running.get(other)?.replica.consensus.peers.get(self);
      return peer?.incarnation === incarnation && peer.memberState === "acceptor";
    });
  }
}
