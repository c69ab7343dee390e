/**
 * Checks each acknowledgement, as an OSD sends it, against the state that would survive a power
 * loss at that instant (DurableState). An early acknowledgement therefore fails the run even if
 * no crash follows it. docs/internals/simulation.md lists what each message promises.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { concatBytes, prefixEnd, toHex } from "../../../cluster/base/bytes.ts";
import type { Epoch, OsdId, PeerName } from "../../../cluster/base/ids.ts";
import { verifyChecksum } from "../../../cluster/kv/record-checksum.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { stableMod } from "../../../cluster/map/pool.ts";
import {
  formatVersion,
  isSameVersion,
  type ObjectVersion,
} from "../../../cluster/message/object-version.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import { type Codec, decode } from "../../../cluster/wire/codec.ts";
import { blobKey } from "../../../osd/blob/kv-blob-store.ts";
import { OBJECT_CLASSES } from "../../../osd/daemon/object-classes.ts";
import { isMutation } from "../../../osd/op/plan.ts";
import type { OsdMessage, OsdMessageOf } from "../../../osd/pg/message/peer-messages.ts";
import { type PgInfo, pgInfo } from "../../../osd/pg/state/pg-info.ts";
import { PgKeys } from "../../../osd/pg/state/pg-keys.ts";
import { storedLogEntry } from "../../../osd/pg/state/pg-log.ts";
import { decodeHead, type StoredHead } from "../../../osd/store/head-record.ts";
import { allocatorState } from "../../../osd/store/id-allocator.ts";
import { findEntries } from "../../../osd/store/journal.ts";
import { BLOCK_BYTES } from "../../../osd/store/journal-block.ts";
import { ALLOCATOR_KEY, callerKey, objectKey } from "../../../osd/store/meta-keys.ts";
import { listExtents } from "../../../osd/store/object-data.ts";
import { positionOf } from "../../../osd/store/position.ts";
import { entryBody } from "../../../osd/store/write-ahead-log.ts";
import type { LogEntry, ObjectRef } from "../../../osd/types/log-entry.ts";
import { JOURNAL_PATH, listDurableTables, META } from "../../osd/store/sim-platform.ts";
import { JOURNAL_BYTES } from "../../osd/store/stored-journal-file.ts";
import type { SimDisk } from "../engine/disk.ts";
import type { DiskImage } from "../engine/disk-image.ts";
import type { SimFileSystem } from "../engine/file-system.ts";
import { FileInode } from "../engine/inodes.ts";
import type { SimNode } from "../engine/process.ts";
import { EXTENTS, JOURNAL, journalOffsetOf, type OsdNode } from "./daemons.ts";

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
    for (const [{ osd }, { disk }] of osds) {
      this.#disks.set(osd, new DurableState(disk));
    }
  }

  /** Checks a request or one-way message that an OSD is about to send. */
  checkSent({ osd }: OsdNode, message: OsdMessage): void {
    if (message.type === "replicated") {
      const replica = this.#replica(
        osd,
        message.pg,
        `osd.${osd} acknowledged a write to its primary`,
      );
      replica.requireWrite(message.appliedUpTo);
      replica.requireLogNumber(message.loggedUpTo);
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
        if (request.type === "operate" && response.message.type === "operationResult") {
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
    } else if ("chunks" in request && response.type === "pushed") {
      if (response.result === "complete")
        for (const chunk of request.chunks) replica().requirePush({ ...request, chunk });
    } else if (request.type === "backfillProgress" && response.type === "done") {
      replica().requireBackfill(request);
    } else if (request.type === "history" && response.type === "done") {
      replica().requireHistory(request);
    }
  }

  /** A client must not see a version that could still be lost, even in a read (invariant O3). */
  #checkClientResponse(
    { osd, running }: OsdNode,
    client: PeerName,
    request: OsdMessageOf<"operate">,
    response: OsdMessageOf<"operationResult">,
  ): void {
    const pg = running?.osd.pgs.get(request.pg);
    // If the interval ended while the response was being returned, its acting set is unknown.
    if (pg?.primary === undefined || pg.local.sameIntervalSince > request.epoch) return;
    const { since, mapping } = pg.primary.interval;
    const event = `osd.${osd} responded to ${client}`;
    const acting = membersOf(mapping.acting);
    const isRead = !isMutation(request.steps, OBJECT_CLASSES);
    if (acting.length < (isRead && mapping.erasure ? mapping.erasure.k : mapping.minSize)) {
      this.#reportViolation(`${event} with PG ${pg.local.name} below min_size`);
    }
    const committed = this.#committed.get(pg.local.name);
    // The response to a removal carries no version.
    const version =
      response.version ??
      pg.local.log.findByRequest({ client, sequence: request.sequence })?.version;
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
    const { lastBackfill, pgNum = 0 } = this.#info ?? {};
    // A split has assigned the object to another PG.
    if (pgNum > 0 && stableMod(entry.hash, pgNum) !== this.#pg.seed) return;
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

  requirePush({ chunk, logPosition }: Omit<OsdMessageOf<"push">, "type">): void {
    this.#requireObject(chunk, chunk.change.exists ? chunk.change.version : undefined, logPosition);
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
      if (listExtents(head.data).some((extent) => !this.#disk.hasExtent(extent))) {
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

const JOURNAL_RANGE = {
  gte: JOURNAL,
  lt: assertDefined(prefixEnd(JOURNAL), "the end of the journal"),
};

interface JournalRecord {
  readonly body: Buffer;
  /** The last write to each key, by hexadecimal key. */
  readonly writes: ReadonlyMap<string, Write>;
  readonly extents: ReadonlySet<number>;
}

/**
 * The state that an OSD would recover if it lost power now and every unsynced write were lost: the
 * synced contents of its databases, overlaid with the complete journal records that follow them.
 *
 * It is read from the simulated disk, without the OSD's help, and takes no virtual time.
 */
class DurableState {
  readonly #image: DiskImage;
  readonly #files: SimFileSystem | undefined;
  readonly #journalImage = new Uint8Array(JOURNAL_BYTES);
  /** Decoded journal records by sequence number, valid for `#revision` of the disk. */
  #records = new Map<number, JournalRecord>();
  #revision = -1;

  constructor(disk: SimDisk) {
    this.#image = disk.image;
    this.#files = disk.hasFiles ? disk.files : undefined;
    this.#files?.observers.add((kind) => {
      if (kind === "sync") this.#revision = -1;
    });
  }

  info(pg: PgId): PgInfo | undefined {
    return decodeValue(pgInfo, this.#read(callerKey(new PgKeys(pg).info)));
  }

  logEntry(pg: PgId, number: number): LogEntry | undefined {
    return decodeValue(storedLogEntry, this.#read(callerKey(new PgKeys(pg).entry(number))));
  }

  isMissing(pg: PgId, { object }: ObjectRef): boolean {
    return this.#read(callerKey(new PgKeys(pg).missing(object))) !== undefined;
  }

  head(pg: PgId, { object, hash }: ObjectRef): StoredHead | "corrupt" | undefined {
    const value = this.#read(objectKey(pg.pool, positionOf({ name: object, hash })));
    return value instanceof Uint8Array ? decodeHead(value) : value;
  }

  hasExtent(number: number): boolean {
    if (this.#unappliedRecords().some(({ extents }) => extents.has(number))) return true;
    if (this.#files !== undefined)
      return this.#files.hasRot || hasDurableBlock(this.#files, number);
    return this.#image.synced.get(concatBytes(EXTENTS, blobKey(number))) !== undefined;
  }

  #read(key: Uint8Array): StoredValue {
    const hex = toHex(key);
    const record = this.#unappliedRecords().findLast(({ writes }) => writes.has(hex));
    const write = record?.writes.get(hex);
    if (write === undefined) return this.#readDatabase(key);
    return write.type === "put" ? write.value : undefined;
  }

  #readDatabase(key: Uint8Array): StoredValue {
    const diskKey = concatBytes(META, key);
    if (this.#image.undoWrites?.get(diskKey) === "undone") return "corrupt";
    const stored = this.#image.synced.get(diskKey);
    return stored && (verifyChecksum(key, stored) ?? "corrupt");
  }

  #unappliedRecords(): JournalRecord[] {
    if (this.#revision !== this.#image.revision) this.#records = this.#readJournal();
    this.#revision = this.#image.revision;
    return [...this.#records.values()];
  }

  #readJournal(): Map<number, JournalRecord> {
    const records = new Map<number, JournalRecord>();
    const position = decodeValue(allocatorState, this.#readDatabase(ALLOCATOR_KEY));
    if (position === undefined) return records;
    const image = this.#readJournalImage();
    for (const { sequence, body } of findEntries(image, position.journalId)) {
      // Records after a gap cannot be replayed.
      if (sequence !== position.appliedSequence + records.size + 1) continue;
      const cached = this.#records.get(sequence);
      records.set(sequence, cached?.body.equals(body) ? cached : decodeRecord(Buffer.from(body)));
    }
    return records;
  }

  #readJournalImage(): Uint8Array {
    const file = this.#files?.find(JOURNAL_PATH, "durable");
    if (file instanceof FileInode) return file.durable.subarray(BLOCK_BYTES);
    const image = this.#journalImage.fill(0);
    for (const [key, bytes] of this.#image.synced.entries(JOURNAL_RANGE)) {
      image.set(bytes, journalOffsetOf(key));
    }
    return image;
  }
}

/** Searches the synced tables for an extent's key, which includes the salt in the partition's name. */
function hasDurableBlock(files: SimFileSystem, number: number): boolean {
  return listDurableTables(files).some(({ name, table }) =>
    table.durable.includes(
      Buffer.from(`${toHex(blobKey(number))}01${name.split(/[-.]/)[1]}`, "hex"),
    ),
  );
}

type StoredValue = Uint8Array | "corrupt" | undefined;

function decodeValue<T>(codec: Codec<T>, value: StoredValue): T | undefined {
  return value instanceof Uint8Array ? decode(codec, value) : undefined;
}

function decodeRecord(body: Buffer): JournalRecord {
  const { writes, extents } = decode(entryBody, body);
  return {
    body,
    writes: new Map(writes.map((write) => [toHex(write.key), write])),
    extents: new Set(extents.map(({ number }) => number)),
  };
}
