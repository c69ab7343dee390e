/**
 * Checks the history of the cluster map against what the OSDs saw and what the monitors applied:
 *
 * - Every OSD sees the same map for a given epoch.
 * - Each epoch was written by the controller that held the election at the time (invariant C2).
 * - An OSD never restarts within a single epoch (invariant C5).
 * - An OSD is marked down only with enough evidence (invariant C4; see FailureEvidence).
 */
import type { Epoch, OsdId, PeerName } from "../../../cluster/base/ids.ts";
import type { EpochRecord } from "../../../cluster/map/epoch-record.ts";
import { applyIncremental, computeDigest, EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import type { MessageInterceptor } from "../../../cluster/net/transport.ts";
import type { Outcome, Trigger } from "../../../monitor/tree/batch.ts";

const OSD_NODE = /^\/kelp\/osd\/(\d+)$/;
const CANDIDATE = /^\/kelp\/controller\/n-([0-9a-z]+)-(\d{10})$/;
const EPOCH_NODE = "/kelp/map/epoch";

/** An epoch at the time the monitors applied it. */
interface PublishedEpoch {
  readonly atMs: number;
  /** Undefined if the election had no candidates. */
  readonly leader: PeerName | undefined;
}

export interface MapCheckerOptions {
  readonly reportViolation: (reason: string) => void;
  readonly nowMs: () => number;
  readonly hostOf: (osd: OsdId) => string;
  readonly registrationTimeoutMs: number;
}

export class MapChecker {
  readonly evidence: FailureEvidence;
  readonly #options: MapCheckerOptions;
  readonly #digests = new Map<Epoch, bigint>();
  /** Controller names by candidate ID. */
  readonly #controllers = new Map<string, PeerName>();
  /** The existing election znodes, by path. */
  readonly #candidates = new Map<string, { readonly sequence: number; readonly id: string }>();
  /** Index 0 is epoch 1. */
  readonly #published: PublishedEpoch[] = [];
  electionCount = 0;
  bootCount = 0;
  /** OSDs marked down by failure detection, and on request. */
  detectedDownCount = 0;
  requestedDownCount = 0;

  constructor(options: MapCheckerOptions) {
    this.#options = options;
    this.evidence = new FailureEvidence(options);
  }

  /** Records that a process received this map. */
  mapReceived(name: PeerName, { epoch, digest }: OsdMap): void {
    const known = this.#digests.get(epoch);
    if (known !== undefined && known !== digest) {
      this.#options.reportViolation(
        `${name} received a different map for epoch ${epoch} than other OSDs`,
      );
    }
    this.#digests.set(epoch, digest);
  }

  /** Reports that an OSD's boot was permanently rejected. */
  bootRejected(name: PeerName, reason: string): void {
    this.#options.reportViolation(`${name} was refused permission to boot: ${reason}`);
  }

  /** Records the candidate ID of a controller incarnation. */
  candidateStarted(name: PeerName, id: string): void {
    this.#controllers.set(id, name);
  }

  elected(): void {
    this.electionCount += 1;
  }

  /** Observes a log entry that the monitors have applied. */
  applied({ triggers }: Outcome): void {
    for (const trigger of triggers) {
      this.#osdNodeChanged(trigger);
      this.#candidatesChanged(trigger);
      if (trigger.type !== "nodeDataChanged" || trigger.path !== EPOCH_NODE) continue;
      this.#published.push({ atMs: this.#options.nowMs(), leader: this.#leader() });
    }
  }

  /** Records an OSD's failure reports. */
  observeOsd(): MessageInterceptor<ControllerMessage> {
    return {
      onSend: (_, { message }) => {
        if (message.type === "boot") {
          for (const { peer } of message.failedChecks) {
            this.evidence.recordLinkFailure([message.osd, peer], this.#options.nowMs());
          }
        }
        if (message.type !== "failure") return;
        const { reporter } = message;
        this.evidence.recordLinkFailure([reporter, message.osd], this.#options.nowMs());
        this.evidence.recordFailureReport(message, {
          reporter,
          reportedAtMs: this.#options.nowMs(),
        });
      },
    };
  }

  /** Records a controller's failed probes. `incarnationOf` identifies the probed incarnation. */
  observeController(
    incarnationOf: (osd: OsdId) => { readonly upFrom: Epoch; readonly nonce: number },
  ): MessageInterceptor<ControllerMessage> {
    const probeFailed = (peer: PeerName, nonce?: number): void => {
      const osd = Number(peer.slice("osd.".length)) as OsdId;
      const known = incarnationOf(osd);
      // A response from a different incarnation counts as a failed probe.
      if (nonce === known.nonce) return;
      this.evidence.recordProbeFailure({ osd, upFrom: known.upFrom }, this.#options.nowMs());
    };
    return {
      onSend: (peer, request, response) => {
        if (request.message.type !== "probe") return;
        response?.then(
          ({ message }) => {
            if (message.type === "probed") probeFailed(peer, message.nonce);
          },
          () => probeFailed(peer),
        );
      },
    };
  }

  /** Checks the stored history, which starts at epoch 1. Returns the maps, indexed by epoch. */
  checkHistory(records: readonly EpochRecord[]): OsdMap[] {
    const maps = [EMPTY_MAP];
    let map = EMPTY_MAP;
    for (const record of records) {
      if (record.epoch !== map.epoch + 1) {
        this.#options.reportViolation(`epoch ${record.epoch} follows ${map.epoch}`);
        return maps;
      }
      const next = applyIncremental(map, record.entries);
      this.#checkEpoch(map, next, record);
      maps.push(next);
      map = next;
    }
    if (this.#published.length !== records.length) {
      const { length } = this.#published;
      this.#options.reportViolation(
        `${records.length} epochs are stored, but ${length} were published`,
      );
    }
    if (computeDigest(map) !== map.digest)
      this.#options.reportViolation("the final map's digest does not match its contents");
    return maps;
  }

  #osdNodeChanged({ type, path }: Trigger): void {
    const [, id] = OSD_NODE.exec(path) ?? [];
    if (id === undefined) return;
    const nowMs = this.#options.nowMs();
    if (type === "nodeDeleted") this.evidence.recordLostRegistration(Number(id) as OsdId, nowMs);
    if (type === "nodeCreated") this.evidence.recordRegistration(Number(id) as OsdId, nowMs);
  }

  #candidatesChanged({ type, path }: Trigger): void {
    const [, id, sequence] = CANDIDATE.exec(path) ?? [];
    if (id === undefined) return;
    if (type === "nodeDeleted") this.#candidates.delete(path);
    if (type === "nodeCreated") this.#candidates.set(path, { id, sequence: Number(sequence) });
  }

  #leader(): PeerName | undefined {
    const [first] = [...this.#candidates.values()].sort(
      (left, right) => left.sequence - right.sequence,
    );
    return first === undefined ? undefined : this.#controllers.get(first.id);
  }

  #checkEpoch(before: OsdMap, after: OsdMap, record: EpochRecord): void {
    const { reportViolation } = this.#options;
    const { epoch, controller } = record;
    if (after.digest !== record.digest)
      reportViolation(`epoch ${epoch} does not match its recorded digest`);
    const received = this.#digests.get(epoch);
    if (received !== undefined && received !== after.digest) {
      reportViolation(`OSDs received a different map for epoch ${epoch} than the stored one`);
    }
    const leader = this.#published[epoch - 1]?.leader;
    if (leader !== controller)
      reportViolation(`epoch ${epoch} was written by ${controller}, but the leader was ${leader}`);
    for (const [osd, info] of after.osds) {
      const old = before.osds.get(osd);
      if (old?.up && info.up && old.nonce !== info.nonce) {
        reportViolation(`osd.${osd} restarted within epoch ${epoch} (invariant C5)`);
      }
      if (info.up && old?.up !== true) this.bootCount += 1;
      if (info.up && old?.up !== true && info.upFrom !== epoch) {
        reportViolation(`osd.${osd} came up in epoch ${epoch}, but its upFrom is ${info.upFrom}`);
      }
      if (old?.up && !info.up) this.#checkMarkDown(osd, before, record);
    }
  }

  #checkMarkDown(osd: OsdId, before: OsdMap, { epoch, causes }: EpochRecord): void {
    const bySelf = new RegExp(`^osd\\.${osd} marked down: (restarted|clean shutdown)`);
    const byOperator = `osd.${osd} marked down`;
    const wasRequested = causes.some(({ author, what }) => {
      return bySelf.test(what) || (author.startsWith("client.") && what === byOperator);
    });
    if (wasRequested) {
      this.requestedDownCount += 1;
      return;
    }
    this.detectedDownCount += 1;
    const upFrom = before.osds.get(osd)?.upFrom ?? epoch;
    const upAtMs = this.#published[upFrom - 1]?.atMs ?? 0;
    const downAtMs = this.#published[epoch - 1]?.atMs ?? 0;
    const problem = this.evidence.checkMarkDown({ osd, upFrom }, { before, upAtMs, downAtMs });
    if (problem === undefined) return;
    const reason = causes.map(({ what }) => what).join("; ");
    this.#options.reportViolation(
      `epoch ${epoch} marks osd.${osd} down ${problem} (invariant C4): ${reason}`,
    );
  }
}

/** Maximum age of evidence when the epoch is published, allowing for delays caused by faults. */
const MAX_EVIDENCE_AGE_MS = 30_000;
/** Tolerance for clock drift and read latency. */
const DRIFT_MS = 100;
/** Either end of a link may be marked down once one OSD has reported the link this often. */
const MIN_LINK_REPORTS = 3;

interface FailureReport {
  readonly reporter: OsdId;
  readonly reportedAtMs: number;
}

interface UnregisteredInterval {
  readonly fromMs: number;
  untilMs: number;
}

interface Incarnation {
  readonly osd: OsdId;
  readonly upFrom: Epoch;
}

/**
 * Independently checks that an OSD is marked down only with two pieces of evidence (invariant C4).
 * It records peers' failure reports, lost registrations and failed controller probes as they
 * happen. A registration is the OSD's ephemeral znode.
 */
class FailureEvidence {
  readonly #hostOf: (osd: OsdId) => string;
  readonly #registrationTimeoutMs: number;
  readonly #reports = new Map<string, FailureReport[]>();
  /** Failure reports for the links of each OSD. */
  readonly #links = new Map<OsdId, { readonly link: string; readonly reportedAtMs: number }[]>();
  readonly #failedProbes = new Map<string, number[]>();
  readonly #unregisteredIntervals = new Map<OsdId, UnregisteredInterval[]>();

  constructor(options: {
    readonly hostOf: (osd: OsdId) => string;
    /** Being unregistered for this long is sufficient evidence by itself. */
    readonly registrationTimeoutMs: number;
  }) {
    this.#hostOf = options.hostOf;
    this.#registrationTimeoutMs = options.registrationTimeoutMs;
  }

  recordFailureReport(target: Incarnation, report: FailureReport): void {
    append(this.#reports, keyOf(target), report);
  }

  recordLinkFailure(ends: readonly [reporter: OsdId, peer: OsdId], reportedAtMs: number): void {
    for (const osd of ends) append(this.#links, osd, { link: ends.join(), reportedAtMs });
  }

  recordProbeFailure(target: Incarnation, nowMs: number): void {
    append(this.#failedProbes, keyOf(target), nowMs);
  }

  recordLostRegistration(osd: OsdId, nowMs: number): void {
    append(this.#unregisteredIntervals, osd, { fromMs: nowMs, untilMs: Number.POSITIVE_INFINITY });
  }

  recordRegistration(osd: OsdId, nowMs: number): void {
    const last = this.#unregisteredIntervals.get(osd)?.at(-1);
    if (last !== undefined && last.untilMs > nowMs) last.untilMs = nowMs;
  }

  get lostRegistrationCount(): number {
    return [...this.#unregisteredIntervals.values()].reduce((sum, { length }) => sum + length, 0);
  }

  /** Returns undefined if the evidence was sufficient, and otherwise describes it. */
  checkMarkDown(
    { osd, upFrom }: Incarnation,
    { before, upAtMs, downAtMs }: { before: OsdMap; upAtMs: number; downAtMs: number },
  ): string | undefined {
    const cutoffMs = downAtMs - MAX_EVIDENCE_AGE_MS;
    const key = keyOf({ osd, upFrom });
    const reporters = new Set(
      (this.#reports.get(key) ?? [])
        .filter((report) => report.reportedAtMs >= cutoffMs)
        .map((report) => report.reporter),
    );
    const hosts = new Set([...reporters].map(this.#hostOf)).size;
    const peers = reporters.size >= 2 && hasAtMostOneUpHost(before, osd) ? 2 : Math.min(hosts, 2);
    const intervals = this.#unregisteredIntervals.get(osd) ?? [];
    const wasUnregistered = intervals.some(({ untilMs }) => untilMs >= Math.max(cutoffMs, upAtMs));
    const hasFailedProbe = (this.#failedProbes.get(key) ?? []).some((atMs) => atMs >= cutoffMs);
    const count = peers + Number(wasUnregistered) + Number(hasFailedProbe);
    if (count >= 2) return undefined;
    const reports = new Map<string, number[]>();
    for (const { link, reportedAtMs } of this.#links.get(osd) ?? []) {
      if (reportedAtMs >= Math.max(cutoffMs, upAtMs) && reportedAtMs <= downAtMs)
        append(reports, link, reportedAtMs);
    }
    if ([...reports.values()].some(({ length }) => length >= MIN_LINK_REPORTS)) return undefined;
    // A registration by a later incarnation does not count for this incarnation.
    const first = intervals.find(({ untilMs }) => untilMs >= upAtMs);
    const unregisteredMs = first === undefined ? 0 : downAtMs - Math.max(first.fromMs, upAtMs);
    if (unregisteredMs >= this.#registrationTimeoutMs - DRIFT_MS) return undefined;
    return `with ${count} of 2 required pieces of evidence`;
  }
}

function keyOf({ osd, upFrom }: Incarnation): string {
  return `${osd}@${upFrom}`;
}

function append<K, V>(lists: Map<K, V[]>, key: K, value: V): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [value]);
  else list.push(value);
}

function hasAtMostOneUpHost({ osds }: OsdMap, excludedOsd: OsdId): boolean {
  const hosts = new Set<string>();
  for (const [id, { up, host }] of osds) if (up && id !== excludedOsd) hosts.add(host);
  return hosts.size <= 1;
}
