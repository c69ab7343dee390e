/**
 * Applies the recovery chunks of pushed and pulled objects.
 *
 * An object that fits in one chunk replaces the old version directly. A larger one is assembled in
 * a temporary object and then swapped in, so that neither a reader nor a crash can expose half an
 * object (invariant O7).
 */

import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { isSameVersion, type ObjectVersion } from "../../../cluster/message/object-version.ts";
import type {
  Change,
  ObjectKey,
  ObjectStore,
  OpenObject,
  Position,
} from "../../store/object-store.ts";
import { compareEnds, positionOf } from "../../store/position.ts";
import type { PgHost } from "../backend/pg-host.ts";
import { IGNORE_CORRUPTION, type PgWriter } from "../backend/pg-writer.ts";
import type { OsdMessageOf, RecoveryChunk } from "../message/peer-messages.ts";
import type { LocalPg } from "../state/local-pg.ts";
import { chunkBytes, isWholeObject, withoutOldAttributes } from "./push-builder.ts";

/** "unexpected" means that the chunk is out of sequence and the sender must start over. */
export type PushResult = OsdMessageOf<"pushed">["result"];

export interface IncomingChunk {
  readonly chunk: RecoveryChunk;
  readonly payload: Uint8Array;
}

interface IncomingObject {
  readonly temporary: OpenObject;
  readonly version: ObjectVersion;
}

type ReceiverHost = Pick<PgHost, "store" | "admitRecovery">;

export class PushReceiver {
  readonly #host: ReceiverHost;
  readonly #store: ObjectStore;
  readonly #local: LocalPg;
  readonly #writer: PgWriter;
  readonly #incoming = new Map<string, IncomingObject>();
  /** The temporary object of the unlocked omap copy (omap-copy.ts). */
  #omap: OpenObject | undefined;
  #lastOmapPush = { sequence: 0, result: Promise.resolve<PushResult>("unexpected") };

  constructor(host: ReceiverHost, local: LocalPg, writer: PgWriter) {
    this.#host = host;
    this.#store = host.store;
    this.#local = local;
    this.#writer = writer;
  }

  /**
   * Applies a chunk durably, and clears the missing entry once the needed version is complete.
   * Versions other than `need` are rejected, because log merging could not roll them back.
   */
  receive(incoming: IncomingChunk, need?: ObjectVersion): Promise<PushResult> {
    return this.#admit([incoming.chunk], () => this.#applyChunk(incoming, need));
  }

  /** A refusal also frees the earlier chunks of these objects, and any unfinished omap copy. */
  async #admit(
    chunks: readonly RecoveryChunk[],
    apply: () => Promise<PushResult>,
  ): Promise<PushResult> {
    const bytes = chunks.reduce((sum, chunk) => sum + chunkBytes(chunk), 0);
    const result = await this.#host.admitRecovery(bytes, apply);
    if (result !== undefined) return result;
    for (const { object } of chunks) this.#drop(object);
    this.dropOmap();
    return "full";
  }

  async #applyChunk(
    { chunk, payload }: IncomingChunk,
    need = this.#local.missing.get(chunk.object)?.need,
  ): Promise<PushResult> {
    const { object: name, hash, change, next, isPartial } = chunk;
    const key: ObjectKey = { pool: this.#local.pg.pool, hash, name };
    if (need !== undefined && !meetsNeed(change.version, need)) return "unexpected";
    const incoming = this.#incoming.get(name);
    if (incoming === undefined || change.resetsObject || isPartial) {
      this.#drop(name);
      if (next === undefined) return this.#applySingleChunk(key, chunk, payload);
      if (!change.resetsObject) return "unexpected";
      const temporary = this.#store.openTemporary(key);
      this.#incoming.set(name, { temporary, version: change.version });
      await this.#commit({ object: temporary, change, payload });
      return "more";
    }
    if (!isSameVersion(incoming.version, change.version)) return "unexpected";
    // Ignore a duplicate of an earlier chunk, which would truncate the data received since.
    if (change.size < (incoming.temporary.head?.size ?? 0)) return "more";
    await this.#commit({ object: incoming.temporary, change, payload });
    // The interval may have ended, or the sender may have started over, during the commit.
    if (this.#incoming.get(name) !== incoming) return "unexpected";
    if (next !== undefined) return "more";
    this.#incoming.delete(name);
    return await this.#install(incoming.temporary, change.version);
  }

  /** Applies the requests of an omap copy once each, and only in order (invariant O24). */
  async receiveOmap(sequence: number, chunks: readonly RecoveryChunk[]): Promise<PushResult> {
    const last = this.#lastOmapPush;
    if (sequence <= last.sequence) return sequence === last.sequence ? last.result : "unexpected";
    if (sequence > last.sequence + 1) this.dropOmap();
    const result = this.#admit(chunks, () => this.#applyOmapChunks(chunks));
    this.#lastOmapPush = { sequence, result };
    return await this.#lastOmapPush.result;
  }

  /** Discards an unfinished omap copy, unless its object is at or beyond `until`. */
  dropOmap(until?: Position): void {
    if (this.#omap === undefined || compareEnds(positionOf(this.#omap.key), until) >= 0) return;
    this.#omap.close();
    this.#omap = undefined;
  }

  async #applyOmapChunks(chunks: readonly RecoveryChunk[]): Promise<PushResult> {
    const [first] = chunks;
    if (first?.change.resetsObject) {
      this.dropOmap();
      const { pool } = this.#local.pg;
      this.#omap = this.#store.openTemporary({ pool, hash: first.hash, name: first.object });
    }
    const object = this.#omap;
    const isValid = ({ object: name, change }: RecoveryChunk): boolean =>
      name === object?.key.name && change.exists && change.size + change.writes.length === 0;
    if (first === undefined || object === undefined || !chunks.every(isValid)) return "unexpected";
    await this.#commit(...chunks.map(({ change }) => ({ object, change, payload: EMPTY_BYTES })));
    if (this.#omap !== object) return "unexpected";
    if (first.next !== undefined) return "more";
    this.#omap = undefined;
    return await this.#install(object, first.change.version);
  }

  async #install(temporary: OpenObject, version: ObjectVersion): Promise<PushResult> {
    await this.#writer.apply(
      [temporary.key],
      ([to]) => ({
        moves: [{ from: temporary, to: to as OpenObject }],
        records: this.#clearMissing(temporary.key.name, version),
      }),
      IGNORE_CORRUPTION,
    );
    temporary.close();
    return "complete";
  }

  /** Stores whole objects in one transaction, or none of them. `payload` holds their data in order. */
  receiveBatch(chunks: readonly RecoveryChunk[], payload: Uint8Array): Promise<PushResult> {
    return this.#admit(chunks, () => this.#applyBatch(chunks, payload));
  }

  async #applyBatch(chunks: readonly RecoveryChunk[], payload: Uint8Array): Promise<PushResult> {
    const { missing, pg } = this.#local;
    const pushes: Omit<Change, "object">[] = [];
    let offset = 0;
    for (const chunk of chunks) {
      const { change } = chunk;
      const isNeeded = meetsNeed(change.version, missing.get(chunk.object)?.need ?? change.version);
      if (!isNeeded || !isWholeObject(chunk)) return "unexpected";
      pushes.push({ change, payload: payload.subarray(offset, offset + change.size) });
      offset += change.size;
    }
    if (offset !== payload.byteLength) return "unexpected";
    for (const { object } of chunks) this.#drop(object);
    await this.#writer.apply(
      chunks.map(({ object: name, hash }) => ({ pool: pg.pool, hash, name })),
      (objects) => ({
        changes: pushes.map((push, index) => ({ ...push, object: objects[index] as OpenObject })),
        records: chunks.flatMap(({ object, change }) => this.#clearMissing(object, change.version)),
      }),
      IGNORE_CORRUPTION,
    );
    return "complete";
  }

  /** Discards all incomplete objects. */
  clear(): void {
    this.dropOmap();
    for (const name of [...this.#incoming.keys()]) this.#drop(name);
  }

  async #applySingleChunk(
    key: ObjectKey,
    { change, isPartial }: RecoveryChunk,
    payload: Uint8Array,
  ): Promise<PushResult> {
    // A partial chunk needs its base version, which may have been found corrupt since the chunk was
    // requested.
    const base = this.#local.missing.get(key.name)?.have;
    const isApplicable = isPartial ? base !== undefined : change.resetsObject;
    if (!isApplicable) return "unexpected";
    let isCorrupt = false;
    await this.#writer.apply(
      [key],
      ([object]) => {
        const { head } = object as OpenObject;
        isCorrupt = isPartial && !(head && base && isSameVersion(head.version, base));
        if (isCorrupt) return {};
        const finalChange = isPartial ? withoutOldAttributes(change, head) : change;
        return {
          changes: [{ object: object as OpenObject, change: finalChange, payload }],
          records: this.#clearMissing(key.name, change.version),
        };
      },
      IGNORE_CORRUPTION,
    );
    return isCorrupt ? "unexpected" : "complete";
  }

  #clearMissing(name: string, version: ObjectVersion): Write[] {
    const missing = this.#local.missing.get(name);
    return missing && meetsNeed(version, missing.need) ? this.#local.clearMissing(name) : [];
  }

  #commit(...changes: Change[]): Promise<void> {
    return this.#store.commit({ sequencer: `${this.#local.name} incoming`, changes });
  }

  #drop(name: string): void {
    this.#incoming.get(name)?.temporary.close();
    this.#incoming.delete(name);
  }
}

/** If the needed version is undecided, the primary sends the one that won the vote. */
function meetsNeed(version: ObjectVersion, need: ObjectVersion): boolean {
  return need.number === 0 || isSameVersion(need, version);
}
