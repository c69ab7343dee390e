/**
 * Fault injector for duelling leaders. It cuts the leader off from the majority while a proposal is
 * in flight, then does the same to each successor as soon as that proposes, which also reconnects
 * the previous leader. Members end up with different values from different rounds in the same
 * slots. Faults at random times almost never produce that state.
 */
import {
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
  randomShuffle,
} from "../../../cluster/base/prng.ts";
import type { NodeId } from "../../../monitor/paxos/state.ts";
import type { NetworkControls } from "../engine/nemesis.ts";
import type { Simulation } from "../engine/simulation.ts";
import { nameOf } from "./member.ts";
import type { Envelope, MessageObserver } from "./message-tap.ts";

/** Mean time between duels, during which the ensemble can commit. */
const QUIET_MS_MEAN = 500;
const MAX_LEADERS_PER_DUEL = 12;
/** Mean delays from a proposal to the cut. A longer delay lets more followers receive it. */
const CUT_DELAY_MS_MEANS = [0.01, 0.01, 0.2, 2];
/** A cut ends after this time if no new leader appears. */
const MAX_CUT_MS = 700;

interface DuelOptions {
  readonly simulation: Simulation;
  readonly network: NetworkControls;
  readonly members: readonly NodeId[];
}

export class LeaderDuels implements MessageObserver {
  readonly #options: DuelOptions;
  #remainingLeaders = 0;
  #lastCutRound = 0;
  #cutCount = 0;

  /** Like every other fault, duels occur in half of the seeds. */
  constructor(options: DuelOptions) {
    this.#options = options;
    if (options.simulation.choose("leader duels", 0, 1) === 1) this.#scheduleDuel();
  }

  sent({ from, message }: Envelope): void {
    if (message.type !== "accept" || message.sizes.length === 0) return;
    if (this.#remainingLeaders === 0 || message.round <= this.#lastCutRound) return;
    this.#lastCutRound = message.round;
    this.#remainingLeaders -= 1;
    const { simulation } = this.#options;
    const meanMs = randomPick(simulation.prng, CUT_DELAY_MS_MEANS);
    simulation.scheduleFault(meanMs, () => this.#cutOff(from));
    if (this.#remainingLeaders === 0) this.#scheduleDuel();
  }

  #scheduleDuel(): void {
    const { simulation } = this.#options;
    simulation.scheduleFault(QUIET_MS_MEAN, () => {
      this.#remainingLeaders = randomBetween(simulation.prng, 2, MAX_LEADERS_PER_DUEL);
    });
  }

  #cutOff(leader: NodeId): void {
    const { simulation, network, members } = this.#options;
    const { prng, scheduler } = simulation;
    const followers = randomShuffle(prng, members.filter((node) => node !== leader).map(nameOf));
    const minorityFollowerCount = randomInt(prng, Math.floor(members.length / 2));
    const minority = [nameOf(leader), ...followers.slice(0, minorityFollowerCount)];
    const majority = followers.slice(minorityFollowerCount);
    // A delayed link delivers the old leader's messages after its successor has been elected.
    const isDelayed = randomChance(prng, 0.3);
    network.heal();
    if (!isDelayed) network.partition([minority, majority], "symmetric");
    for (const inMinority of minority) {
      for (const inMajority of majority) {
        // A reset starts the election at once, while the old leader still believes that it leads.
        network.reset(inMinority, inMajority);
        if (!isDelayed) continue;
        network.clog(inMinority, inMajority, scheduler.nowMs + MAX_CUT_MS);
        network.clog(inMajority, inMinority, scheduler.nowMs + MAX_CUT_MS);
      }
    }
    const cutId = ++this.#cutCount;
    scheduler.after(MAX_CUT_MS, () => {
      if (simulation.isHealed() || cutId !== this.#cutCount) return;
      network.heal();
      this.#lastCutRound = 0;
    });
  }
}
