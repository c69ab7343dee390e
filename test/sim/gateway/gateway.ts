/**
 * The `gateway` scenario and its variants. S3 clients contend for a few keys while gateways
 * and OSDs crash, index shards split and merge, and garbage collection runs. They check that:
 *
 * - the history of each key is linearizable, including listings and conditional writes
 *   (key-history.ts);
 * - at the end, every version is readable, usage counters are exact, and no stripe has leaked
 *   (audit.ts);
 * - each version of the versioned bucket is notified to a webhook (notifications.ts).
 */
import { peerName } from "../../../cluster/base/ids.ts";
import { randomBetween, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { ClientGroup } from "../cluster/client.ts";
import type { SimEnv, SimNode } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { FAULTS_EXCEPT_CORRUPTION } from "../engine/swarm.ts";
import { runAudit } from "./audit.ts";
import { type Backend, FullCluster, MemoryCluster } from "./backend.ts";
import { runGateway, VERSIONED_BUCKET } from "./gateway-node.ts";
import { KeyHistory } from "./key-history.ts";
import { SimulatedWebhook } from "./notifications.ts";
import { SPARSE_BUCKET, TRANSIENT_BUCKET, type WorkloadContext } from "./workload.ts";

const FAULT_SETTINGS = {
  // Other scenarios cover disk corruption. Wall clocks may differ by at most a minute (invariant
  // G7), so these scenarios move them all together.
  tolerates: FAULTS_EXCEPT_CORRUPTION.filter((fault) => fault !== "wall-jump"),
  faultPhaseMs: { min: 10_000, max: 18_000 },
  intervalMs: { min: 4_000, max: 20_000 },
  driftPpm: [100, 1_000, 10_000],
} as const;
const MINUTE_MS = 60_000;
const GATEWAY_FAULT_MS_MEAN = 2_500;
const DOWNTIME_MS_MEAN = 1_500;
const CLOCK_JUMP_MS_MEAN = 2_500;
/**
 * Length of a long pause: more than the interval at which an upload must renew its intent (the
 * record of an uncommitted upload).
 */
const LONG_PAUSE_MS = 25 * MINUTE_MS;
/**
 * Limit on the sum of all clock jumps. Abandoned stripes are deleted a second and last time after
 * an hour. A real gateway would have stopped writing by then, but the jumps do not advance its
 * monotonic clock.
 */
const MAX_CLOCK_OFFSET_MS = 58 * MINUTE_MS;

export function gateway(): Scenario {
  return {
    ...FAULT_SETTINGS,
    name: "gateway",
    description: "S3 gateways on a full cluster",
    build: (simulation) =>
      new GatewayWorkload(simulation, (streams) => new FullCluster(simulation, streams)),
  };
}

export function gatewayWithConversions(): Scenario {
  return {
    ...FAULT_SETTINGS,
    // A conversion needs the PGs of three pools, and would make no progress under more faults.
    tolerates: FAULT_SETTINGS.tolerates.filter((fault) => !fault.includes("disk")),
    intervalMs: { min: 20_000, max: 80_000 },
    faultPhaseMs: { min: 16_000, max: 22_000 },
    name: "gateway-erasure",
    description: "S3 gateways that convert buckets to and from an erasure-coded pool",
    build: (simulation) =>
      new GatewayWorkload(simulation, (streams, clients) =>
        new FullCluster(simulation, streams).addErasurePool(clients),
      ),
  };
}

export function gatewayInMemory(): Scenario {
  return {
    ...FAULT_SETTINGS,
    name: "gateway-memory",
    description: "S3 gateways on a fault-free in-memory cluster",
    build: (simulation) => new GatewayWorkload(simulation, () => new MemoryCluster(simulation)),
  };
}

class GatewayWorkload implements Workload {
  readonly #simulation: Simulation;
  readonly #streams: SimStreamNetwork;
  readonly #context: WorkloadContext;
  readonly #backend: Backend;
  readonly #gateways: readonly SimNode[];
  readonly #auditor: SimNode;
  readonly #clients: ClientGroup;
  #clockOffsetMs = 0;
  #hasStartedFaults = false;
  #isDone = false;

  constructor(
    simulation: Simulation,
    createBackend: (streams: SimStreamNetwork, clients: ClientGroup) => Backend,
  ) {
    this.#simulation = simulation;
    const { reportViolation } = simulation;
    this.#streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10, resetsOnReboot: true });
    this.#clients = new ClientGroup(simulation, this.#streams);
    this.#backend = createBackend(this.#streams, this.#clients);
    const keyCount = simulation.choose("keys", 3, 12);
    this.#context = {
      buckets: [SPARSE_BUCKET, "plain", VERSIONED_BUCKET, TRANSIENT_BUCKET].slice(
        0,
        simulation.choose("buckets", 2, 4),
      ),
      keys: Array.from({ length: keyCount }, (_, index) => `key${String.fromCharCode(97 + index)}`),
      history: new KeyHistory(reportViolation),
      webhook: new SimulatedWebhook(reportViolation),
      reportViolation,
    };
    this.#gateways = this.#startGateways();
    this.#auditor = this.#startAudit();
  }

  isConverged(): boolean {
    return this.#isDone;
  }

  check(): void {
    const { history } = this.#context;
    const problem = history.findViolation();
    if (problem !== undefined) this.#simulation.reportViolation(problem);
    const counters = Array.from(history.counts, ([what, count]) => `${count} ${what}`);
    this.#simulation.recordSummary(counters);
  }

  #startGateways(): readonly SimNode[] {
    const simulation = this.#simulation;
    const gatewayCount = simulation.choose("gateways", 2, 4);
    const clientCount = simulation.choose("clients per gateway", 2, 6);
    const perSecond = simulation.choose("requests / s", 20, 80);
    const options = {
      ...this.#context,
      backend: this.#backend,
      clientCount,
      thinkMsMean: (1_000 * gatewayCount * clientCount) / perSecond,
      collectMsMean: 10_000 / simulation.choose("collections / 10 s", 2, 20),
      splitMsMean: 10_000 / simulation.choose("splits / 10 s", 2, 20),
      onReady: () => this.#startFaults(),
      isOver: simulation.isHealed,
    };
    return Array.from({ length: gatewayCount }, (_, index) =>
      this.#clients.start(`client.gateway${index + 1}`, (env, onFinished) =>
        runGateway(env, { ...options, onFinished }),
      ),
    );
  }

  #startAudit(): SimNode {
    const boot = (env: SimEnv<never>): Promise<void> =>
      runAudit(env, {
        ...this.#context,
        backend: this.#backend,
        whyBusy: () => this.#clients.whyBusy(),
        jumpClocks: (durationMs) => this.#jumpClocks(durationMs),
        onDone: () => {
          this.#isDone = true;
        },
      });
    const name = peerName("client.inventory");
    return this.#simulation.process<never>({ name, streams: this.#streams, boot });
  }

  /** Starts this scenario's own faults, once the buckets exist. */
  #startFaults(): void {
    if (this.#hasStartedFaults) return;
    this.#hasStartedFaults = true;
    this.#simulation.repeatFault(GATEWAY_FAULT_MS_MEAN, this.#injectGatewayFault);
    this.#simulation.repeatFault(CLOCK_JUMP_MS_MEAN, this.#injectClockJump);
    const names = this.#gateways.map(({ name }) => name);
    this.#backend.startFaults(names);
  }

  /** Crashes or pauses a random gateway. */
  readonly #injectGatewayFault = (): void => {
    const { prng, scheduler } = this.#simulation;
    const node = randomPick(prng, this.#gateways);
    const isCrash = randomChance(prng, 0.6);
    if (isCrash) node.crash(randomChance(prng, 0.5) ? "reset" : "silence");
    else {
      node.stop();
      // Make the pause long enough for the intents of the gateway's uploads to expire.
      if (randomChance(prng, 0.5)) this.#jumpClocksWithinLimit(LONG_PAUSE_MS);
    }
    scheduler.after(randomExponential(prng, DOWNTIME_MS_MEAN), () => {
      if (isCrash) node.start();
      else node.resume();
    });
  };

  /** Advances wall time, to trigger the timeouts for uploads, splits and deferred deletes. */
  readonly #injectClockJump = (): void => {
    this.#jumpClocksWithinLimit(randomBetween(this.#simulation.prng, 1, 15) * MINUTE_MS);
  };

  #jumpClocksWithinLimit(durationMs: number): void {
    if (this.#clockOffsetMs + durationMs <= MAX_CLOCK_OFFSET_MS) this.#jumpClocks(durationMs);
  }

  #jumpClocks(durationMs: number): void {
    this.#clockOffsetMs += durationMs;
    this.#backend.setClockOffset(this.#clockOffsetMs);
    for (const node of [...this.#gateways, this.#auditor]) node.jumpWallClock(this.#clockOffsetMs);
  }
}
