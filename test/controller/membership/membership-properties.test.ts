/**
 * Random fault injection against the controller's failure detection: crashes, partitions, lost
 * sessions, false reports, foreign stores and controller stalls. This model tracks the ground truth
 * and checks the controller's decisions against it.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type OsdId, osdId } from "../../../cluster/base/ids.ts";
import {
  createPrng,
  type Prng,
  randomBetween,
  randomChance,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { MapFlag, OsdMap } from "../../../cluster/map/osd-map.ts";
import { handleBootRequest } from "../../../controller/membership/boot.ts";
import { REPORT_EXPIRY_MS } from "../../../controller/membership/failure-reports.ts";
import {
  decideDownsAndOuts,
  handleAlive,
  handleFailure,
  handleProbeResult,
  recordStall,
  setRegistrations,
  startProbes,
  updateSession,
} from "../../../controller/membership/membership.ts";
import {
  createMembership,
  type Membership,
} from "../../../controller/membership/membership-state.ts";
import { handleStopping } from "../../../controller/membership/osd-requests.ts";
import type { ProbeResult } from "../../../controller/membership/probes.ts";
import { buildOsdMap, published } from "../../cluster/map/osd-map-fixture.ts";
import { hostOf } from "../../cluster/map/placement-fixture.ts";
import { bootMessage, DEFAULTS } from "./membership-harness.ts";

const STEP_MS = 500;
const SESSION_MS = 4_000;
const GRACE_MS = 5_000;
/** A link counts as broken once one OSD has reported it for this long without retracting. */
const BROKEN_LINK_MS = 2_000;

/** The true state of an OSD process. */
interface Process {
  readonly id: OsdId;
  isRunning: boolean;
  isPartitioned: boolean;
  nonce: number;
  /** When the OSD became unreachable. */
  unreachableSinceMs: number | undefined;
  registeredNonce: number | undefined;
  /** Whether the map has shown the OSD up with its current nonce. */
  wasUp: boolean;
}

interface ModelReport {
  readonly targetUpFrom: number;
  readonly reporterUpFrom: number;
  readonly isFalse: boolean;
  readonly firstReportedAtMs: number;
  readonly lastReportedAtMs: number;
}

class MembershipChaos {
  /** The invariant violations found so far. */
  readonly problems: string[] = [];
  map: OsdMap;
  readonly processes: Process[];
  readonly #tree: { racks: number; hosts: number; osds: number };
  readonly #prng: Prng;
  readonly #state: Membership;
  readonly #reports = new Map<OsdId, Map<OsdId, ModelReport>>();
  readonly #lastProbe = new Map<OsdId, ProbeResult>();
  readonly #sessionLostAtMs = new Map<OsdId, number>();
  /** OSDs that lost their sessions in a coordinator failure. */
  readonly #burst = new Set<OsdId>();
  #pending: OsdMap;
  #nowMs = 1_000_000;
  #stalledMs = 0;
  #coordinatorUpAtMs = 0;
  #nextNonce = 5_000;

  constructor(seed: number) {
    this.#prng = createPrng(seed);
    const hosts = randomBetween(this.#prng, 1, 3);
    this.#tree = { racks: randomBetween(this.#prng, 1, 2), hosts, osds: 2 };
    this.map = buildOsdMap(this.#tree);
    this.#pending = this.map;
    this.#state = createMembership(DEFAULTS);
    this.processes = [...this.map.osds].map(([id, { nonce }]) => {
      const running = {
        isRunning: true,
        isPartitioned: false,
        wasUp: true,
        unreachableSinceMs: undefined,
      };
      return { id, nonce, registeredNonce: nonce, ...running };
    });
    const all = this.processes.map(({ id, nonce }) => [id, { nonce }] as const);
    setRegistrations(this.#state, new Map(all));
  }

  /** Runs `steps` steps with random faults. */
  injectFaults(steps: number): void {
    for (let step = 0; step < steps; step += 1) {
      this.#injectFault();
      this.#step(randomChance(this.#prng, 0.8));
    }
  }

  /** Ends all faults. Dead OSDs stay dead. */
  heal(): void {
    this.#setFlags();
    this.#coordinatorUpAtMs = this.#nowMs;
    for (const process of this.processes) process.isPartitioned = false;
    for (const [osd, peerReports] of this.#reports) {
      for (const [reporter, peerReport] of peerReports)
        peerReports.set(reporter, { ...peerReport, isFalse: false });
      this.#reports.set(osd, peerReports);
    }
  }

  /** The OSDs whose state in the map does not match the truth. */
  get mismatchedOsds(): string[] {
    return this.processes.flatMap(({ id, isRunning, nonce }) => {
      const info = assertDefined(this.map.osds.get(id), `osd.${id}`);
      const isCorrect = isRunning ? info.up && info.nonce === nonce : !info.up;
      return isCorrect ? [] : [`osd.${id} is ${isRunning ? "running" : "dead"}, up: ${info.up}`];
    });
  }

  /** Runs until the map has converged, for at most `ms`. */
  runUntilConverged(ms: number): void {
    for (const endMs = this.#nowMs + ms; this.#nowMs < endMs;) {
      this.#step(true);
      if (this.mismatchedOsds.length === 0) return;
    }
  }

  /** Runs for `ms` and checks that the map is still converged. */
  checkStaysConverged(ms: number): void {
    const before = this.map.epoch;
    for (const endMs = this.#nowMs + ms; this.#nowMs < endMs;) this.#step(true);
    if (this.mismatchedOsds.length === 0) return;
    this.problems.push(`the map diverged after epoch ${before}: ${this.mismatchedOsds.join(", ")}`);
  }

  #injectFault(): void {
    const prng = this.#prng;
    const process = randomPick(prng, this.processes);
    if (randomChance(prng, 0.04)) this.#stop(process);
    if (randomChance(prng, 0.08)) this.#start(randomPick(prng, this.processes));
    if (randomChance(prng, 0.03)) process.isPartitioned = !process.isPartitioned;
    if (randomChance(prng, 0.08)) this.#report(process.id, this.#other(process.id), true);
    if (randomChance(prng, 0.004)) this.#loseCoordinator();
    if (randomChance(prng, 0.01)) {
      const lateMs = randomBetween(prng, 200, 30_000);
      this.#nowMs += lateMs;
      this.#stalledMs += lateMs;
      recordStall(this.#state, lateMs);
    }
    if (randomChance(prng, 0.01)) {
      this.#setFlags(randomPick(prng, ["noup", "nodown", "noout", "noin"] as const));
    }
    if (randomChance(prng, 0.05)) this.#setFlags();
    if (randomChance(prng, 0.05)) this.#bootForeign(process);
  }

  #step(isPublishing: boolean): void {
    this.#nowMs += STEP_MS;
    for (const process of this.processes) this.#updateProcess(process);
    for (const osd of startProbes(this.#state, this.map, this.#nowMs)) this.#probe(osd);
    if (randomChance(this.#prng, 0.5)) this.#sendBootRequests();
    this.#decide();
    if (randomChance(this.#prng, 0.5)) this.#sendBootRequests();
    if (isPublishing) this.#publish();
  }

  /** Updates an OSD's session and failure reports from the ground truth. */
  #updateProcess(process: Process): void {
    const { id, isRunning, isPartitioned, nonce } = process;
    const isUnreachable = !isRunning || isPartitioned;
    process.unreachableSinceMs = isUnreachable
      ? (process.unreachableSinceMs ?? this.#nowMs)
      : undefined;
    const unreachableMs = this.#nowMs - (process.unreachableSinceMs ?? this.#nowMs);
    if (unreachableMs >= SESSION_MS && process.registeredNonce !== undefined)
      this.#register(process, undefined);
    const isCoordinatorUp = this.#nowMs >= this.#coordinatorUpAtMs;
    if (!isUnreachable && isCoordinatorUp && process.registeredNonce !== nonce) {
      this.#register(process, nonce);
    }
    if (isUnreachable) return;
    for (const peer of this.processes) {
      if (peer.id === id) continue;
      const peerUnreachableMs = this.#nowMs - (peer.unreachableSinceMs ?? this.#nowMs);
      const isRefused = !peer.isRunning && !peer.isPartitioned;
      const peerReport = this.#reports.get(peer.id)?.get(id);
      if (isRefused || peerUnreachableMs >= GRACE_MS) this.#report(id, peer.id, false);
      else if (peerReport !== undefined && !peerReport.isFalse) this.#cancelReport(id, peer.id);
      else if (peerReport !== undefined && randomChance(this.#prng, 0.1))
        this.#cancelReport(id, peer.id);
    }
  }

  #register(process: Process, nonce: number | undefined): void {
    process.registeredNonce = nonce;
    updateSession(this.#state, process.id, nonce === undefined ? undefined : { nonce });
    const info = this.map.osds.get(process.id);
    if (nonce !== undefined) this.#burst.delete(process.id);
    if (info?.up === true && info.nonce === nonce) this.#sessionLostAtMs.delete(process.id);
    else if (!this.#sessionLostAtMs.has(process.id))
      this.#sessionLostAtMs.set(process.id, this.#stallAdjustedMs);
  }

  /** Expires all sessions. OSDs register again when the coordinator is back. */
  #loseCoordinator(): void {
    this.#coordinatorUpAtMs = this.#nowMs + randomBetween(this.#prng, 1_000, 200_000);
    const up = [...this.map.osds].filter(([, info]) => info.up);
    const registeredOsds = up.filter(
      ([id, { nonce }]) => this.processes[id]?.registeredNonce === nonce,
    );
    if (registeredOsds.length >= 3 && registeredOsds.length > up.length / 4) {
      for (const [id] of registeredOsds) this.#burst.add(id);
    }
    for (const process of this.processes) {
      if (process.registeredNonce !== undefined) this.#register(process, undefined);
    }
  }

  #stop(process: Process): void {
    if (!process.isRunning) return;
    process.isRunning = false;
    if (process.isPartitioned || randomChance(this.#prng, 0.5)) return;
    const message = { osd: process.id, nonce: process.nonce };
    const view = { base: this.map, pending: this.#pending };
    const result = handleStopping(this.#state, view, message);
    if (result.type === "edit") this.#pending = result.map;
  }

  #start(process: Process): void {
    process.isRunning = true;
    process.wasUp = false;
    process.nonce = this.#nextNonce;
    this.#nextNonce += 1;
  }

  #report(reporter: OsdId, osd: OsdId, isFalse: boolean): void {
    const target = assertDefined(this.map.osds.get(osd), `osd.${osd}`);
    const process = assertDefined(this.processes[osd], `osd.${osd}`);
    const isRefused = !process.isRunning && !process.isPartitioned;
    const unreachableMs = this.#nowMs - (process.unreachableSinceMs ?? this.#nowMs);
    const symptom = isFalse
      ? { kind: "silent" as const, silentMs: randomBetween(this.#prng, 0, 30_000) }
      : { kind: isRefused ? ("refused" as const) : ("silent" as const), silentMs: unreachableMs };
    const message = { reporter, osd, upFrom: target.upFrom, ...symptom };
    if (handleFailure(this.#state, this.map, message, this.#nowMs) !== undefined) return;
    const reporterUpFrom = assertDefined(this.map.osds.get(reporter), `osd.${reporter}`).upFrom;
    const peerReports = this.#reports.get(osd) ?? new Map<OsdId, ModelReport>();
    const previous = peerReports.get(reporter);
    const isRepeated =
      previous?.targetUpFrom === target.upFrom && previous.reporterUpFrom === reporterUpFrom;
    peerReports.set(reporter, {
      firstReportedAtMs: isRepeated ? previous.firstReportedAtMs : this.#stallAdjustedMs,
      targetUpFrom: target.upFrom,
      reporterUpFrom,
      isFalse,
      lastReportedAtMs: this.#stallAdjustedMs,
    });
    this.#reports.set(osd, peerReports);
  }

  #cancelReport(reporter: OsdId, osd: OsdId): void {
    const { upFrom } = assertDefined(this.map.osds.get(osd), `osd.${osd}`);
    handleAlive(this.#state, this.map, { reporter, osd, upFrom }, this.#nowMs);
    this.#reports.get(osd)?.delete(reporter);
  }

  #probe(osd: OsdId): void {
    const { isRunning, isPartitioned } = assertDefined(this.processes[osd], `osd.${osd}`);
    const result = isPartitioned ? "timeout" : isRunning ? "ok" : "refused";
    this.#lastProbe.set(osd, result);
    handleProbeResult(this.#state, osd, result, this.#nowMs);
  }

  #sendBootRequests(): void {
    for (const process of this.processes) {
      const info = assertDefined(this.map.osds.get(process.id), `osd.${process.id}`);
      const isUp = info.up && info.nonce === process.nonce;
      process.wasUp ||= isUp;
      if (process.isRunning && !process.isPartitioned && !isUp) this.#boot(process, info.uuid);
    }
  }

  #boot({ id, nonce, wasUp }: Process, uuid: string): void {
    const message = bootMessage(this.map, id, { uuid, nonce, wasWronglyDown: wasUp });
    const view = { base: this.map, pending: this.#pending };
    const result = handleBootRequest(this.#state, view, message, this.#nowMs);
    if (result.type === "edit") this.#pending = result.map;
    if (result.type === "deferred" && result.prerequisite !== undefined)
      this.#pending = result.prerequisite.map;
    const isOwn = uuid === this.map.osds.get(id)?.uuid;
    // LATER asks the OSD to retry, for example during the readmission delay.
    const isRejected = result.type === "rejected" && result.code !== "LATER";
    if (!isOwn && !isRejected) this.problems.push(`a foreign store boots as osd.${id}`);
    if (isOwn && isRejected) this.problems.push(`rejected: ${result.message}`);
  }

  #bootForeign(process: Process): void {
    const other = assertDefined(this.processes[this.#other(process.id)], "another OSD");
    this.#boot(
      process,
      randomPick(this.#prng, ["stranger", `${this.map.osds.get(other.id)?.uuid}`]),
    );
  }

  #decide(): void {
    const before = this.#pending;
    const edits = decideDownsAndOuts(this.#state, { base: this.map, pending: before }, this.#nowMs);
    const after = edits.at(-1)?.map ?? before;
    for (const { id } of this.processes) {
      if (before.osds.get(id)?.up !== true || after.osds.get(id)?.up !== false) continue;
      const problem = this.#checkMarkDown(id);
      if (problem !== undefined) this.problems.push(`osd.${id} down at ${this.#nowMs}: ${problem}`);
    }
    this.#pending = after;
  }

  /** Checks a mark-down against invariant C4, independently of the controller's state. */
  #checkMarkDown(osd: OsdId): string | undefined {
    const { registeredNonce } = assertDefined(this.processes[osd], `osd.${osd}`);
    const info = assertDefined(this.map.osds.get(osd), `osd.${osd}`);
    if (this.#pending.flags.has("nodown")) return "nodown is set";
    if (this.#isOnBrokenLink(osd)) return undefined;
    const peerReports = this.#validReports(osd);
    const isAbsent = registeredNonce !== info.nonce;
    const hosts = new Set(peerReports.map(([reporter]) => hostOf(this.#tree, reporter)));
    const others = [...this.map.osds].filter(([id, { up }]) => up && id !== osd);
    const otherHosts = new Set(others.map(([id]) => hostOf(this.#tree, id)));
    const hasTwoReporters = peerReports.length >= 2 && hosts.size >= Math.min(2, otherHosts.size);
    const isProbeBad = (this.#lastProbe.get(osd) ?? "ok") !== "ok";
    if (hasTwoReporters || (isAbsent && (peerReports.length > 0 || isProbeBad))) return undefined;
    if (!isAbsent) return `only ${peerReports.length} peer reports`;
    if (this.#burst.size > 0) return "only a lost session, during a burst";
    const absentMs =
      this.#stallAdjustedMs - (this.#sessionLostAtMs.get(osd) ?? this.#stallAdjustedMs);
    return absentMs >= 60_000 ? undefined : `only a session lost for ${absentMs} ms`;
  }

  #validReports(osd: OsdId): [reporter: OsdId, report: ModelReport][] {
    const { upFrom } = assertDefined(this.map.osds.get(osd), `osd.${osd}`);
    return [...(this.#reports.get(osd) ?? [])].filter(([reporter, peerReport]) => {
      const from = this.map.osds.get(reporter);
      const isSame =
        from?.upFrom === peerReport.reporterUpFrom && upFrom === peerReport.targetUpFrom;
      return (
        isSame && from.up && this.#stallAdjustedMs - peerReport.lastReportedAtMs <= REPORT_EXPIRY_MS
      );
    });
  }

  /** Either end of a broken link between two up OSDs may be marked down. */
  #isOnBrokenLink(osd: OsdId): boolean {
    return [...this.map.osds].some(
      ([target, { up }]) =>
        up &&
        this.#validReports(target).some(
          ([reporter, { firstReportedAtMs, lastReportedAtMs }]) =>
            (osd === target || osd === reporter) &&
            lastReportedAtMs - firstReportedAtMs >= BROKEN_LINK_MS,
        ),
    );
  }

  #publish(): void {
    const before = this.map;
    this.map = published(before, this.#pending);
    this.#pending = this.map;
    for (const { id } of this.processes) {
      const [old, now] = [before.osds.get(id), this.map.osds.get(id)];
      const wasUp = old?.up === true;
      if (wasUp && now?.up === true && (old.nonce !== now.nonce || old.upFrom !== now.upFrom)) {
        this.problems.push(`epoch ${this.map.epoch} holds two states of osd.${id}`);
      }
      if (old?.uuid !== now?.uuid) this.problems.push(`osd.${id} has another store`);
      if (wasUp === now?.up) continue;
      this.#lastProbe.delete(id);
      this.#burst.delete(id);
      if (this.processes[id]?.registeredNonce !== now?.nonce)
        this.#sessionLostAtMs.set(id, this.#stallAdjustedMs);
    }
  }

  #setFlags(...flags: MapFlag[]): void {
    this.#pending = { ...this.#pending, flags: new Set(flags) };
  }

  #other(osd: OsdId): OsdId {
    const others = this.processes.filter(({ id }) => id !== osd);
    return others.length === 0 ? osdId(0) : randomPick(this.#prng, others).id;
  }

  get #stallAdjustedMs(): number {
    return this.#nowMs - this.#stalledMs;
  }
}

/** Longer than the maximum flapping delay plus the absence interval. */
const CONVERGENCE_MS = 20 * 60_000;

test("every mark-down has enough evidence, and the map converges", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 0x7fffffff }), (seed) => {
      const chaos = new MembershipChaos(seed);
      chaos.injectFaults(240);
      chaos.heal();
      chaos.runUntilConverged(CONVERGENCE_MS);
      expect(chaos.mismatchedOsds).toEqual([]);
      chaos.checkStaysConverged(30_000);
      expect(chaos.problems).toEqual([]);
    }),
    { numRuns: 60 },
  );
}, 60_000);
