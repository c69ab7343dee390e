/** A PgCluster that runs on a simulation's scheduler, with random latencies and a trace. */

import type { OsdId } from "../../../cluster/base/ids.ts";
import type { Log } from "../../../cluster/base/log.ts";
import { randomChance } from "../../../cluster/base/prng.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId } from "../../../cluster/map/pg-id.ts";
import { membersOf, pgMappingOf } from "../../../cluster/map/pg-interval.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { PgCluster, type PgClusterOptions } from "../../osd/pg/pg-cluster.ts";
import type { Simulation } from "../engine/simulation.ts";

const POLL_MS = 50;
/** Stands in for the connection error that a request to a stopped OSD would get. */
const MAX_TIMEOUT_MS = 700;

export class SimPgCluster extends PgCluster {
  readonly #simulation: Simulation;
  /** When the last message on each link arrives. Links preserve order. */
  readonly #arrivalsMs = new Map<string, number>();

  constructor(simulation: Simulation, options: PgClusterOptions) {
    super(options, simulation.scheduler);
    this.#simulation = simulation;
  }

  record(source: string, detail: string): void {
    this.#simulation.trace.record(this.scheduler.nowMs, source, "info", detail);
  }

  override createLog(osd: OsdId): Log {
    const line = (message: string): void => this.record(`osd.${osd}`, message);
    const log: Log = { error: line, warn: line, info: line, debug: line, child: () => log };
    return log;
  }

  override publish(edit: (map: OsdMap) => OsdMap): void {
    const before = this.map;
    super.publish(edit);
    for (const pg of before === this.map ? [] : this.pgs) {
      const [old, current] = [before, this.map].map((map) => {
        const mapping = pgMappingOf(map, pg);
        return mapping && `up [${membersOf(mapping.up)}], acting [${membersOf(mapping.acting)}]`;
      });
      if (old !== current)
        this.record("map", `e${this.map.epoch} PG ${formatPgId(pg)}: ${current}`);
    }
  }

  override fail(error: unknown): void {
    this.#simulation.reportCrash(error);
  }

  override async until(_what: string, condition: () => boolean): Promise<void> {
    while (!condition()) await this.sleep(POLL_MS);
  }

  override advance(durationMs: number): Promise<void> {
    return this.sleep(durationMs);
  }

  override waitFor<T>(promise: Promise<T>): Promise<T> {
    return promise;
  }

  override request(...[from, to, request, timeoutMs]: Parameters<PgCluster["request"]>) {
    return super.request(from, to, request, Math.min(timeoutMs, MAX_TIMEOUT_MS));
  }

  protected override transmit(from: string, to: string, deliver: () => void): void {
    const { prng } = this.#simulation;
    const isSlow = this.#simulation.hasFault("slow-network") && randomChance(prng, 0.03);
    const link = `${from} ${to}`;
    const earliestMs = this.scheduler.nowMs + randomExponential(prng, isSlow ? 30 : 1);
    const arrivalMs = Math.max(earliestMs, this.#arrivalsMs.get(link) ?? 0);
    this.#arrivalsMs.set(link, arrivalMs);
    this.scheduler.at(arrivalMs, deliver);
  }
}
