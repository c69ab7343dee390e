/**
 * The `ensemble` scenarios: three or five Paxos members replicate a list under all faults except
 * disk corruption.
 *
 * During the run, PaxosChecker checks each protocol step, and the client history must be
 * linearizable and preserve session order. After healing, requests must complete within a deadline
 * and every member must have every acknowledged entry.
 */

import { isClusterError } from "../../../cluster/base/error.ts";
import { type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { randomChance, randomPick, randomU32 } from "../../../cluster/base/prng.ts";
import { CounterHistory } from "../demo/counter-history.ts";
import { NULL_HANDLER, type SimEnv, type SimNode, sleepRandom } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import { FAULTS_EXCEPT_CORRUPTION } from "../engine/swarm.ts";
import { AcceptorDisk } from "./acceptor-disk.ts";
import { DiskLossNemesis } from "./disk-loss.ts";
import { LeaderDuels } from "./leader-duels.ts";
import {
  type Entry,
  LEDGER_FORMAT,
  type LedgerMessage,
  type LedgerObserver,
  ledgerRegistry,
} from "./ledger.ts";
import { bootMember, type Member, nameOf } from "./member.ts";
import { tapMessages } from "./message-tap.ts";
import { PaxosChecker } from "./paxos-checker.ts";

/** Deadline for client requests after healing. */
const MAX_PROGRESS_MS = 15_000;
const REQUEST_TIMEOUT_MS = 1_000;
const RETRY_MS_MEAN = 30;
const APPEND_SHARE = 0.7;
/** Share of appends that are sent as two concurrent requests. */
const PAIR_SHARE = 0.4;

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
    // These members use a store without checksums.
    tolerates: FAULTS_EXCEPT_CORRUPTION,
    build: (simulation) => new Ensemble(simulation, losesDisks),
  };
}

class Ensemble implements Workload {
  readonly #simulation: Simulation;
  readonly #members: readonly number[];
  readonly #clientCount: number;
  readonly #logSlotsKept: number;
  readonly #history: CounterHistory;
  readonly #paxos: PaxosChecker;
  readonly #runningMembers = new Map<number, Member>();
  readonly #processes = new Map<number, SimNode>();
  #finishedCount = 0;
  #healedAtMs: number | undefined;

  constructor(simulation: Simulation, losesDisks: boolean) {
    this.#simulation = simulation;
    this.#members =
      simulation.choose("tolerated failures", 1, 2) === 1 ? [1, 2, 3] : [1, 2, 3, 4, 5];
    this.#clientCount = simulation.choose("clients", 1, 6);
    const thinkMsMean = simulation.choose("think ms", 1, 40);
    // A short log forces snapshot transfers.
    this.#logSlotsKept = simulation.choose("log slots kept", 1, 100);
    this.#history = new CounterHistory(simulation.reportViolation);
    this.#paxos = new PaxosChecker(simulation.reportViolation);
    this.#build(thinkMsMean);
    if (!losesDisks) return;
    new DiskLossNemesis(simulation, {
      processes: this.#processes,
      mayCorrupt: false,
      consensusOf: (node) => this.#runningMembers.get(node)?.replica.consensus,
      onCrash: (node) => this.#runningMembers.delete(node),
      onWipe: (node) => this.#paxos.diskReplaced(node),
    }).schedule();
  }

  finish(): void {
    this.#healedAtMs = this.#simulation.scheduler.nowMs;
  }

  isConverged(): boolean {
    if (this.#finishedCount < this.#clientCount || this.#runningMembers.size < this.#members.length)
      return false;
    const states = [...this.#runningMembers.values()];
    const [first] = states;
    return states.every(
      ({ replica, ledger }) =>
        replica.consensus.memberState === "acceptor" &&
        replica.applied === first?.replica.applied &&
        ledger.entries.length === first.ledger.entries.length,
    );
  }

  check(): void {
    for (const [self, { ledger }] of this.#runningMembers) {
      this.#history.check(nameOf(self), ledger.entries);
    }
  }

  #build(thinkMsMean: number): void {
    const simulation = this.#simulation;
    const network = simulation.network(ledgerRegistry);
    const members = this.#members;
    const duels = new LeaderDuels({ simulation, network, members });
    for (const self of members) {
      const name = nameOf(self);
      const boot = async (env: SimEnv<LedgerMessage>): Promise<void> => {
        this.#runningMembers.delete(self);
        const observer = this.#observer(self);
        const attach = tapMessages(env, [this.#paxos, duels]);
        const logSlotsKept = this.#logSlotsKept;
        const options = { self, members, logSlotsKept, attach, observer };
        const member = await bootMember(env, options);
        this.#paxos.restarted(self, member.replica.consensus);
        this.#runningMembers.set(self, member);
      };
      const process = simulation.process({ name, network, boot });
      this.#processes.set(self, process);
      this.#paxos.addMember(self, new AcceptorDisk(process.disk.image, LEDGER_FORMAT));
    }
    for (let client = 0; client < this.#clientCount; client++) {
      simulation.process({
        name: peerName(`client.${client}`),
        network,
        boot: async (env) => {
          await runClient(env, {
            names: members.map(nameOf),
            thinkMsMean,
            history: this.#history,
            isOver: simulation.isHealed,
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
    if (this.#healedAtMs === undefined || nowMs - this.#healedAtMs <= MAX_PROGRESS_MS) return;
    this.#simulation.reportLivenessFailure(
      `a request completed ${nowMs - this.#healedAtMs} ms after healing`,
    );
  }
}

/**
 * A client appends and reads, sometimes with two appends in flight, and
 * retries each request until it succeeds.
 */
async function runClient(
  env: SimEnv<LedgerMessage>,
  options: {
    readonly names: readonly PeerName[];
    readonly thinkMsMean: number;
    readonly history: CounterHistory;
    readonly isOver: () => boolean;
    readonly onResponse: () => void;
  },
): Promise<void> {
  const { names, history } = options;
  const transport = env.attach(NULL_HANDLER);
  for (const name of names) transport.route(name, name);
  const session = 1 + (randomU32(env.prng) % (2 ** 32 - 1));
  let target = randomPick(env.prng, names);
  const requestWithRetry = async (message: LedgerMessage): Promise<number> => {
    for (;;) {
      try {
        const response = await transport.request(
          target,
          { message },
          { timeoutMs: REQUEST_TIMEOUT_MS },
        );
        if (response.message.type === "position") return response.message.position;
      } catch (error) {
        if (!isClusterError(error)) throw error;
        target = randomPick(env.prng, names);
        await sleepRandom(env, RETRY_MS_MEAN);
      }
    }
  };
  const operate = async (entry: Entry | undefined): Promise<void> => {
    const operation = history.begin(entry);
    const position = await requestWithRetry(
      entry === undefined ? { type: "read" } : { type: "append", ...entry },
    );
    env.log.debug(entry === undefined ? "read" : "appended", { position });
    history.end(operation, position);
    options.onResponse();
  };
  let request = 0;
  const appendNext = (): Promise<void> => {
    request += 1;
    return operate({ session, request });
  };
  while (!options.isOver()) {
    if (!randomChance(env.prng, APPEND_SHARE)) await operate(undefined);
    else if (randomChance(env.prng, PAIR_SHARE)) await Promise.all([appendNext(), appendNext()]);
    else await appendNext();
    await sleepRandom(env, options.thinkMsMean);
  }
  // Verify that the ensemble serves requests after healing.
  await operate(undefined);
}
