/**
 * Checks each acknowledgement, as an OSD sends it, against the state that would survive a power
 * loss at that instant (durable-state.ts). An early acknowledgement therefore fails the run even if
 * no crash follows it. docs/internals/simulation.md lists what each message promises.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { Epoch, OsdId, PeerName } from "../../../cluster/base/ids.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import {
  formatVersion,
  isSameVersion,
  type ObjectVersion,
} from "../../../cluster/message/object-version.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import type { OsdMessage, OsdMessageOf } from "../../../osd/message/peer-messages.ts";
import type { PgInfo } from "../../../osd/pg/state/pg-info.ts";
import { positionOf } from "../../../osd/store/position.ts";
import type { LogEntry, ObjectRef } from "../../../osd/types/log-entry.ts";
import type { SimNode } from "../engine/process.ts";
import type { OsdNode } from "./daemons.ts";
import { DurableState } from "./durable-state.ts";

/** A message between OSDs about one interval of a PG. */
type PgMessage = Extract<OsdMessage, { readonly since: Epoch }>;

export class DurabilityChecker {
  /** Number of checks of a message against a disk. */
  checkCount = 0;
  readonly #reportViolation: (reason: string) => void;
  readonly #disks = new Map<OsdId, DurableState>();
  /** By PG, the latest interval in which a primary has finished peering. */
  readonly #peeredSince = new Map<string, number>();
  /** By PG, the newest version reported to a client and the interval in which that happened. */
  readonly #committed = new Map<string, { version: ObjectVersion; since: Epoch }>();

  constructor(osds: ReadonlyMap<OsdNode, SimNode>, reportViolation: (reason: string) => void) {
    this.#reportViolation = reportViolation;
    for (const [{ osd }, { disk }] of osds) this.#disks.set(osd, new DurableState(disk.image));
  }

  /** Checks a request or one-way message that an OSD is about to send. */
  checkSent({ osd }: OsdNode, message: OsdMessage): void {
    if (message.type === "replicated") {
      const replica = this.#replica(
        osd,
        message.pg,
        `osd.${osd} acknowledged a write to its primary`,
      );
      replica.requireWrite(message.number);
      replica.requireLogNumber(message.logged);
    } else if (message.type === "activate") {
      const pg = formatPgId(message.pg);
      this.#peeredSince.set(pg, Math.max(message.since, this.#peeredSince.get(pg) ?? 0));
      this.#replica(osd, message.pg, `osd.${osd} sent activate`).requireActivation(message);
    }
  }

  /** Wraps an OSD's handler to check its responses. */
  checkResponses(
    osdNode: OsdNode,
    handler: TransportHandler<OsdMessage>,
  ): TransportHandler<OsdMessage> {
    return {
      receive: (received) => handler.receive(received),
      handleRequest: async (received, context) => {
        const response = await handler.handleRequest(received, context);
        const { from, message: request } = received;
        if (request.type === "operate" && response.message.type === "operated") {
          this.#checkClientResponse(osdNode, from, request, response.message);
        } else if ("since" in request) this.#checkPeerResponse(osdNode, request, response.message);
        return response;
      },
    };
  }

  #checkPeerResponse({ osd }: OsdNode, request: PgMessage, response: OsdMessage): void {
    const replica = () => this.#replica(osd, request.pg, `osd.${osd} responded to ${request.type}`);
    if (response.type === "info" && response.info !== undefined) {
      // A retry that arrives after peering can see writes in flight. Its response is not used.
      const isStale = request.since <= (this.#peeredSince.get(formatPgId(request.pg)) ?? 0);
      if (!isStale) replica().requireLogVersion(response.info.lastUpdate);
    } else if (request.type === "activate" && response.type === "activated") {
      replica().requireActivation(request);
    } else if (request.type === "push" && response.type === "pushed") {
      if (response.result === "complete") replica().requirePush(request);
    } else if (request.type === "backfillProgress" && response.type === "done") {
      replica().requireBackfill(request);
    } else if (request.type === "history" && response.type === "done") {
      replica().requireHistory(request);
    }
  }

  /** Applies to reads too: a client must not see a version that could still be lost (invariant O3). */
  #checkClientResponse(
    { osd, running }: OsdNode,
    client: PeerName,
    request: OsdMessageOf<"operate">,
    response: OsdMessageOf<"operated">,
  ): void {
    const pg = running?.osd.pgs.get(request.pg);
    // If the interval ended while the response was being returned, its acting set is unknown.
    if (pg?.primary === undefined || pg.local.sameIntervalSince > request.epoch) return;
    const { since, mapping } = pg.primary.interval;
    const event = `osd.${osd} responded to ${client}`;
    const acting = membersOf(mapping.acting);
    if (acting.length < mapping.minSize) {
      this.#reportViolation(`${event} with PG ${pg.local.name} below min_size`);
    }
    const committed = this.#committed.get(pg.local.name);
    // The response to a removal carries no version.
    const version =
      response.version ?? pg.local.log.findByRequest({ client, number: request.number })?.version;
    for (const member of acting) {
      const replica = this.#replica(member, request.pg, event);
      if (replica.hasLeftInterval(since)) continue;
      // Peering must preserve everything that was acknowledged in earlier intervals.
      if (committed && committed.since < since) replica.requireLogVersion(committed.version);
      if (version === undefined) continue;
      replica.requireLogVersion(version);
      replica.requireWrite(version.number);
    }
    if (version !== undefined && version.number > (committed?.version.number ?? 0)) {
      this.#committed.set(pg.local.name, { version, since });
    }
  }

  #replica(osd: OsdId, pg: PgId, event: string): DurableReplica {
    this.checkCount += 1;
    return new DurableReplica(
      assertDefined(this.#disks.get(osd), "the disk of an OSD"),
      pg,
      (what) =>
        this.#reportViolation(
          `${event}, but ${what} of PG ${formatPgId(pg)} is not durable on osd.${osd}`,
        ),
    );
  }
}

/** Assertions about the durable state of one PG on one OSD, at one instant. */
class DurableReplica {
  readonly #disk: DurableState;
  readonly #pg: PgId;
  readonly #info: PgInfo | undefined;
  readonly #notDurable: (what: string) => void;

  constructor(disk: DurableState, pg: PgId, notDurable: (what: string) => void) {
    this.#disk = disk;
    this.#pg = pg;
    this.#info = disk.info(pg);
    this.#notDurable = notDurable;
  }

  /**
   * A delayed primary can respond after a replica has lost its disk, discarded the PG (interval 0
   * or no info) or moved to a later interval. That replica was checked when it acknowledged.
   */
  hasLeftInterval(since: Epoch): boolean {
    const current = this.#info?.sameIntervalSince ?? 0;
    return current === 0 || current > since;
  }

  /** Returns the log entry, unless it has been trimmed. */
  requireLogNumber(number: number): LogEntry | undefined {
    if (this.#isTrimmed(number)) return undefined;
    const entry = this.#disk.logEntry(this.#pg, number);
    if (entry === undefined) this.#notDurable(`log entry ${number}`);
    return entry;
  }

  requireLogVersion(version: ObjectVersion): void {
    const entry = this.requireLogNumber(version.number);
    if (entry === undefined || isSameVersion(entry.version, version)) return;
    this.#notDurable(`version ${formatVersion(version)}`);
  }

  /** Requires a log entry and its effect, unless the object awaits recovery or backfill. */
  requireWrite(number: number): void {
    const entry = this.requireLogNumber(number);
    if (entry === undefined || this.#disk.isMissing(this.#pg, entry)) return;
    const lastBackfill = this.#info?.lastBackfill;
    const position = positionOf({ name: entry.object, hash: entry.hash });
    if (lastBackfill !== undefined && Buffer.compare(position, lastBackfill) >= 0) return;
    this.#requireObject(entry, entry.isRemoval ? undefined : entry.version, number);
  }

  requireActivation({ since, info }: OsdMessageOf<"activate">): void {
    this.requireLogVersion(info.lastUpdate);
    // Below min_size, the primary activates replicas without marking the interval as started.
    if (info.lastIntervalStarted === since && this.#info?.lastIntervalStarted !== since) {
      this.#notDurable(`the start of interval ${since}`);
    }
  }

  requirePush({ piece, at }: OsdMessageOf<"push">): void {
    this.#requireObject(piece, piece.change.exists ? piece.change.version : undefined, at);
  }

  requireBackfill({ to }: OsdMessageOf<"backfillProgress">): void {
    const lastBackfill = this.#info?.lastBackfill;
    const isBehind =
      lastBackfill !== undefined && (to === undefined || Buffer.compare(lastBackfill, to) < 0);
    if (this.#info === undefined || isBehind) this.#notDurable("the backfill position");
  }

  requireHistory({ history }: OsdMessageOf<"history">): void {
    const { lastIntervalStarted: started = 0, lastIntervalClean: clean = 0 } =
      this.#info?.history ?? {};
    if (started < history.lastIntervalStarted || clean < history.lastIntervalClean)
      this.#notDurable("the history");
  }

  /**
   * Requires an object at `version` with all its extents, or absent if `version` is undefined,
   * unless a write after log entry `number` has replaced it.
   */
  #requireObject(object: ObjectRef, version: ObjectVersion | undefined, number: number): void {
    const head = this.#disk.head(this.#pg, object);
    // Injected bit rot is not the OSD's fault.
    if (head === "corrupt" || (head?.version.number ?? 0) > number) return;
    if (version === undefined) {
      if (head !== undefined) this.#notDurable(`the removal of ${object.object}`);
    } else if (head !== undefined && isSameVersion(head.version, version)) {
      const pieces = "pieces" in head.data ? head.data.pieces : [];
      if (pieces.some((piece) => piece && !this.#disk.hasExtent(piece.extent.number))) {
        this.#notDurable(`the data of ${object.object}`);
      }
    } else if (!this.#mayBeRemovedAfter(object, number)) {
      this.#notDurable(`${object.object} at ${formatVersion(version)}`);
    }
  }

  #mayBeRemovedAfter({ object }: ObjectRef, number: number): boolean {
    for (let next = number + 1; ; next++) {
      const entry = this.#disk.logEntry(this.#pg, next);
      if (entry === undefined) return this.#isTrimmed(next);
      if (entry.object === object && entry.isRemoval) return true;
    }
  }

  #isTrimmed(number: number): boolean {
    return number <= (this.#info?.logTail.number ?? 0);
  }
}
