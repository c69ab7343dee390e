/**
 * The `cluster` scenario: monitors, a controller, OSDs, an operator and clients, under all faults.
 * It checks that:
 *
 * - the history of each object is linearizable, including responses from partitioned primaries
 *   (object-history.ts);
 * - no acknowledged write or delete is lost, because the history ends with a read of every object;
 * - each acknowledgement is backed by synced data when it is sent (durability.ts);
 * - no stale primary serves reads (primary-checker.ts);
 * - after healing, every PG becomes active and clean, with identical replicas (audit.ts).
 */

import { peerName } from "../../../cluster/base/ids.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import { OBJECT_CLASSES } from "../../../osd/daemon/object-classes.ts";
import { isMutation } from "../../../osd/op/plan.ts";
import { startMonitors } from "../controller/daemons.ts";
import type { SimEnv, SimNode } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { FAULTS, type Fault } from "../engine/swarm.ts";
import { AppliedLog } from "../monitor/applied-log.ts";
import { addressOf } from "../monitor/member.ts";
import { runAudit } from "./audit.ts";
import { runClient } from "./client.ts";
import type { OsdNode } from "./daemons.ts";
import { CONTROLLER, startController, startOsds } from "./daemons.ts";
import { DurabilityChecker } from "./durability.ts";
import { ObjectHistory } from "./object-history.ts";
import { runOperator } from "./operator.ts";
import { type OsdFault, OsdNemesis } from "./osd-nemesis.ts";
import { PrimaryChecker } from "./primary-checker.ts";

/**
 * Generic corruption faults are off: osd-nemesis.ts corrupts one OSD only, and the `monitors`
 * scenario covers monitor disks.
 */
const EXCLUDED_FAULTS: readonly Fault[] = ["bit-flips", "bit-rot", "lost-record"];
const MAX_SEGMENT_BYTES = 64 << 10;
const POOL = "data";
/** Recovery and scrub requests to count in the run's summary line. */
const COUNTED_REQUESTS = ["activate", "push", "backfillProgress", "scrub"] as const;

const SCRUB_INTERVAL_MS = 4_000;

export function cluster(): Scenario {
  return {
    name: "cluster",
    description: "a full cluster with OSDs and clients",
    tolerates: FAULTS.filter((fault) => !EXCLUDED_FAULTS.includes(fault)),
    faultyMs: { min: 10_000, max: 24_000 },
    // With more frequent faults, the cluster would rarely serve any requests.
    intervalMs: { min: 1_000, max: 12_000 },
    // The 10% margin on read leases is designed for clock rates that differ by at most 2%.
    driftPpm: [100, 1_000, 10_000],
    build: (simulation) => new Cluster(simulation),
  };
}

class Cluster implements Workload {
  readonly #simulation: Simulation;
  readonly #streams: SimStreamNetwork;
  readonly #coordinator: string;
  readonly #history: ObjectHistory;
  readonly #primaries: PrimaryChecker;
  readonly #durability: DurabilityChecker;
  readonly #osdNodes: ReadonlyMap<OsdNode, SimNode>;
  readonly #nemesis: OsdNemesis;
  /** Clients that are still issuing operations. */
  readonly #busy = new Set<string>();
  #isOver = false;
  #isAudited = false;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
    const reportViolation = (reason: string): void => simulation.reportViolation(reason);
    this.#history = new ObjectHistory(reportViolation);
    this.#primaries = new PrimaryChecker({
      reportViolation,
      isMutation: (message) =>
        message.type === "operate" && isMutation(message.steps, OBJECT_CLASSES),
    });
    const maxSegmentBytes = MAX_SEGMENT_BYTES;
    this.#streams = simulation.streamNetwork({
      maxSegmentBytes,
      resetsOnReboot: true,
    });
    const monitors = [1, 2, 3];
    this.#coordinator = monitors.map(addressOf).join(",");
    startMonitors(simulation, {
      streams: this.#streams,
      members: monitors,
      appliedLog: new AppliedLog(reportViolation, { hasTokens: false }),
    });
    startController(simulation, { streams: this.#streams, coordinator: this.#coordinator });
    // With size 2 and min_size 1, an acknowledged write may be on one disk only, so disk loss is
    // not injected.
    const size = simulation.choose("replicas", 1, 3) === 1 ? 2 : 3;
    const kinds = this.#drawOsdFaults(size === 2);
    this.#osdNodes = this.#startOsds(kinds);
    this.#durability = new DurabilityChecker(this.#osdNodes, reportViolation);
    const [faultyOsd] = this.#osdNodes.keys();
    if (faultyOsd === undefined) throw new Error("the cluster has no OSDs");
    const clientCount = simulation.choose("clients", 1, 3);
    const clients = Array.from({ length: clientCount }, (_, index) => `client.${index + 1}`);
    this.#nemesis = new OsdNemesis({
      simulation,
      streams: this.#streams,
      kinds,
      processes: this.#osdNodes,
      clients: clients.map(peerName),
      coordinators: [...monitors.map(monitorName), CONTROLLER],
      faultyOsd,
      isOver: () => this.#isOver,
    });
    this.#nemesis.start();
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
    for (const osdNode of this.#osdNodes.keys()) osdNode.usedRatio = 0;
  }

  isConverged(): boolean {
    return this.#isAudited;
  }

  check(): void {
    const hasFullDisks = this.#simulation.hasFault("full-disk");
    for (const problem of this.#history.violations({ hasFullDisks })) {
      this.#simulation.reportViolation(problem);
    }
    const { scheduler, trace } = this.#simulation;
    const { callCount, unknownCount, errorCounts } = this.#history;
    const done = [
      `${callCount} operations, ${unknownCount} unknown`,
      ...[...errorCounts].map(([code, count]) => `${count} ${code}`),
      ...COUNTED_REQUESTS.map((type) => `${this.#primaries.requestCounts.get(type) ?? 0} ${type}`),
      `${this.#durability.checkCount} durability checks`,
      `${this.#nemesis.tornWriteCount} torn writes`,
      `${this.#nemesis.rotCount} corruptions`,
      `${Number(this.#nemesis.hasReplaced)} replaced`,
    ];
    trace.record(scheduler.nowMs, "sim", "done", done.join(", "));
  }

  #drawOsdFaults(hasMinSizeOne: boolean): readonly OsdFault[] {
    const simulation = this.#simulation;
    const kinds: OsdFault[] = [];
    if (simulation.hasFault("partition")) kinds.push("osdPartition", "isolation", "gray");
    if (simulation.hasFault("crash"))
      kinds.push("outage", "flapping", "staggeredCrash", "tornWrite");
    if (simulation.hasFault("full-disk")) kinds.push("full");
    if (hasMinSizeOne) return kinds;
    if (simulation.choose("replacement", 0, 1) === 1) kinds.push("replacement");
    if (simulation.choose("rot", 0, 1) === 1) kinds.push("rot");
    return kinds;
  }

  #startOsds(kinds: readonly OsdFault[]): ReadonlyMap<OsdNode, SimNode> {
    return startOsds(this.#simulation, {
      streams: this.#streams,
      coordinator: this.#coordinator,
      scrubInterval: kinds.includes("rot") ? SCRUB_INTERVAL_MS : 0,
      wrapHandler: (osdNode, handler) =>
        this.#primaries.wrapHandler(osdNode, this.#durability.checkResponses(osdNode, handler)),
      onSend: (osdNode, message) => this.#durability.checkSent(osdNode, message),
      onCorruptStore: (osdNode, error) => this.#onCorruptStore(osdNode, error),
    });
  }

  /** Replaces the disk if its corruption was injected. Any other corruption is a violation. */
  #onCorruptStore(osdNode: OsdNode, error: Error): void {
    if (this.#nemesis.rotCount > 0 && osdNode === [...this.#osdNodes.keys()][0]) {
      this.#nemesis.replaceDisk();
    } else
      this.#simulation.reportViolation(
        `osd.${osdNode.osd} reports corruption on a healthy disk: ${error.message}`,
      );
  }

  #startOperator(pool: CommandOf<"poolCreate">): void {
    const thinkMsMean = this.#simulation.choose("operator / s", 1, 10) * 1_000;
    this.#start("client.operator", (env, onFinished) =>
      runOperator(env, {
        coordinator: this.#coordinator,
        osds: [...this.#osdNodes.keys()].map(({ osd }) => osd),
        pools: [pool],
        thinkMsMean,
        isOver: () => this.#isOver,
        onFinished,
      }),
    );
  }

  #startClients(clients: readonly string[]): void {
    const simulation = this.#simulation;
    const objectCount = simulation.choose("objects", 2, 24);
    const objects = Array.from({ length: objectCount }, (_, index) => `object${index}`);
    const workerCount = simulation.choose("workers", 1, 4);
    const perSecond = simulation.choose("bursts / s", 5, 40);
    const thinkMsMean = (1_000 * clients.length * workerCount) / perSecond;
    const shared = {
      coordinator: this.#coordinator,
      poolName: POOL,
      objects,
      history: this.#history,
    };
    const isOver = (): boolean => this.#isOver;
    for (const client of clients) {
      this.#start(client, (env, onFinished) =>
        runClient(env, { ...shared, workerCount, thinkMsMean, isOver, onFinished }),
      );
    }
    const boot = (env: SimEnv<never>): Promise<void> =>
      runAudit(env, {
        ...shared,
        osdNodes: [...this.#osdNodes.keys()],
        isOver,
        whyBusy: () => this.#whyBusy(),
        hasBitRot: () => this.#nemesis.rotCount > 0,
        reportViolation: (reason) => simulation.reportViolation(reason),
        done: () => {
          this.#isAudited = true;
        },
      });
    simulation.process<never>({ name: peerName("client.audit"), streams: this.#streams, boot });
  }

  #whyBusy(): string | undefined {
    if (!this.#isOver) return "faults are still being injected";
    const [busy] = this.#busy;
    return busy && `${busy} has not finished`;
  }

  /** Starts a client process that must finish before the audit begins. */
  #start(text: string, run: (env: SimEnv<never>, onFinished: () => void) => Promise<void>): void {
    const name = peerName(text);
    this.#busy.add(name);
    const boot = async (env: SimEnv<never>): Promise<void> => {
      this.#busy.add(name);
      await run(env, () => this.#busy.delete(name));
    };
    this.#simulation.process<never>({ name, streams: this.#streams, boot });
  }
}
