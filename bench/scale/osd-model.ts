/**
 * A model of all OSDs, as the controller sees them: statistics, failure reports and requests for
 * map changes, on the schedule of osd/daemon. The OSDs share one copy of the map.
 */
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { type Epoch, type OsdId, type PeerName, peerName } from "../../cluster/base/ids.ts";
import { createPrng, randomInt } from "../../cluster/base/prng.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import {
  MAX_PG_PEERS,
  PING_MS,
  PINGING_HOSTS,
  REPORT_REPEAT_MS,
} from "../../osd/heartbeat/heartbeats.ts";
import { osdStat } from "../../test/controller/stats/stats-fixture.ts";
import type { ControllerPort } from "./controller-port.ts";
import { PgModel } from "./pg-model.ts";

/** The model's time resolution. Each step runs the ticks of some of the OSDs. */
const STEP_MS = 10;
const STEPS_PER_TICK = 25;
const REPORT_MS = 1_000;
const FULL_REPORT_EVERY = 10;
const GRACE_MS = 5_000;
const DISK_BYTES = 2 ** 40;

interface Osd {
  readonly id: OsdId;
  readonly name: PeerName;
  readonly nonce: number;
  isRunning: boolean;
  /** The seeds of the PGs for which this OSD is the primary. */
  readonly primaries: Set<number>;
  readonly unreported: Set<number>;
  nextReportAtMs: number;
  reportCount: number;
  upThru: Epoch | undefined;
  readonly pgTemp: { readonly pg: PgId; readonly osds: readonly OsdId[] }[];
  hasRequestInFlight: boolean;
}

export class OsdModel {
  readonly pgs: PgModel;
  /** While clients write, every PG changes and is therefore in every report. */
  hasClientWrites = false;
  readonly #clock: Clock;
  readonly #port: ControllerPort;
  readonly #prng = createPrng(2);
  readonly #osds: Osd[];
  #map: OsdMap;

  /** The map must have one pool, and OSD IDs without gaps. */
  constructor(map: OsdMap, clock: Clock, port: ControllerPort) {
    this.#map = map;
    this.#clock = clock;
    this.#port = port;
    this.#osds = Array.from(map.osds, ([id, { nonce }]) => ({
      id,
      name: peerName(`osd.${id}`),
      nonce,
      isRunning: true,
      primaries: new Set(),
      unreported: new Set(),
      nextReportAtMs: 0,
      reportCount: randomInt(this.#prng, FULL_REPORT_EVERY),
      upThru: undefined,
      pgTemp: [],
      hasRequestInFlight: false,
    }));
    const [pool] = map.pools.keys();
    this.pgs = new PgModel(map, assertDefined(pool, "a pool"), clock, {
      primaryChanged: (seed, from, to) => {
        if (from !== undefined) {
          this.#osd(from).primaries.delete(seed);
          this.#osd(from).unreported.delete(seed);
        }
        this.#osd(to).primaries.add(seed);
        this.#osd(to).unreported.add(seed);
      },
      stateChanged: (seed, primary) => this.#osd(primary).unreported.add(seed),
      requestUpThru: (primary, since) => {
        const osd = this.#osd(primary);
        osd.upThru = Math.max(osd.upThru ?? 0, since) as Epoch;
        this.#sendRequest(osd);
      },
      requestPgTemp: (primary, pg, osds) => {
        this.#osd(primary).pgTemp.push({ pg, osds });
        this.#sendRequest(this.#osd(primary));
      },
    });
  }

  /** Starts sending statistics. */
  start(): void {
    this.#step(0);
  }

  advanceMap(map: OsdMap): void {
    this.#map = map;
    this.pgs.advanceMap(map);
  }

  /** Stops the OSDs. Their heartbeat peers report them after the grace period. */
  powerOff(osds: readonly OsdId[]): void {
    for (const id of osds) this.#osd(id).isRunning = false;
    for (const id of osds) {
      const seeds = [...this.pgs.findSeedsOn(new Set([id]))];
      const peers = new Set(seeds.flatMap((seed) => this.pgs.cleanSetOf(seed)));
      const reporters = [...peers].map((peer) => this.#osd(peer)).filter((osd) => osd.isRunning);
      for (const reporter of reporters.slice(0, MAX_PG_PEERS + PINGING_HOSTS)) {
        const delayMs = GRACE_MS - randomInt(this.#prng, PING_MS);
        this.#clock.after(delayMs, () => this.#reportFailure(reporter, id, GRACE_MS));
      }
    }
  }

  #reportFailure(reporter: Osd, osd: OsdId, silentMs: number): void {
    const { up, upFrom } = assertDefined(this.#map.osds.get(osd), `osd.${osd}`);
    if (!up) return;
    const report = { reporter: reporter.id, osd, upFrom, kind: "silent", silentMs } as const;
    this.#port.request(reporter.name, { type: "failure", ...report }, () => {});
    this.#clock.after(REPORT_REPEAT_MS, () =>
      this.#reportFailure(reporter, osd, silentMs + REPORT_REPEAT_MS),
    );
  }

  #step(step: number): void {
    const nowMs = this.#clock.nowMs();
    this.#port.deliverResponses();
    if (this.hasClientWrites) this.pgs.objectCount += 1;
    if (step % STEPS_PER_TICK === 0) this.pgs.startBackfills();
    for (let id = step % STEPS_PER_TICK; id < this.#osds.length; id += STEPS_PER_TICK) {
      const osd = this.#osd(id);
      if (osd.isRunning && (nowMs >= osd.nextReportAtMs || osd.unreported.size > 0))
        this.#reportStats(osd, nowMs);
    }
    this.#clock.after(STEP_MS, () => this.#step(step + 1));
  }

  #reportStats(osd: Osd, nowMs: number): void {
    const isFirst = osd.nextReportAtMs === 0;
    osd.nextReportAtMs = nowMs + (isFirst ? randomInt(this.#prng, REPORT_MS) : REPORT_MS);
    osd.reportCount += 1;
    const isFull = this.hasClientWrites || osd.reportCount % FULL_REPORT_EVERY === 0;
    const pgs = Array.from(isFull ? osd.primaries : osd.unreported, (seed) =>
      this.pgs.buildStat(seed),
    );
    if (osd.unreported.size > 0) osd.unreported.clear();
    const stat = osdStat({
      wallMs: this.#clock.wallMs(),
      totalBytes: DISK_BYTES,
      usedBytes: DISK_BYTES / 2,
    });
    const { id, name, nonce } = osd;
    const report = { type: "stats", osd: id, nonce, epoch: this.#map.epoch, stat, pgs } as const;
    this.#port.request(name, report, ({ type }) => {
      if (type !== "ack") for (const seed of osd.primaries) osd.unreported.add(seed);
    });
  }

  /** Keeps one request in flight, like ControllerRequests, and repeats it if it is rejected. */
  #sendRequest(osd: Osd): void {
    const { id, name, nonce, upThru, pgTemp } = osd;
    if (osd.hasRequestInFlight || (upThru === undefined && pgTemp.length === 0)) return;
    const request: ControllerMessage =
      upThru === undefined
        ? { type: "pgTemp", osd: id, nonce, entries: pgTemp.splice(0) }
        : { type: "upThru", osd: id, nonce, epoch: upThru };
    osd.upThru = undefined;
    osd.hasRequestInFlight = true;
    const onResponse = (response: ControllerMessage): void => {
      if (response.type === "rejected") {
        assert(response.code === "LATER", `${name}: ${response.message}`);
        this.#port.request(name, request, onResponse);
        return;
      }
      osd.hasRequestInFlight = false;
      this.#sendRequest(osd);
    };
    this.#port.request(name, request, onResponse);
  }

  #osd(id: number): Osd {
    return assertDefined(this.#osds[id], "a modelled OSD");
  }
}
