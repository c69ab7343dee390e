/** A controller with one automatic pool, whose OSDs report when a test asks them to. */
import { expect } from "vitest";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import type { Command, CommandOf } from "../../../cluster/message/command.ts";
import type { OsdStat, PgStat } from "../../../cluster/message/osd-report.ts";
import type { ControllerSettings } from "../../../controller/core/controller-state.ts";
import { buildHosts, measureSpread, POOL, SLOTS_PER_HOST } from "../commands/erasure-fixture.ts";
import { fullReports, osdStat, report } from "../stats/stats-fixture.ts";
import { ControllerHarness, OPERATOR } from "./controller-harness.ts";

const name = GATEWAY_POOL_NAMES.index;
export const CREATE = { type: "poolCreate", name, application: "s3", confirm: true } as const;
export const set = (given: Partial<CommandOf<"poolSet">>): Command => ({
  type: "poolSet",
  name,
  confirm: false,
  ...given,
});

/** Each disk has 10,000 bytes, and each pool 32 PGs. */
export class Cluster extends ControllerHarness {
  pgStat: Partial<PgStat> = {};
  osdStat: Partial<OsdStat> = {};
  usedBytesOf: ((osd: OsdId) => number) | undefined;
  diskScaleOf: ((osd: number) => number) | undefined;

  constructor(hosts: readonly number[] | OsdMap, settings: Partial<ControllerSettings> = {}) {
    super({
      settings: { balancer: "off", autoscaler: "off", poolDefaultSize: undefined, ...settings },
      elected: { map: "crush" in hosts ? hosts : buildHosts(hosts) },
    });
    if (this.map.pools.size === 0) this.apply(CREATE);
    this.check();
  }

  apply(command: Command): void {
    const callId = this.sendCommand(command);
    this.publishAll();
    expect(this.responseTo(callId)).toMatchObject({ type: "commandDone" });
  }

  addHost(host: number, osdCount: number, weight = 1): void {
    for (let slot = 0; slot < osdCount; slot++)
      this.force({ type: "crushReweight", item: `osd.${host * SLOTS_PER_HOST + slot}`, weight });
  }

  /** Runs one check. Returns the replicas placed, min_size, and the most replicas on one host. */
  check({ isReported = true, afterMs = 10_000 } = {}): number[] {
    this.nowMs += afterMs;
    const reports = fullReports(this.map, (pg) => {
      const acting = membersOf(placementOf(this.map).pgToActing(pg));
      return { acting, objects: 1, bytes: 1, sequence: this.nowMs, ...this.pgStat };
    });
    for (const osd of isReported ? this.map.osds.keys() : []) {
      const totalBytes = 10_000 * (this.diskScaleOf?.(osd) ?? 1);
      const usedBytes = this.usedBytesOf?.(osd) ?? 500;
      const stat = osdStat({ totalBytes, usedBytes, ...this.osdStat });
      const pgs = reports.find((each) => each.osd === osd)?.pgs ?? [];
      this.send(`osd.${osd}`, { type: "stats", ...report(this.map, osd, { pgs, stat }) });
    }
    this.runFor(1);
    const [placed, perHost] = measureSpread(this.map);
    return [placed, this.map.poolSettings.get(POOL)?.minSize ?? 0, perHost];
  }

  /** The hosts and disks for the service, and then for the data. */
  get tolerance(): number[] | undefined {
    const response = this.responseTo(this.send(OPERATOR, { type: "queryStatus" }));
    const { service, data } = (response?.type === "status" && response.status.tolerance) || {};
    return service && data && [service.hosts, service.disks, data.hosts, data.disks];
  }

  get poolWarnings(): string[] {
    return this.term.health.checks
      .map(({ code }) => code)
      .filter((code) => code.startsWith("POOL_"));
  }
}
