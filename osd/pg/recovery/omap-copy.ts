/**
 * Copies a large omap to a backfill target while clients keep writing to it (invariant O24).
 *
 * The target applies one ordered stream to a temporary object: the pages of the omap, and every
 * write since the copy began. A write states results, so it does no harm to a page that already
 * includes it. Writes must be blocked only for `finish`, which reads no omap entry.
 */
import { isSameVersion, type ObjectVersion } from "../../../cluster/message/object-version.ts";
import type { Turn } from "../../scheduler/scheduler.ts";
import type { ListedObject, ObjectHead, ObjectKey, OpenObject } from "../../store/object-store.ts";
import type { LogEntry, ObjectRef } from "../../types/log-entry.ts";
import type { ObjectChange } from "../../types/object-change.ts";
import { requestHeader } from "../backend/pg-context.ts";
import type { PgPeer } from "../backend/pg-peer.ts";
import { estimateChangeSize } from "../backend/replication.ts";
import { MAX_OMAP_PUSH_CHUNKS, type RecoveryChunk } from "../message/peer-messages.ts";
import { asCorrupt, baseChange, buildOmapChunk, openReadable } from "./push-builder.ts";
import { type RecoveryContext, TURN_MS } from "./recovery.ts";

/** Each value over 1 KiB costs a seek, and client reads queue behind those of a page. */
const MIN_PAGE_BYTES = 64 << 10;
const MAX_PAGE_BYTES = 1 << 20;
/** Pages grow only while they are read this fast, because a client can arrive at any time. */
const FAST_PAGE_MS = 50;
const MAX_MESSAGE_BYTES = 2 << 20;
const MAX_QUEUED_BYTES = 32 << 20;

export function hasLargeOmap({ size, omapBytes }: ListedObject): boolean {
  return size === 0 && omapBytes > MIN_PAGE_BYTES;
}

export class OmapCopy {
  readonly object: ObjectRef;
  readonly #context: RecoveryContext;
  readonly #peer: PgPeer;
  readonly #key: ObjectKey;
  readonly #stopWatching: () => void;
  /** The writes that have yet to be sent. */
  readonly #queue: ObjectChange[] = [];
  #queuedBytes = 0;
  /** The version that the last queued write has produced. */
  #version: ObjectVersion;
  #nextKey: Uint8Array | undefined;
  #pageBytes = MIN_PAGE_BYTES;
  #state: "reading" | "following" | "closed" = "reading";

  /** The caller has blocked writes to the object, and confirmed its version. */
  constructor(context: RecoveryContext, peer: PgPeer, { key, version }: ListedObject) {
    this.object = { object: key.name, hash: key.hash };
    this.#context = context;
    this.#peer = peer;
    this.#key = key;
    this.#version = version;
    this.#stopWatching = context.replication.watch((...write) => this.#recordWrite(...write));
  }

  get isReading(): boolean {
    return this.#state === "reading";
  }

  /** Sends pages, each followed by the queued writes, for one turn. */
  async sendPages({ hasClients }: Turn): Promise<void> {
    const { clock, store } = this.#context.host;
    const untilMs = clock.nowMs() + TURN_MS;
    while (this.isReading && clock.nowMs() < untilMs) {
      const startMs = clock.nowMs();
      const page = await this.#read((object, head) =>
        buildOmapChunk(store, object, head, this.#nextKey, this.#pageBytes).catch(asCorrupt),
      );
      const mayGrow = !hasClients && clock.nowMs() - startMs < FAST_PAGE_MS;
      this.#pageBytes = mayGrow ? Math.min(2 * this.#pageBytes, MAX_PAGE_BYTES) : MIN_PAGE_BYTES;
      if (page === undefined || page === "corrupt" || !this.isReading) return this.close();
      this.#nextKey = page.chunk.next?.omapKey;
      if (this.#nextKey === undefined) this.#state = "following";
      await this.#sendChanges([page.chunk.change, ...this.#takeWrites()]);
    }
  }

  sendWrites(): Promise<void> {
    return this.#sendChanges(this.#takeWrites());
  }

  /** Installs the copy on the target. Returns false if the object must be pushed in full instead. */
  async finish(): Promise<boolean> {
    await this.sendWrites();
    const change = await this.#read((_, head) => baseChange(head, false));
    const isInstalled = change !== undefined && (await this.#send([this.#toChunk(change)], 0));
    this.close();
    return isInstalled;
  }

  close(): void {
    this.#state = "closed";
    this.#stopWatching();
    this.#takeWrites();
  }

  #recordWrite(entry: LogEntry, change: ObjectChange): void {
    if (entry.object !== this.#key.name) return;
    const isContinuous = isSameVersion(entry.prior, this.#version) && !change.resetsObject;
    this.#version = entry.version;
    this.#queue.push(change);
    this.#queuedBytes += estimateChangeSize(change);
    const isOnlyOmap = change.exists && change.size === 0;
    if (!isContinuous || !isOnlyOmap || this.#queuedBytes > MAX_QUEUED_BYTES) this.close();
  }

  #takeWrites(): ObjectChange[] {
    this.#queuedBytes = 0;
    return this.#queue.splice(0);
  }

  /** Returns undefined if the local object is damaged, or has changed other than by a write. */
  async #read<T>(read: (object: OpenObject, head: ObjectHead) => T | Promise<T>) {
    const { host, local } = this.#context;
    const object = await openReadable(host.store, this.#key);
    try {
      if (object?.head === undefined || local.missing.has(this.#key.name)) return undefined;
      if (!isSameVersion(object.head.version, this.#version)) return undefined;
      return await read(object, object.head);
    } finally {
      object?.close();
    }
  }

  /** Leaves the attributes to `finish`. */
  async #sendChanges(changes: readonly ObjectChange[]): Promise<void> {
    const chunks: RecoveryChunk[] = [];
    let bytes = 0;
    for (const change of changes) {
      const size = estimateChangeSize(change);
      const isFull = bytes + size > MAX_MESSAGE_BYTES || chunks.length === MAX_OMAP_PUSH_CHUNKS;
      if (isFull && chunks.length > 0) {
        await this.#send(chunks.splice(0), bytes);
        bytes = 0;
      }
      chunks.push({ ...this.#toChunk({ ...change, attributes: [] }), next: { offset: 0 } });
      bytes += size;
    }
    if (chunks.length > 0) await this.#send(chunks, bytes);
  }

  #toChunk(change: ObjectChange): RecoveryChunk {
    return { ...this.object, change, next: undefined, isPartial: false };
  }

  /** Returns whether the target has installed the copy. */
  async #send(chunks: readonly RecoveryChunk[], bytes: number): Promise<boolean> {
    if (this.#state === "closed") return false;
    const { host, local, interval } = this.#context;
    const peer = this.#peer;
    peer.omapPushCount += 1;
    const header = { ...requestHeader(this.#context), logPosition: local.log.head.number };
    const request = { type: "pushOmap", ...header, sequence: peer.omapPushCount, chunks } as const;
    const result = (await host.call(interval, peer.osd, request, "pushed"))?.message.result;
    interval.throwIfEnded();
    if (result === "full") peer.isTooFull = true;
    else host.recordRecovery(Number(result === "complete"), bytes);
    if (result !== "more") this.close();
    return result === "complete";
  }
}
