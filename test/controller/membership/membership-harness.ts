/** Drives failure detection with a manual clock. Every edit is published immediately. */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type Epoch, epoch, osdId } from "../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { MapFlag, OsdMap } from "../../../cluster/map/osd-map.ts";
import type { BootMessage, FailureKind } from "../../../cluster/message/osd-report.ts";
import type { EditResult, Rejection } from "../../../controller/edit/edit.ts";
import type { Deferral } from "../../../controller/edit/osd-edits.ts";
import { handleBootRequest } from "../../../controller/membership/boot.ts";
import {
  decideDownsAndOuts,
  handleAlive,
  handleFailure,
  handleProbeResult,
  type MembershipHealth,
  membershipHealth,
  recordStall,
  recordStatsMessage,
  setRegistrations,
  startProbes,
  updateSession,
} from "../../../controller/membership/membership.ts";
import type { MembershipOptions } from "../../../controller/membership/membership-options.ts";
import {
  createMembership,
  type Membership,
} from "../../../controller/membership/membership-state.ts";
import type { ProbeResult } from "../../../controller/membership/probes.ts";
import { buildOsdMap, type OsdMapOptions, published } from "../../cluster/map/osd-map-fixture.ts";
import type { Tree } from "../../cluster/map/placement-fixture.ts";

/** Twelve OSDs: two on each host, two hosts in each rack. */
export const TREE: Tree = { racks: 3, hosts: 2, osds: 2 };

export const DEFAULTS: MembershipOptions = {
  heartbeatGrace: 5_000,
  heartbeatGraceMax: 20_000,
  absenceInterval: 60_000,
  downOutInterval: 600_000,
  minInRatio: 0.75,
  downOutSubtreeLimit: "rack",
  markdownCountMax: 5,
  markdownPeriod: 600_000,
  readmissionDelayMax: 300_000,
  crushUpdateOnStart: true,
};

export interface HarnessOptions {
  readonly tree?: Tree;
  readonly mapOptions?: OsdMapOptions;
  readonly options?: Partial<MembershipOptions>;
}

export class MembershipHarness {
  map: OsdMap;
  readonly state: Membership;
  nowMs = 1_000_000;
  /** The descriptions of the published edits, oldest first. */
  readonly history: string[] = [];
  /** The result of a probe. Undefined leaves it in flight. */
  probe: (osd: number) => ProbeResult | undefined = () => undefined;

  constructor({ tree = TREE, mapOptions = {}, options = {} }: HarnessOptions = {}) {
    this.map = buildOsdMap(tree, mapOptions);
    this.state = createMembership({ ...DEFAULTS, ...options });
    const nonces = [...this.map.osds].filter(([, { up }]) => up);
    setRegistrations(this.state, new Map(nonces.map(([osd, { nonce }]) => [osd, { nonce }])));
    this.decide();
  }

  info(osd: number): OsdInfo {
    return assertDefined(this.map.osds.get(osdId(osd)), `osd.${osd}`);
  }

  get down(): number[] {
    return [...this.map.osds].filter(([, { up }]) => !up).map(([osd]) => osd);
  }

  get out(): number[] {
    return [...this.map.reweights].filter(([, { weight }]) => weight === 0).map(([osd]) => osd);
  }

  get health(): MembershipHealth {
    return membershipHealth(this.state, this.map, this.nowMs);
  }

  publish(edited: OsdMap): void {
    this.map = published(this.map, edited);
  }

  setFlags(...flags: MapFlag[]): void {
    this.publish({ ...this.map, flags: new Set(flags) });
  }

  /** Registers the OSD's session, or ends it if `nonce` is undefined. */
  session(osd: number, nonce: number | undefined): void {
    updateSession(this.state, osdId(osd), nonce === undefined ? undefined : { nonce });
  }

  loseSessions(...osds: number[]): void {
    for (const osd of osds) this.session(osd, undefined);
    this.decide();
  }

  report(
    reporter: number,
    osd: number,
    given: { readonly kind?: FailureKind; silentMs?: number; upFrom?: Epoch } = {},
  ): Rejection | undefined {
    const { kind = "silent", silentMs = 6_000, upFrom = this.info(osd).upFrom } = given;
    const ids = { reporter: osdId(reporter), osd: osdId(osd) };
    return handleFailure(this.state, this.map, { ...ids, upFrom, kind, silentMs }, this.nowMs);
  }

  alive(reporter: number, osd: number): Rejection | undefined {
    const ids = { reporter: osdId(reporter), osd: osdId(osd) };
    const { upFrom } = this.info(osd);
    return handleAlive(this.state, this.map, { ...ids, upFrom }, this.nowMs);
  }

  /** Publishes the edits that are due and returns their descriptions. */
  decide(): string[] {
    for (const osd of startProbes(this.state, this.map, this.nowMs)) {
      const result = this.probe(osd);
      if (result !== undefined) handleProbeResult(this.state, osd, result, this.nowMs);
    }
    const edits = decideDownsAndOuts(this.state, { base: this.map, pending: this.map }, this.nowMs);
    const last = edits.at(-1);
    if (last !== undefined) this.publish(last.map);
    const descriptions = edits.map(({ description }) => description);
    this.history.push(...descriptions);
    return descriptions;
  }

  /** Advances the clock, deciding every 500 ms. Returns the descriptions of all edits. */
  advanceClock(ms: number): string[] {
    const descriptions: string[] = [];
    for (const endMs = this.nowMs + ms; this.nowMs < endMs;) {
      this.nowMs = Math.min(this.nowMs + 500, endMs);
      descriptions.push(...this.decide());
    }
    return descriptions;
  }

  /** Like `advanceClock`, while `reporters` keep reporting the OSD. */
  advanceWithReports(ms: number, osd: number, ...reporters: number[]): string[] {
    const descriptions: string[] = [];
    for (let passedMs = 0; passedMs < ms; passedMs += 5_000) {
      for (const reporter of reporters) this.report(reporter, osd, { silentMs: 6_000 + passedMs });
      descriptions.push(...this.advanceClock(Math.min(5_000, ms - passedMs)));
    }
    return descriptions;
  }

  /**
   * Advances the clock. Every second, each OSD except the `stalled` ones sends statistics, and
   * `act` runs.
   */
  advanceWithStats(
    seconds: number,
    act: (second: number) => void,
    stalled: readonly number[] = [],
  ): string[] {
    return Array.from({ length: seconds }, (_, second) => {
      for (const [osd, { up }] of this.map.osds) {
        if (up && !stalled.includes(osd)) recordStatsMessage(this.state, osd, this.nowMs);
      }
      act(second);
      return this.advanceClock(1_000);
    }).flat();
  }

  /** Reports each link as broken for four seconds, starting at the end of the grace period. */
  breakLinks(kind: FailureKind, ...links: (readonly [reporter: number, osd: number])[]): string[] {
    return this.advanceWithStats(4, (second) => {
      for (const link of links) this.report(...link, { kind, silentMs: 5_000 + second * 1_000 });
    });
  }

  /** Simulates a controller stall. */
  stall(ms: number): void {
    this.nowMs += ms;
    recordStall(this.state, ms);
  }

  /** Registers the OSD, sends a boot request and publishes any resulting edit. */
  boot(osd: number, given: Partial<BootMessage> = {}): EditResult | Deferral {
    const message = bootMessage(this.map, osd, given);
    this.session(osd, message.nonce);
    return this.bootWithoutSession(osd, message);
  }

  bootWithoutSession(osd: number, given: Partial<BootMessage> = {}): EditResult | Deferral {
    const message = bootMessage(this.map, osd, given);
    const view = { base: this.map, pending: this.map };
    const result = handleBootRequest(this.state, view, message, this.nowMs);
    if (result.type === "edit") this.publish(result.map);
    if (result.type === "deferred" && result.prerequisite !== undefined)
      this.publish(result.prerequisite.map);
    this.decide();
    return result;
  }

  /** Marks OSDs down directly in the map. */
  markDown(...osds: number[]): void {
    const changed = osds.map((osd) => {
      const info: OsdInfo = { ...this.info(osd), up: false, downAt: epoch(this.map.epoch + 1) };
      return [osdId(osd), info] as const;
    });
    this.publish({ ...this.map, osds: new Map([...this.map.osds, ...changed]) });
    this.decide();
  }
}

/** A boot request from a new process of an OSD that exists in the map. */
export function bootMessage(
  map: OsdMap,
  osd: number,
  overrides: Partial<BootMessage> = {},
): BootMessage {
  const info = assertDefined(map.osds.get(osdId(osd)), `osd.${osd}`);
  const { uuid, address, heartbeatAddress, host, version } = info;
  return {
    osd: osdId(osd),
    uuid,
    nonce: 2_000 + osd,
    address: address || "127.0.0.1:6800",
    heartbeatAddress: heartbeatAddress || "127.0.0.1:6801",
    host,
    deviceClass: "",
    bytes: 2 ** 40,
    version,
    epoch: map.epoch,
    cleanFrom: epoch(0),
    cleanTo: epoch(0),
    failedChecks: [],
    wasWronglyDown: false,
    ...overrides,
  };
}
