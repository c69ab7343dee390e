/**
 * The `monitors` scenario: three or five monitors and their ZooKeeper clients, under network,
 * clock, process and disk faults. The checkers are:
 *
 * - applied-log.ts: all members apply the same log and reach the same state;
 * - watch-checker.ts: each session sees monotonic zxids and misses no watch event;
 * - session-checker.ts and expiry-checker.ts: sessions and ephemeral znodes end only when they
 *   should;
 * - lock-checker.ts: the lock recipe is mutually exclusive;
 * - client-history.ts: acknowledged writes were applied, and registers are linearizable.
 *
 * `monitors-reconfig` runs seven monitors, of which one, three or five are voters at first. An
 * operator keeps changing the membership. A monitor's zoo.cfg is never updated.
 */

import { isClusterError } from "../../../cluster/base/error.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import { type MonitorMessage, monitorRegistry } from "../../../monitor/message/registry.ts";
import { isMember } from "../../../monitor/paxos/membership.ts";
import { checkLinearizable } from "../checker/linearizability.ts";
import type { SimEnv, SimNode } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { FAULTS_EXCEPT_CORRUPTION } from "../engine/swarm.ts";
import { AcceptorDisk } from "../paxos/acceptor-disk.ts";
import { DiskLossNemesis } from "../paxos/disk-loss.ts";
import { LeaderDuels } from "../paxos/leader-duels.ts";
import { tapMessages } from "../paxos/message-tap.ts";
import { PaxosChecker } from "../paxos/paxos-checker.ts";
import { AppliedLog } from "./applied-log.ts";
import { runClient } from "./client.ts";
import { ClientHistory, registerModel } from "./client-history.ts";
import { ExpiryChecker } from "./expiry-checker.ts";
import { LockChecker } from "./lock-checker.ts";
import {
  bootMember,
  clientAddressOf,
  type Member,
  type MemberOptions,
  MONITOR_FORMAT,
} from "./member.ts";
import { runOperator } from "./operator.ts";
import { SessionChecker } from "./session-checker.ts";

const MAX_SEGMENT_BYTES = 4_096;
const CANDIDATES = [1, 2, 3, 4, 5, 6];
/** The monitor that always stays an observer. */
const OBSERVER = 7;

export function monitors({ reconfigures = false } = {}): Scenario {
  return {
    name: reconfigures ? "monitors-reconfig" : "monitors",
    description: reconfigures
      ? "monitors with membership changes"
      : "monitors with ZooKeeper clients",
    // A corrupt store needs an operator, so DiskLossNemesis injects corruption separately.
    tolerates: FAULTS_EXCEPT_CORRUPTION,
    build: (simulation) => new Ensemble(simulation, reconfigures),
  };
}

class Ensemble implements Workload {
  readonly #simulation: Simulation;
  readonly #reconfigures: boolean;
  readonly #initialVoters: readonly number[];
  readonly #nodeIds: readonly number[];
  readonly #paxos: PaxosChecker;
  readonly #clientCount: number;
  readonly #runningMembers = new Map<number, Member>();
  readonly #finishedClients = new Map<string, ZooKeeperClient>();
  readonly #appliedLog: AppliedLog;
  readonly #sessions: SessionChecker;
  readonly #expiry: ExpiryChecker;
  readonly #history: ClientHistory;

  constructor(simulation: Simulation, reconfigures: boolean) {
    this.#simulation = simulation;
    const { reportViolation } = simulation;
    const toleratedCount = simulation.choose("tolerated failures", reconfigures ? 0 : 1, 2);
    this.#reconfigures = reconfigures;
    this.#initialVoters = CANDIDATES.slice(0, 2 * toleratedCount + 1);
    this.#nodeIds = reconfigures ? [...CANDIDATES, OBSERVER] : this.#initialVoters;
    this.#paxos = new PaxosChecker(reportViolation, this.#initialVoters);
    this.#clientCount = simulation.choose("clients", 2, 5);
    this.#appliedLog = new AppliedLog(reportViolation);
    this.#sessions = new SessionChecker(reportViolation);
    this.#expiry = new ExpiryChecker(() => this.#runningMembers.values(), reportViolation);
    this.#appliedLog.onApplied((entry, outcome) => this.#sessions.applied(entry, outcome));
    if (!simulation.hasFault("loss")) {
      this.#appliedLog.onApplied((...applied) => this.#expiry.applied(...applied));
    }
    const lock = new LockChecker(simulation.scheduler, reportViolation);
    this.#history = new ClientHistory(this.#appliedLog, lock, reportViolation);
    this.#startClients(this.#startMembers());
  }

  isConverged(): boolean {
    if (
      this.#finishedClients.size < this.#clientCount ||
      this.#runningMembers.size < this.#nodeIds.length
    ) {
      return false;
    }
    const { lastSlot } = this.#appliedLog;
    for (const { state } of this.#runningMembers.values()) {
      const { consensus, applied } = state.replica;
      if (state.isServing !== isMember(consensus, consensus.self) || applied !== lastSlot)
        return false;
    }
    const clients = [...this.#finishedClients.values()];
    const { live } = this.#sessions;
    if (live.size !== clients.length) return false;
    return clients.every(
      ({ status, sessionId }) => status === "connected" && live.has(Number(sessionId)),
    );
  }

  check(): void {
    for (const [self, { state }] of this.#runningMembers) {
      this.#sessions.check(monitorName(self), state.stateMachine.tree);
    }
    this.#history.check();
    const verdict = checkLinearizable(this.#history.registers, registerModel);
    if (!verdict.ok) this.#simulation.reportViolation(verdict.explanation);
    const { lock, acknowledgedCount, eventCount } = this.#history;
    const { expiredCount, closedCount } = this.#sessions;
    this.#simulation.recordSummary([
      `${this.#appliedLog.lastSlot} slots, ${acknowledgedCount} writes, ${eventCount} events`,
      `${lock.acquiredCount} locks, ${expiredCount} expired, ${closedCount} closed`,
      `${this.#paxos.changes.length} changes`,
    ]);
  }

  #startMembers(): SimStreamNetwork {
    const simulation = this.#simulation;
    const members = this.#nodeIds;
    const network = simulation.network(monitorRegistry);
    const streams = simulation.streamNetwork({ maxSegmentBytes: MAX_SEGMENT_BYTES });
    // A short log forces snapshot transfers.
    const logSlotsKept = simulation.choose("log slots kept", 1, 100);
    const paxos = this.#paxos;
    const duels = new LeaderDuels({ simulation, network, members });
    this.#appliedLog.onApplying((...slot) => paxos.applying(...slot));
    const processes = new Map<number, SimNode>();
    const diskLoss = new DiskLossNemesis(simulation, {
      processes,
      mayCorrupt: true,
      voters: () => paxos.votersOf(Number.POSITIVE_INFINITY),
      consensusOf: (node) => this.#runningMembers.get(node)?.state.replica.consensus,
      onCrash: (node) => this.#runningMembers.delete(node),
      onWipe: (node) => paxos.diskReplaced(node),
    });
    for (const self of members) {
      const name = monitorName(self);
      const boot = async (env: SimEnv<MonitorMessage>): Promise<void> => {
        this.#runningMembers.delete(self);
        const { appliedLog } = this.#history;
        const options = { self, appliedLog, logSlotsKept, ...this.#zooCfgOf(self) };
        const exit = (reason: unknown): void => {
          if (isClusterError(reason, "STORE_CORRUPT")) diskLoss.onCorruptStore(self, reason);
          else env.exit(reason);
        };
        try {
          const attach = tapMessages(env, [paxos, duels]);
          const memberEnv = { ...env, streams: env.streams, exit, attach };
          const member = await bootMember(memberEnv, options);
          paxos.restarted(self, member.state.replica.consensus);
          this.#expiry.instrument(member);
          this.#runningMembers.set(self, member);
        } catch (error) {
          exit(error);
        }
      };
      const process = simulation.process({ name, network, streams, boot });
      processes.set(self, process);
      paxos.addMember(self, new AcceptorDisk(process.disk.image, MONITOR_FORMAT));
    }
    // An ensemble of one or two voters does not survive the loss of a disk.
    const losesDisks =
      this.#initialVoters.length > 1 && simulation.choose("loses disks", 0, 1) === 1;
    if (losesDisks) diskLoss.schedule();
    if (this.#reconfigures) this.#startOperator(streams, losesDisks ? 3 : 1);
    return streams;
  }

  /** A monitor that is to be added lists the initial voters and itself. */
  #zooCfgOf(self: number): Pick<MemberOptions, "members" | "observers" | "isReconfigEnabled"> {
    const voters = this.#initialVoters;
    if (!this.#reconfigures) return { members: voters };
    const members = self === OBSERVER || voters.includes(self) ? voters : [...voters, self];
    return { members, observers: [OBSERVER], isReconfigEnabled: true };
  }

  #startOperator(streams: SimStreamNetwork, minVoters: number): void {
    const isOver = this.#simulation.isHealed;
    this.#simulation.process<never>({
      name: peerName("client.0"),
      streams,
      boot: (env) =>
        runOperator(env, { candidates: CANDIDATES, observer: OBSERVER, minVoters, isOver }),
    });
  }

  #startClients(streams: SimStreamNetwork): void {
    const simulation = this.#simulation;
    const members = this.#nodeIds;
    const thinkMsMean = simulation.choose("think ms", 2, 40);
    const workers = simulation.choose("workers", 1, 4);
    for (let number = 1; number <= this.#clientCount; number++) {
      const name = peerName(`client.${number}`);
      simulation.process<never>({
        name,
        streams,
        boot: async (env) => {
          this.#finishedClients.delete(name);
          await runClient(env, {
            servers: members.map(clientAddressOf).join(","),
            thinkMsMean,
            workers,
            history: this.#history,
            isOver: simulation.isHealed,
            onFinished: (client) => this.#finishedClients.set(name, client),
          });
        },
      });
    }
  }
}
