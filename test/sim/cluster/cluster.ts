/**
 * The `cluster` scenario: monitors, a controller, OSDs, an operator and clients, under all faults.
 * It checks that:
 *
 * - the history of each object is linearizable, including responses from partitioned primaries
 *   (object-history.ts);
 * - listings agree with that history (lister.ts);
 * - no acknowledged write or delete is lost, because the history ends with a read of every object;
 * - each acknowledgement is backed by synced data when it is sent (durability.ts);
 * - no stale primary serves reads (primary-checker.ts);
 * - after healing, every PG becomes active and clean, with identical replicas (audit.ts).
 *
 * With even seeds, and with all seeds of `cluster-files`, the OSDs run the on-disk store on a
 * simulated file system. Otherwise their extents and journal are in a KvStore.
 *
 * In the `splits` scenario, the operator also raises pg_num several times. The `erasure` scenario
 * does the same with an erasure-coded pool.
 */

import { OPERATION_TIMEOUT_MS } from "../../../client/cluster-client.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import { countActivities } from "../../osd/store/sim-platform.ts";
import { poolCreateCommand, startMonitors } from "../controller/daemons.ts";
import type { SimEnv, SimNode } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { FAULTS_EXCEPT_CORRUPTION } from "../engine/swarm.ts";
import { clientAddressOf } from "../monitor/member.ts";
import { runAudit } from "./audit.ts";
import { ClientGroup, runClient } from "./client.ts";
import {
  CONTROLLER,
  CONTROLLER_SETTINGS,
  type OsdNode,
  openFileStore,
  startController,
  startOsds,
} from "./daemons.ts";
import { DurabilityChecker } from "./durability.ts";
import { allowUnfoundInListings, runLister } from "./lister.ts";
import { ObjectHistory } from "./object-history.ts";
import { runOperator } from "./operator.ts";
import { type OsdFault, OsdNemesis } from "./osd-nemesis.ts";
import { PrimaryChecker } from "./primary-checker.ts";

const POOL = "data";
/** Recovery and scrub requests to count in the run's summary line. */
const COUNTED_REQUESTS = [
  "activate",
  "push",
  "backfillProgress",
  "scrub",
  "requestVerification",
] as const;

const SCRUB_INTERVAL_MS = 4_000;

export function cluster({ hasSplits = false, isErasureCoded = false } = {}): Scenario {
  const name = hasSplits ? "splits" : "cluster";
  const pgs = isErasureCoded ? "erasure-coded PGs" : "PGs";
  return {
    name: isErasureCoded ? "erasure" : name,
    description: `a full cluster with OSDs and clients${hasSplits ? `, whose ${pgs} split` : ""}`,
    // OsdNemesis corrupts a single OSD, and the `monitors` scenario covers monitor disks.
    tolerates: FAULTS_EXCEPT_CORRUPTION,
    faultPhaseMs: { min: 10_000, max: 24_000 },
    // With more frequent faults, the cluster would rarely serve any requests.
    intervalMs: { min: hasSplits ? 3_000 : 1_000, max: 12_000 },
    // The 10% margin on read leases is designed for clock rates that differ by at most 2%.
    driftPpm: [100, 1_000, 10_000],
    build: (simulation) => {
      const hasFiles = !hasSplits && simulation.seed % 2 === 0;
      return new Cluster(simulation, { hasSplits, isErasureCoded, hasFiles });
    },
  };
}

export function clusterOnFiles(): Scenario {
  return {
    ...cluster(),
    name: "cluster-files",
    description: "a full cluster whose OSDs always run the on-disk store",
    build: (simulation) => new Cluster(simulation, { hasFiles: true }),
  };
}

class Cluster implements Workload {
  readonly #simulation: Simulation;
  readonly #hasSplits: boolean;
  readonly #streams: SimStreamNetwork;
  readonly #coordinator: string;
  readonly #history: ObjectHistory;
  readonly #primaries: PrimaryChecker;
  readonly #durability: DurabilityChecker;
  readonly #osdNodes: ReadonlyMap<OsdNode, SimNode>;
  readonly #nemesis: OsdNemesis;
  readonly #clients: ClientGroup;
  readonly #activities = new Map<string, number>();
  #isAudited = false;

  constructor(
    simulation: Simulation,
    { hasSplits = false, isErasureCoded = false, hasFiles = false },
  ) {
    this.#hasSplits = hasSplits;
    this.#simulation = simulation;
    const { reportViolation } = simulation;
    this.#history = new ObjectHistory(reportViolation);
    this.#primaries = new PrimaryChecker(reportViolation);
    this.#streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10, resetsOnReboot: true });
    this.#clients = new ClientGroup(simulation, this.#streams);
    // Monitors take most of the simulation's time, and have no part in a split.
    const monitors = hasSplits ? [1] : [1, 2, 3];
    this.#coordinator = monitors.map(clientAddressOf).join(",");
    startMonitors(simulation, this.#streams, monitors);
    // With so few PGs, the default limit would move them one at a time.
    const settings = { ...CONTROLLER_SETTINGS, ...(hasSplits && { maxMisplacedRatio: 0.5 }) };
    startController(
      simulation,
      { streams: this.#streams, coordinator: this.#coordinator },
      settings,
    );
    // With size 2 and min_size 1, an acknowledged write may be on one disk only, so disk loss is
    // not injected.
    const size = simulation.choose("replicas", 1, 3) === 1 ? 2 : 3;
    const kinds = this.#drawOsdFaults(size === 2 && !isErasureCoded);
    this.#osdNodes = this.#startOsds(kinds, hasFiles);
    if (hasFiles)
      for (const { disk } of this.#osdNodes.values()) countActivities(disk.files, this.#activities);
    this.#durability = new DurabilityChecker(this.#osdNodes, reportViolation);
    const clientCount = simulation.choose("clients", 1, 3);
    const clients = Array.from({ length: clientCount }, (_, index) => `client.${index + 1}`);
    this.#nemesis = new OsdNemesis({
      simulation,
      streams: this.#streams,
      kinds,
      processes: this.#osdNodes,
      clients: clients.map(peerName),
      coordinators: [...monitors.map(monitorName), CONTROLLER],
    });
    this.#nemesis.start();
    const pool = poolCreateCommand(POOL, simulation.choose("PGs", 1, hasSplits ? 3 : 8), size);
    const erasure = isErasureCoded && { k: 2, m: simulation.choose("m", 1, 2) };
    this.#startOperator(erasure ? { ...pool, size: undefined, minSize: undefined, erasure } : pool);
    this.#startClients(clients, isErasureCoded, hasFiles);
  }

  finish(): void {
    for (const osdNode of this.#osdNodes.keys()) osdNode.usedRatio = 0;
  }

  isConverged(): boolean {
    return this.#isAudited;
  }

  /** A reverted write ends only when its client times out (invariant O8). */
  extraConvergeMs(): number {
    return this.#history.hasRevertedCalls ? OPERATION_TIMEOUT_MS : 0;
  }

  check(): void {
    const hasFullDisks = this.#simulation.hasFault("full-disk");
    for (const problem of this.#history.violations({ hasFullDisks })) {
      this.#simulation.reportViolation(problem);
    }
    const { callCount, unknownCount, errorCounts } = this.#history;
    this.#simulation.recordSummary([
      `${callCount} operations, ${unknownCount} unknown`,
      ...[...errorCounts].map(([code, count]) => `${count} ${code}`),
      ...COUNTED_REQUESTS.map((type) => `${this.#primaries.requestCounts.get(type) ?? 0} ${type}`),
      `${this.#history.listingCount} listings`,
      `${this.#primaries.splitCount} splits served`,
      `${this.#durability.checkCount} durability checks`,
      `${this.#nemesis.tornWriteCount} torn writes`,
      `${this.#nemesis.interruptedStartCount} interrupted starts`,
      ...[...this.#activities].map(([name, count]) => `${count} ${name}`),
      `${this.#nemesis.rotCount} corruptions`,
      `${Number(this.#nemesis.hasReplaced)} replaced`,
    ]);
  }

  #drawOsdFaults(canActivateOne: boolean): readonly OsdFault[] {
    const simulation = this.#simulation;
    const kinds: OsdFault[] = [];
    if (simulation.hasFault("partition")) kinds.push("osdPartition", "isolation", "gray");
    if (simulation.hasFault("crash"))
      kinds.push("outage", "flapping", "staggeredCrash", "tornWrite");
    if (simulation.hasFault("full-disk")) kinds.push("full");
    if (canActivateOne) return kinds;
    if (simulation.choose("replacement", 0, 1) === 1) kinds.push("replacement");
    if (simulation.choose("rot", 0, 1) === 1) kinds.push("rot", "lostRecord");
    return kinds;
  }

  #startOsds(kinds: readonly OsdFault[], hasFiles: boolean): ReadonlyMap<OsdNode, SimNode> {
    return startOsds(this.#simulation, {
      streams: this.#streams,
      coordinator: this.#coordinator,
      ...(hasFiles && { openStore: openFileStore }),
      scrubInterval: kinds.includes("rot") || this.#hasSplits ? SCRUB_INTERVAL_MS : 0,
      wrapHandler: (osdNode, handler) => {
        const inner = allowUnfoundInListings(this.#history, osdNode, handler);
        return this.#primaries.wrapHandler(
          osdNode,
          this.#durability.checkResponses(osdNode, inner),
        );
      },
      onSend: (osdNode, message) => this.#durability.checkSent(osdNode, message),
      onCorruptStore: (osdNode, error) => this.#onCorruptStore(osdNode, error),
    });
  }

  /** Replaces the disk if its corruption was injected. Any other corruption is a violation. */
  #onCorruptStore(osdNode: OsdNode, error: Error): void {
    if (this.#nemesis.rotCount > 0 && osdNode === this.#nemesis.faultyOsd) {
      this.#nemesis.replaceDisk();
    } else
      this.#simulation.reportViolation(
        `osd.${osdNode.osd} reports corruption on a healthy disk: ${error.message}`,
      );
  }

  #startOperator(pool: CommandOf<"poolCreate">): void {
    const maxThinkS = this.#hasSplits ? 3 : 10;
    const thinkMsMean = this.#simulation.choose("operator think s", 1, maxThinkS) * 1_000;
    const maxPgNum = this.#hasSplits ? this.#simulation.choose("maximum PGs", 4, 12) : undefined;
    this.#clients.start("client.operator", (env, onFinished) =>
      runOperator(env, {
        coordinator: this.#coordinator,
        osds: [...this.#osdNodes.keys()].map(({ osd }) => osd),
        pools: [pool],
        maxPgNum,
        thinkMsMean,
        isOver: this.#simulation.isHealed,
        onFinished,
      }),
    );
  }

  #startClients(clients: readonly string[], isErasureCoded: boolean, writesExtents: boolean): void {
    const simulation = this.#simulation;
    const objectCount = simulation.choose("objects", this.#hasSplits ? 8 : 2, 24);
    const objects = Array.from({ length: objectCount }, (_, index) => `object${index}`);
    const workerCount = simulation.choose("workers", 1, 4);
    const perSecond = simulation.choose("bursts / s", 5, 40);
    const thinkMsMean = (1_000 * clients.length * workerCount) / perSecond;
    const shared = {
      coordinator: this.#coordinator,
      poolName: POOL,
      isErasureCoded,
      writesExtents,
      objects,
      history: this.#history,
    };
    const isOver = simulation.isHealed;
    for (const client of clients) {
      this.#clients.start(client, (env, onFinished) =>
        runClient(env, { ...shared, workerCount, thinkMsMean, isOver, onFinished }),
      );
    }
    // A listing applies the primary's journal, which leaves less to replay after a crash.
    if (simulation.choose("listers", 0, 1) === 1) {
      this.#clients.start("client.lister", (env, onFinished) =>
        runLister(env, { ...shared, isOver, onFinished }),
      );
    }
    const boot = (env: SimEnv<never>): Promise<void> =>
      runAudit(env, {
        ...shared,
        osdNodes: [...this.#osdNodes.keys()],
        isOver,
        whyBusy: () => this.#clients.whyBusy(),
        hasBitRot: () => this.#nemesis.rotCount > 0,
        reportViolation: simulation.reportViolation,
        onDone: () => {
          this.#isAudited = true;
        },
      });
    simulation.process<never>({ name: peerName("client.audit"), streams: this.#streams, boot });
  }
}
