/**
 * Checks the history of the cluster map against what the OSDs saw and what the monitors applied:
 *
 * - Every OSD sees the same map for a given epoch.
 * - Each epoch was written by the controller that held the election at the time (invariant C2).
 * - An OSD never restarts within a single epoch (invariant C5).
 * - An OSD is marked down only with enough evidence (invariant C4; see failure-evidence.ts).
 */
import type { Epoch, OsdId, PeerName } from "../../../cluster/base/ids.ts";
import type { EpochRecord } from "../../../cluster/map/epoch-record.ts";
import { applyIncremental, computeDigest, EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import type { Transport } from "../../../cluster/net/transport.ts";
import type { Outcome, Trigger } from "../../../monitor/tree/batch.ts";
import { FailureEvidence } from "./failure-evidence.ts";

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

  /** Wraps an OSD's transport to record its failure reports. */
  observeOsd(transport: Transport<ControllerMessage>): Transport<ControllerMessage> {
    return observeRequests(transport, {
      onRequest: (message) => {
        if (message.type === "boot") {
          for (const { peer } of message.failedChecks) {
            this.evidence.recordLinkFailure([message.osd, peer], this.#options.nowMs());
          }
        }
        if (message.type !== "failure") return;
        const { reporter } = message;
        this.evidence.recordLinkFailure([reporter, message.osd], this.#options.nowMs());
        this.evidence.recordFailureReport(message, { reporter, reportedMs: this.#options.nowMs() });
      },
    });
  }

  /**
   * Wraps a controller's transport to record failed probes. `processOf` identifies the probed
   * incarnation.
   */
  observeController(
    transport: Transport<ControllerMessage>,
    processOf: (osd: OsdId) => { readonly upFrom: Epoch; readonly nonce: number },
  ): Transport<ControllerMessage> {
    const probeFailed = (peer: PeerName, nonce?: number): void => {
      const osd = Number(peer.slice("osd.".length)) as OsdId;
      const known = processOf(osd);
      // A response from a different incarnation counts as a failed probe.
      if (nonce === known.nonce) return;
      this.evidence.recordProbeFailure({ osd, upFrom: known.upFrom }, this.#options.nowMs());
    };
    return observeRequests(transport, {
      onResponse: (peer, message) => {
        if (message.type === "probed") probeFailed(peer, message.nonce);
      },
      onError: (peer) => probeFailed(peer),
    });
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
      const next = applyIncremental(map, record.rows);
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
    const upMs = this.#published[upFrom - 1]?.atMs ?? 0;
    const downMs = this.#published[epoch - 1]?.atMs ?? 0;
    const problem = this.evidence.checkMarkDown({ osd, upFrom }, { before, upMs, downMs });
    if (problem === undefined) return;
    const reason = causes.map(({ what }) => what).join("; ");
    this.#options.reportViolation(
      `epoch ${epoch} marks osd.${osd} down ${problem} (invariant C4): ${reason}`,
    );
  }
}

function observeRequests(
  transport: Transport<ControllerMessage>,
  on: {
    readonly onRequest?: (message: ControllerMessage) => void;
    readonly onResponse?: (peer: PeerName, message: ControllerMessage) => void;
    readonly onError?: (peer: PeerName) => void;
  },
): Transport<ControllerMessage> {
  return {
    self: transport.self,
    route: (peer, address) => transport.route(peer, address),
    send: (peer, outgoing) => transport.send(peer, outgoing),
    close: (graceMs) => transport.close(graceMs),
    request: async (peer, outgoing, options) => {
      on.onRequest?.(outgoing.message);
      try {
        const received = await transport.request(peer, outgoing, options);
        on.onResponse?.(peer, received.message);
        return received;
      } catch (error) {
        on.onError?.(peer);
        throw error;
      }
    },
  };
}
