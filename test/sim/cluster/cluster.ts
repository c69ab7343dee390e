/**
 * Whole clusters under every fault: monitors, a controller, OSDs with their disks, an operator, and clients that do random
 * compound operations. What must hold:
 *
 * - every object's history is linearizable, also with what cut-off primaries answered (object-history.ts);
 * - so, as every object is read in the end, every acknowledged write is readable then and nothing deleted is back;
 * - every acknowledgement is backed by synced data when it is sent (durability.ts);
 * - no two primaries serve one PG (reign.ts);
 * - some time after the faults every PG is active and clean, and all copies are the same to the byte (audit.ts).
 */
import { peerName } from "../../../cluster/base/ids.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { nameOf } from "../../../monitor/daemon/monitor.ts";
import { OBJECT_CLASSES } from "../../../osd/class/classes.ts";
import { isMutation } from "../../../osd/op/plan.ts";
import { startMonitors } from "../controller/coordination.ts";
import { Journal } from "../monitor/journal.ts";
import { addressOf } from "../monitor/member.ts";
import type { SimEnv, Victim } from "../process.ts";
import type { Scenario, Simulation, Workload } from "../simulation.ts";
import type { SimStreamNetwork } from "../stream-network.ts";
import { FAULTS, type Fault } from "../swarm.ts";
import { runAudit } from "./audit.ts";
import { runClient } from "./client.ts";
import { CONTROLLER, startController, startOsds } from "./daemons.ts";
import { DurabilityChecker } from "./durability.ts";
import { type Hardship, Hardships } from "./hardships.ts";
import { ObjectHistory } from "./object-history.ts";
import { runOperator } from "./operator.ts";
import { Reign } from "./reign.ts";
import type { Seat } from "./seat.ts";

/** What damages disks is dealt to one OSD alone (hardships.ts): monitors have a scenario for it. */
const NOT_TOLERATED: readonly Fault[] = ["bit-flips", "bit-rot", "lost-record"];
const PIECE_BYTES_MAX = 64 << 10;
const POOL = "data";
/** Of what OSDs ask each other, in the last line of a run: how often copies were mended, and how. */
const TOLD = ["activate", "push", "filled", "scrub"] as const;

const SCRUB_INTERVAL_MS = 4_000;

export function cluster(): Scenario {
  return {
    name: "cluster",
    about: "whole clusters with data",
    tolerates: FAULTS.filter((fault) => !NOT_TOLERATED.includes(fault)),
    faultyMs: { min: 10_000, max: 24_000 },
    // Of a whole cluster somebody is always hit; more often, and nothing would ever be served.
    intervalMs: { min: 1_000, max: 12_000 },
    // A lease of an OSD has a margin of a tenth, which is for clocks that differ by a fiftieth at most.
    driftPpm: [100, 1_000, 10_000],
    build: (simulation) => new Cluster(simulation),
  };
}

class Cluster implements Workload {
  readonly #simulation: Simulation;
  readonly #streams: SimStreamNetwork;
  readonly #coordinator: string;
  readonly #history: ObjectHistory;
  readonly #reign: Reign;
  readonly #durability: DurabilityChecker;
  readonly #seats: ReadonlyMap<Seat, Victim>;
  readonly #hardships: Hardships;
  /** Who still changes something. */
  readonly #busy = new Set<string>();
  #isOver = false;
  #isAudited = false;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
    const violated = (reason: string): void => simulation.violated(reason);
    this.#history = new ObjectHistory(violated);
    this.#reign = new Reign({
      violated,
      isMutation: (message) =>
        message.type === "operate" && isMutation(message.steps, OBJECT_CLASSES),
    });
    const pieceBytesMax = PIECE_BYTES_MAX;
    this.#streams = simulation.streamNetwork({ pieceBytesMax, resetsOnReturn: true });
    const monitors = [1, 2, 3];
    this.#coordinator = monitors.map(addressOf).join(",");
    startMonitors(simulation, {
      streams: this.#streams,
      members: monitors,
      journal: new Journal(violated, { hasTokens: false }),
    });
    startController(simulation, { streams: this.#streams, coordinator: this.#coordinator });
    // With one copy left that takes writes, no disk may be lost.
    const size = simulation.choose("copies", 1, 3) === 1 ? 2 : 3;
    const kinds = this.#drawHardships(size === 2);
    this.#seats = this.#startOsds(kinds);
    this.#durability = new DurabilityChecker(this.#seats, violated);
    const [loser] = this.#seats.keys();
    if (loser === undefined) throw new Error("a cluster has OSDs");
    const clientCount = simulation.choose("clients", 1, 3);
    const clients = Array.from({ length: clientCount }, (_, index) => `client.${index + 1}`);
    this.#hardships = new Hardships({
      simulation,
      streams: this.#streams,
      kinds,
      victims: this.#seats,
      clients: clients.map(peerName),
      coordinators: [...monitors.map(nameOf), CONTROLLER],
      loser,
      isOver: () => this.#isOver,
    });
    this.#hardships.start();
    this.#startOperator({
      type: "poolCreate",
      name: POOL,
      pgNum: simulation.choose("PGs", 1, 8),
      size,
      minSize: size - 1,
      rule: undefined,
      application: "",
      confirm: true,
    });
    this.#startClients(clients);
  }

  finish(): void {
    this.#isOver = true;
    for (const seat of this.#seats.keys()) seat.usedRatio = 0;
  }

  isConverged(): boolean {
    return this.#isAudited;
  }

  check(): void {
    const hasFullDisks = this.#simulation.has("full-disk");
    for (const problem of this.#history.problems({ hasFullDisks })) {
      this.#simulation.violated(problem);
    }
    const { scheduler, trace } = this.#simulation;
    const { callCount, unknownCount, refusals } = this.#history;
    const done = [
      `${callCount} operations, ${unknownCount} unknown`,
      ...[...refusals].map(([code, count]) => `${count} ${code}`),
      ...TOLD.map((type) => `${this.#reign.answered.get(type) ?? 0} ${type}`),
      `${this.#durability.checkCount} durability checks`,
      `${this.#hardships.tornWriteCount} torn writes`,
      `${this.#hardships.rotCount} rotten`,
      `${Number(this.#hardships.hasReplaced)} replaced`,
    ];
    trace.record(scheduler.nowMs, "sim", "done", done.join(", "));
  }

  #drawHardships(isFragile: boolean): readonly Hardship[] {
    const simulation = this.#simulation;
    const kinds: Hardship[] = [];
    if (simulation.has("partition")) kinds.push("rift", "island", "gray");
    if (simulation.has("crash")) kinds.push("outage", "flapping", "relay", "tornWrite");
    if (simulation.has("full-disk")) kinds.push("full");
    if (isFragile) return kinds;
    if (simulation.choose("replacement", 0, 1) === 1) kinds.push("replacement");
    if (simulation.choose("rot", 0, 1) === 1) kinds.push("rot");
    return kinds;
  }

  #startOsds(kinds: readonly Hardship[]): ReadonlyMap<Seat, Victim> {
    return startOsds(this.#simulation, {
      streams: this.#streams,
      coordinator: this.#coordinator,
      scrubInterval: kinds.includes("rot") ? SCRUB_INTERVAL_MS : 0,
      heard: (by, handler) => this.#reign.heard(by, this.#durability.checkResponses(by, handler)),
      onSend: (by, message) => this.#durability.checkSent(by, message),
      refused: (by, error) => this.#refused(by, error),
    });
  }

  /** The one whose disk may be damaged gets another one; nobody else has a reason. */
  #refused(seat: Seat, error: Error): void {
    if (this.#hardships.rotCount > 0 && seat === [...this.#seats.keys()][0]) {
      this.#hardships.replace();
    } else
      this.#simulation.violated(`osd.${seat.osd} refuses a disk that is well: ${error.message}`);
  }

  #startOperator(pool: CommandOf<"poolCreate">): void {
    const thinkMsMean = this.#simulation.choose("operator / s", 1, 10) * 1_000;
    this.#start("client.operator", (env, rests) =>
      runOperator(env, {
        coordinator: this.#coordinator,
        osds: [...this.#seats.keys()].map(({ osd }) => osd),
        pools: [pool],
        thinkMsMean,
        isOver: () => this.#isOver,
        rests,
      }),
    );
  }

  #startClients(clients: readonly string[]): void {
    const simulation = this.#simulation;
    const objectCount = simulation.choose("objects", 2, 24);
    const objects = Array.from({ length: objectCount }, (_, index) => `object${index}`);
    const laneCount = simulation.choose("lanes", 1, 4);
    const perSecond = simulation.choose("bursts / s", 5, 40);
    const thinkMsMean = (1_000 * clients.length * laneCount) / perSecond;
    const shared = {
      coordinator: this.#coordinator,
      poolName: POOL,
      objects,
      history: this.#history,
    };
    const isOver = (): boolean => this.#isOver;
    for (const client of clients) {
      this.#start(client, (env, rests) =>
        runClient(env, { ...shared, laneCount, thinkMsMean, isOver, rests }),
      );
    }
    const boot = (env: SimEnv<never>): Promise<void> =>
      runAudit(env, {
        ...shared,
        seats: [...this.#seats.keys()],
        isOver,
        whyNotYet: () => this.#whyNotYet(),
        hasRotten: () => this.#hardships.rotCount > 0,
        violated: (reason) => simulation.violated(reason),
        done: () => {
          this.#isAudited = true;
        },
      });
    simulation.process<never>({ name: peerName("client.audit"), streams: this.#streams, boot });
  }

  #whyNotYet(): string | undefined {
    if (!this.#isOver) return "the faults go on";
    const [busy] = this.#busy;
    return busy && `${busy} has not finished`;
  }

  /** A process that the end has to wait for. */
  #start(text: string, run: (env: SimEnv<never>, rests: () => void) => Promise<void>): void {
    const name = peerName(text);
    this.#busy.add(name);
    const boot = async (env: SimEnv<never>): Promise<void> => {
      this.#busy.add(name);
      await run(env, () => this.#busy.delete(name));
    };
    this.#simulation.process<never>({ name, streams: this.#streams, boot });
  }
}
