/** The production monitors that store the backups' lock, IDs and results. */
import type { PeerName } from "../../../cluster/base/ids.ts";
import { randomBetween, randomChance } from "../../../cluster/base/prng.ts";
import type { MonitorState } from "../../../monitor/core/monitor-state.ts";
import { startMonitors } from "../controller/daemons.ts";
import type { SimNode } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { AppliedLog } from "../monitor/applied-log.ts";
import { clientAddressOf } from "../monitor/member.ts";

class StateRecorder extends AppliedLog {
  /** The state of each monitor's latest process, by its name. */
  readonly states = new Map<PeerName, MonitorState>();

  override instrument(name: PeerName, state: MonitorState): void {
    super.instrument(name, state);
    this.states.set(name, state);
  }
}

export class Ensemble {
  readonly address: string;
  readonly #simulation: Simulation;
  readonly #recorder: StateRecorder;
  readonly #monitors: readonly SimNode[];

  constructor(simulation: Simulation, streams: SimStreamNetwork, size: number) {
    const members = Array.from({ length: size }, (_, index) => index + 1);
    this.address = members.map(clientAddressOf).join();
    this.#simulation = simulation;
    this.#recorder = new StateRecorder(simulation.reportViolation, { hasTokens: false });
    this.#monitors = startMonitors(simulation, streams, members, this.#recorder);
  }

  /** Repeatedly crashes or pauses the leader for long enough that another is elected. */
  startFailovers(onFailover: () => void): void {
    const { prng, scheduler } = this.#simulation;
    this.#simulation.repeatFault(8_000, () => {
      const leader = this.#monitors.find((each) => this.#isLeader(each));
      if (leader === undefined) return;
      if (randomChance(prng, 0.5)) leader.stop();
      else leader.crash(randomChance(prng, 0.5) ? "reset" : "silence");
      scheduler.after(randomBetween(prng, 1_000, 6_000), () => {
        if (this.#monitors.some((each) => each !== leader && this.#isLeader(each))) onFailover();
        leader.resume();
        leader.start();
      });
    });
  }

  #isLeader({ name, isRunning }: SimNode): boolean {
    return isRunning && this.#recorder.states.get(name)?.replica.consensus.role.type === "leader";
  }
}
