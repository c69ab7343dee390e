/** The actions of the cluster's owner, and what the owner may expect after them. */
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { randomPick } from "../../../cluster/base/prng.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf, pgMappingOf } from "../../../cluster/map/pg-interval.ts";
import { formatPgState } from "../../../cluster/map/pg-state.ts";
import type { Command } from "../../../cluster/message/command.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { buildPgStat } from "../../../osd/daemon/pg-status.ts";
import { findReplicaDifference, whyNotClean } from "../cluster/audit.ts";
import { pgsOf, sendCommand, withRetry } from "../controller/daemons.ts";
import { type SimEnv, sleep } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { ModelClient } from "./client.ts";
import type { CopyChecker } from "./copies.ts";
import {
  estimateAsPlaced,
  estimateByWeight,
  hasRingWithoutMargin,
  isFitting,
  type Layout,
  measureData,
} from "./fit.ts";
import type { Disk, Hardware } from "./hardware.ts";
import type { Kind } from "./model.ts";
import { RebuildChecker } from "./rebuild.ts";
import type { Workload } from "./workload.ts";

const POLL_MS = 250;
/** The time that the cluster has to reach a state without help. */
const DEADLINE_MS = 45_000;
const MAX_FILL_MS = 20_000;
const RECLAIM_MS = 2_000;
/** After this time, a rebuild has copied everything that its targets accept. */
const REBUILD_MS = 5_000;

/** The states that a run can reach, for its summary. */
export const DANGERS = [
  "full returns by log",
  "full returns by backfill",
  "additions while degraded and full",
  "rebuilds without room",
  "rebuilds that stop early",
  "endings that did not fit",
] as const;
export type Danger = (typeof DANGERS)[number];

export interface OwnerOptions {
  readonly simulation: Simulation;
  readonly env: SimEnv<never>;
  readonly coordinator: ZooKeeperClient;
  readonly cluster: ClusterClient;
  readonly hardware: Hardware;
  readonly client: ModelClient;
  readonly workload: Workload;
  readonly copies: CopyChecker;
  readonly drawDiskBytes: () => number;
}

export class Owner {
  readonly dangers = new Set<Danger>();
  readonly #options: OwnerOptions;
  readonly #markedOut = new Set<Disk>();

  constructor(options: OwnerOptions) {
    this.#options = options;
  }

  get isDegraded(): boolean {
    return this.#options.hardware.stopped.length > 0;
  }

  /** The share of the fullest running disk that the data needs. */
  get neededRatio(): number {
    return estimateAsPlaced(this.#layout);
  }

  /** Writes until an OSD stays full, although it has had the time to reclaim its garbage. */
  async fill(mix?: readonly Kind[]): Promise<void> {
    const { env, workload, hardware } = this.#options;
    const endMs = env.clock.nowMs() + MAX_FILL_MS;
    let hadRoomAtMs = env.clock.nowMs();
    this.#log("filling");
    await workload.fill(() => {
      const nowMs = env.clock.nowMs();
      if (!hardware.running.some((disk) => this.#isFull(disk))) hadRoomAtMs = nowMs;
      return nowMs > endMs || nowMs > hadRoomAtMs + RECLAIM_MS;
    }, mix);
  }

  /** Writes until the data would take this share of the fullest disk. */
  async fillTo(ratio: number): Promise<void> {
    const { env, workload } = this.#options;
    const endMs = env.clock.nowMs() + MAX_FILL_MS;
    this.#log(`filling to ${ratio}`);
    await workload.fill(() => env.clock.nowMs() > endMs || this.neededRatio > ratio);
  }

  /**
   * Crashes a disk, of the preferred kind if there is one, or its whole host. Only one host has
   * stopped disks at a time.
   */
  async stop(what: "host" | "disk", prefer: "full" | "paired" | "any"): Promise<void> {
    const { env, hardware, client } = this.#options;
    const host = hardware.stopped[0]?.host;
    const candidates = hardware.running.filter((disk) => host === undefined || disk.host === host);
    if (candidates.length === 0) return;
    const isPreferred = (disk: Disk): boolean =>
      prefer === "paired"
        ? candidates.some((other) => other !== disk && other.host === disk.host)
        : prefer === "full" && this.#isFull(disk);
    const preferred = candidates.filter(isPreferred);
    const chosen = randomPick(env.prng, preferred.length > 0 ? preferred : candidates);
    const disks =
      what === "host" ? candidates.filter((each) => each.host === chosen.host) : [chosen];
    this.#log(`stopping ${formatDisks(disks)}`);
    const mode = randomPick(env.prng, ["reset", "silence"] as const);
    for (const disk of disks) hardware.stop(disk, mode);
    await this.#waitFor(() =>
      disks.some(({ osd }) => client.map.osds.get(osd)?.up) ? "a stopped OSD is up" : undefined,
    );
  }

  async startAll(): Promise<void> {
    const { hardware, copies } = this.#options;
    const disks = hardware.stopped;
    if (disks.length === 0) return;
    this.#log(`starting ${formatDisks(disks)}`);
    const hasFreedSpace = isFitting(this.#layout);
    for (const disk of disks) {
      if (hasFreedSpace && this.#isFull(disk))
        for (const way of copies.listCatchUps(disk)) this.dangers.add(`full returns by ${way}`);
      hardware.start(disk);
    }
    await this.waitUntilUp();
  }

  /** Adds a disk to each running host, or to one of them. */
  async addDisks(where: "each host" | "one host"): Promise<void> {
    const { env, hardware, drawDiskBytes } = this.#options;
    const { running, stopped } = hardware;
    if (stopped.length > 0 && running.some((disk) => this.#isFull(disk)))
      this.dangers.add("additions while degraded and full");
    const hosts = [...new Set(running.map(({ host }) => host))];
    const chosen = where === "each host" ? hosts : [randomPick(env.prng, hosts)];
    this.#log(`adding disks to ${chosen.join(", ")}`);
    for (const host of chosen) hardware.addDisk(host, drawDiskBytes());
    await this.waitUntilUp();
  }

  /** Marks the stopped disks out, or else one that runs. */
  async markOut(): Promise<void> {
    const { env, hardware } = this.#options;
    if (this.#markedOut.size > 0) return;
    const { running, stopped } = hardware;
    const disks = stopped.length > 0 ? stopped : [randomPick(env.prng, running)];
    const osds = disks.map(({ osd }) => osd);
    this.#log(`marking out ${formatDisks(disks)}`);
    const response = await this.#send({ type: "osdOut", osds, reduceRedundancy: undefined });
    // The controller refuses a mark-out that would endanger a pool.
    if (response.type !== "commandDone") return;
    for (const disk of disks) this.#markedOut.add(disk);
    await this.#options.cluster.waitForEpoch(response.epoch);
    const needsMoreRoom = this.neededRatio > this.#options.client.map.ratios.full;
    if (needsMoreRoom && !running.some((disk) => this.#isFull(disk)))
      this.dangers.add("rebuilds without room");
  }

  /** Stops a disk and marks it out while these ratios apply, and checks the rebuild (invariant O27). */
  async expectLimitedRebuild(limits: { nearfull: number; backfillfull: number }): Promise<void> {
    const { env, client, simulation } = this.#options;
    const { ratios } = client.map;
    await this.#waitForChanges();
    await this.#setRatios({ ...ratios, ...limits });
    await this.stop("disk", "paired");
    const rebuild = new RebuildChecker(() => this.#layout);
    await this.markOut();
    await sleep(env, REBUILD_MS);
    await this.#waitFor(() => rebuild.findWaitingPg());
    const excess = rebuild.findExcess();
    if (excess !== undefined)
      simulation.reportViolation(`${excess}\n\n${await this.describeSpace()}`);
    if (rebuild.overloadedDisks.length > 0) this.dangers.add("rebuilds that stop early");
    await this.#setRatios(ratios);
  }

  async #setRatios(ratios: OsdMap["ratios"]): Promise<void> {
    const response = await this.#send({ type: "ratiosSet", ...ratios });
    if (response.type !== "commandDone") throw new Error(`ratiosSet failed with ${response.type}`);
    await this.#options.cluster.waitForEpoch(response.epoch);
  }

  async markIn(): Promise<void> {
    if (this.#markedOut.size === 0) return;
    const disks = [...this.#markedOut];
    this.#markedOut.clear();
    this.#log(`marking in ${formatDisks(disks)}`);
    const response = await this.#send({ type: "osdIn", osds: disks.map(({ osd }) => osd) });
    if (response.type !== "commandDone") throw new Error(`osdIn failed with ${response.type}`);
    await this.#options.cluster.waitForEpoch(response.epoch);
  }

  waitUntilUp(): Promise<void> {
    const { hardware, client } = this.#options;
    return this.#waitFor(() => {
      const down = hardware.running.filter(
        ({ osd, running }) => !running?.osd.isUp || !client.map.osds.get(osd)?.up,
      );
      return down.length > 0 ? `${formatDisks(down)} must boot` : undefined;
    });
  }

  waitUntilClean(): Promise<void> {
    return this.#waitFor(() => whyNotClean(this.#options.hardware.disks));
  }

  /** If the data fits on the running disks, each PG that has `min_size` of them must take a write. */
  async expectWritableIfFitting(): Promise<void> {
    const { client } = this.#options;
    const hasMinSize = (pg: PgId): boolean => {
      const { up, minSize } = assertDefined(pgMappingOf(client.map, pg), "a mapping");
      return membersOf(up).length >= minSize;
    };
    const pgs = [...pgsOf(client.map)].filter(hasMinSize);
    await this.#writeToEach(pgs, () => !isFitting(this.#layout));
  }

  /**
   * Brings all disks back. If the data fits, the cluster must then become clean and writable by
   * itself. Otherwise it must do so once clients have deleted enough.
   */
  async expectRecovery(): Promise<void> {
    const { client, workload } = this.#options;
    await this.startAll();
    await this.markIn();
    while (!(await this.#recoverIfFitting())) {
      this.dangers.add("endings that did not fit");
      this.#log("deleting, because the data does not fit");
      await this.#waitForChanges();
      await client.resolveUnknown();
      await workload.delete(0.15);
      await this.#waitForChanges();
    }
    await client.verifyAll();
  }

  /** Returns false as soon as the data does not fit, which a change of placement can cause. */
  async #recoverIfFitting(): Promise<boolean> {
    const { client, hardware, simulation } = this.#options;
    const { disks } = hardware;
    const currentMap = () => assertDefined(disks[0]?.running, "osd.0").osd.map;
    const isTooLarge = () => !isFitting(this.#layout);
    if (!(await this.#writeToEach([...pgsOf(client.map)], isTooLarge))) return false;
    const doesNotFit = () => isTooLarge() || hasRingWithoutMargin(this.#layout);
    for (;;) {
      await this.#waitFor(() =>
        doesNotFit() ? undefined : (whyNotClean(disks) ?? findStray(disks) ?? this.#whyBusy()),
      );
      if (doesNotFit()) return false;
      const map = currentMap();
      const difference = await findReplicaDifference(map, disks);
      if (difference === undefined) return true;
      // The balancer can move a PG during the comparison.
      if (map === currentMap()) simulation.reportViolation(difference);
    }
  }

  /** Returns false if it gave up because `isExcused` returned true. */
  async #writeToEach(pgs: readonly PgId[], isExcused: () => boolean): Promise<boolean> {
    const { env, client, workload } = this.#options;
    const unwritten = new Set(pgs);
    let isOver = false;
    const write = async (pg: PgId): Promise<void> => {
      while (!isOver) {
        const outcome = await client.apply(client.nameObjectIn(pg), workload.changes.writeWhole(1));
        if (outcome === "done") return void unwritten.delete(pg);
        await sleep(env, 4 * POLL_MS);
      }
    };
    if (isExcused()) return false;
    for (const pg of pgs) write(pg).catch(env.exit);
    await this.#waitFor(() => {
      if (unwritten.size === 0 || isExcused()) return undefined;
      return `PGs ${[...unwritten].map(formatPgId).join(", ")} take no writes`;
    });
    isOver = true;
    return unwritten.size === 0;
  }

  #waitForChanges(): Promise<void> {
    return this.#waitFor(() => this.#whyBusy());
  }

  #whyBusy(): string | undefined {
    return this.#options.client.inFlightCount > 0 ? "changes are in flight" : undefined;
  }

  /** Waits until `whyNot` returns undefined, and fails the run at the deadline. */
  async #waitFor(whyNot: () => string | undefined): Promise<void> {
    const { env, simulation } = this.#options;
    const endMs = env.clock.nowMs() + DEADLINE_MS;
    for (let reason = whyNot(); reason !== undefined; reason = whyNot()) {
      if (env.clock.nowMs() > endMs)
        simulation.reportLivenessFailure(`${reason}\n\n${await this.describeSpace()}`);
      await sleep(env, POLL_MS);
    }
  }

  async describeSpace(): Promise<string> {
    const { hardware, client } = this.#options;
    const layout = this.#layout;
    const lines = [`the data needs ${percent(estimateByWeight(layout))} of a disk by weight`];
    lines.push(...hardware.running.flatMap(describeUncleanPgs));
    for (const disk of hardware.disks) {
      const space = await disk.running?.store.space();
      const used = space ? `${percent(space.usedBytes / space.totalBytes)} used` : "stopped";
      const garbage = percent((space?.garbageBytes ?? 0) / disk.bytes);
      const needed = percent(estimateAsPlaced({ ...layout, disks: [disk] }));
      const { fullness } = client.map.osds.get(disk.osd) ?? {};
      lines.push(
        `${formatDisks([disk])}: ${used}, ${garbage} garbage, ${needed} needed, ${fullness}`,
      );
      const copies = [...(disk.running?.osd.pgs ?? [])].map(({ local }) => {
        const share = percent(measureData(layout, local.pg) / disk.bytes);
        return `${local.name} (${share}${local.info.lastBackfill ? ", incomplete" : ""})`;
      });
      lines.push(`  ${copies.sort().join(", ")}`);
    }
    return lines.join("\n");
  }

  get #layout(): Layout {
    const { client, hardware } = this.#options;
    return { map: client.map, objects: client.objects, disks: hardware.running };
  }

  #isFull({ osd }: Disk): boolean {
    return this.#options.client.map.osds.get(osd)?.fullness === "full";
  }

  #send(command: Command) {
    const { env, coordinator } = this.#options;
    return withRetry(env, () => sendCommand(env, coordinator, command));
  }

  #log(action: string): void {
    this.#options.env.log.info(action);
  }
}

function describeUncleanPgs({ running }: Disk): string[] {
  return [...(running?.osd.pgs ?? [])].flatMap(({ local, primary }) => {
    if (primary === undefined || primary.isClean) return [];
    const { up, acting } = primary.interval.mapping;
    const { state } = buildPgStat({ local, primary, isCreating: false });
    return `PG ${local.name} is ${formatPgState(state)}, up [${up.osds}], acting [${acting.osds}]`;
  });
}

function findStray(disks: readonly Disk[]): string | undefined {
  for (const { osd, running } of disks)
    for (const { isLeaving, local } of running?.osd.pgs ?? [])
      if (isLeaving) return `osd.${osd} still has a copy of PG ${local.name}`;
  return undefined;
}

function formatDisks(disks: readonly Disk[]): string {
  return disks.map(({ osd, host }) => `osd.${osd} (${host})`).join(", ");
}

function percent(ratio: number): string {
  return `${Math.round(ratio * 100)} %`;
}
