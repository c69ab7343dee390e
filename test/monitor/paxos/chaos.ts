/**
 * Random interleavings of a small ensemble: reordered, lost and duplicated messages, slow syncs,
 * crashes, log trimming, snapshot transfers, and the loss of one disk at a time. A run fails on two
 * values in one slot, an assertion, a lost chosen value, or no progress after the faults stop.
 */
import {
  createPrng,
  type Prng,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { NodeId } from "../../../monitor/paxos/state.ts";
import { ScriptedEnsemble } from "./scripted-ensemble.ts";

export interface ChaosOptions {
  readonly seed: number;
  readonly members: readonly NodeId[];
  readonly steps: number;
  readonly losesDisks?: boolean;
}

const MAX_IN_FLIGHT = 200;
const HEAL_ROUNDS = 200;

/** Returns the first violation, or undefined. */
export function runChaos(options: ChaosOptions): string | undefined {
  const prng = createPrng(options.seed);
  const cluster = randomChance(prng, 0.3)
    ? new ScriptedEnsemble(options.members)
    : ScriptedEnsemble.formed(options.members);
  const run = new Chaos(prng, cluster, options);
  try {
    for (let step = 0; step < options.steps && cluster.violations.length === 0; step++) run.act();
    if (cluster.violations.length === 0) run.heal();
  } catch (error) {
    return error instanceof Error ? (error.stack ?? error.message) : String(error);
  }
  return cluster.violations[0];
}

class Chaos {
  readonly #prng: Prng;
  readonly #ensemble: ScriptedEnsemble;
  readonly #options: ChaosOptions;
  readonly #lossChance: number;
  readonly #duplicateChance: number;
  readonly #inOrderChance: number;
  #wipedMember: NodeId | undefined;
  #proposalCount = 0;

  constructor(prng: Prng, cluster: ScriptedEnsemble, options: ChaosOptions) {
    this.#prng = prng;
    this.#ensemble = cluster;
    this.#options = options;
    this.#lossChance = randomPick(prng, [0, 0.02, 0.2]);
    this.#duplicateChance = randomPick(prng, [0, 0.05, 0.3]);
    this.#inOrderChance = randomPick(prng, [0, 0.5, 0.95]);
  }

  act(): void {
    const cluster = this.#ensemble;
    const node = randomPick(this.#prng, this.#options.members);
    const choice = randomInt(this.#prng, 1_000);
    if (choice < 600) this.#deliverOne();
    else if (choice < 800) cluster.sync(node, 1 + randomInt(this.#prng, 3));
    else if (choice < 900) this.#advanceClock(node);
    else if (choice < 955) this.#propose();
    else if (choice < 970) cluster.checkpoint(node, this.#pickCheckpointSlot(node));
    else if (choice < 980) this.#endTransfer(node);
    else if (choice < 990)
      cluster.step(node, {
        type: "linkChanged",
        node: this.#pickOtherMember(node),
        isUp: choice < 985,
      });
    else if (choice < 992) this.#resign();
    else this.#crashOrRestart(node);
  }

  /**
   * Stops injecting faults and waits for all members to become acceptors with the same commit
   * index.
   */
  heal(): void {
    const cluster = this.#ensemble;
    const { members } = this.#options;
    for (const node of members) if (!cluster.isUp(node)) cluster.restart(node);
    for (let round = 0; round < HEAL_ROUNDS; round++) {
      cluster.deliverAll();
      for (const node of members) this.#endTransfer(node);
      cluster.advanceClock(60);
      cluster.tickAll();
      const leader = this.#soleLeader();
      if (leader === undefined) continue;
      const { wantedSlot, log } = cluster.state(leader);
      if (wantedSlot > log.last) cluster.propose(leader, "wanted");
      if (round % 4 === 0) this.#proposeAt(leader);
      const commits = members.map((member) => cluster.state(member).commit);
      const areAllAcceptors = members.every(
        (member) => cluster.state(member).memberState === "acceptor",
      );
      if (areAllAcceptors && round > 20 && Math.min(...commits) > 0 && new Set(commits).size === 1)
        return;
      if (cluster.violations.length > 0) return;
    }
    const states = members.map((member) => {
      const { memberState, role, commit, promise } = cluster.state(member);
      return `${memberState} ${role.type} ${promise.round} ${commit}`;
    });
    cluster.violations.push(`no progress after everything was healed: ${states.join(", ")}`);
  }

  #soleLeader(): NodeId | undefined {
    const leaders = this.#options.members.filter(
      (node) => this.#ensemble.state(node).role.type === "leader",
    );
    return leaders.length === 1 ? leaders[0] : undefined;
  }

  #deliverOne(): void {
    const cluster = this.#ensemble;
    const { inFlight: messages } = cluster;
    while (messages.length > MAX_IN_FLIGHT)
      messages.splice(randomInt(this.#prng, messages.length), 1);
    if (messages.length === 0) return;
    const isNext = randomChance(this.#prng, this.#inOrderChance);
    const index = isNext ? 0 : randomInt(this.#prng, messages.length);
    const envelope = messages[index];
    if (envelope === undefined) return;
    if (!randomChance(this.#prng, this.#duplicateChance)) messages.splice(index, 1);
    if (!randomChance(this.#prng, this.#lossChance)) cluster.deliverMessage(envelope);
  }

  #advanceClock(node: NodeId): void {
    this.#ensemble.advanceClock(randomPick(this.#prng, [1, 20, 50, 50, 100, 400]));
    this.#ensemble.tick(node, randomInt(this.#prng, 20) === 0 ? 500 : 0);
  }

  #propose(): void {
    const leaders = this.#options.members.filter(
      (node) => this.#ensemble.isUp(node) && this.#ensemble.state(node).role.type === "leader",
    );
    if (leaders.length > 0) this.#proposeAt(randomPick(this.#prng, leaders));
  }

  #proposeAt(node: NodeId): void {
    this.#proposalCount += 1;
    this.#ensemble.propose(node, `value ${this.#proposalCount} of ${node}`);
  }

  #resign(): void {
    const leader = this.#soleLeader();
    if (leader !== undefined && this.#ensemble.isUp(leader)) this.#ensemble.resign(leader);
  }

  #pickCheckpointSlot(node: NodeId): number {
    const { commit, log } = this.#ensemble.state(node);
    return Math.max(log.first - 1, commit - randomInt(this.#prng, 3));
  }

  #endTransfer(node: NodeId): void {
    if (!this.#ensemble.isUp(node) || this.#ensemble.transfersOf(node).length === 0) return;
    const { commit, log } = this.#ensemble.state(node);
    const isFailed = randomChance(this.#prng, 0.2);
    this.#ensemble.endTransfer(node, isFailed ? undefined : Math.max(log.first - 1, commit - 1));
  }

  #crashOrRestart(node: NodeId): void {
    const cluster = this.#ensemble;
    if (!cluster.isUp(node)) {
      cluster.restart(node);
      return;
    }
    if (this.#options.losesDisks && this.#mayLoseDisk() && randomChance(this.#prng, 0.5)) {
      this.#wipedMember = node;
      cluster.wipe(node);
      return;
    }
    if (randomChance(this.#prng, 0.5)) cluster.restart(node);
    else cluster.crash(node);
  }

  /**
   * Another disk may be lost only once the previously wiped member is durably an acceptor again.
   */
  #mayLoseDisk(): boolean {
    if (this.#wipedMember === undefined) return true;
    const { memberState } = this.#ensemble.state(this.#wipedMember);
    const isUp = this.#ensemble.isUp(this.#wipedMember);
    const hasRejoined =
      isUp && memberState === "acceptor" && this.#ensemble.isSynced(this.#wipedMember);
    if (hasRejoined) this.#wipedMember = undefined;
    return hasRejoined;
  }

  #pickOtherMember(node: NodeId): NodeId {
    return randomPick(
      this.#prng,
      this.#options.members.filter((member) => member !== node),
    );
  }
}
