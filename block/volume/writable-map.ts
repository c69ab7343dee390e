/** Changes the object map of a volume whose lock this process holds. */

import { ALLOW_WHEN_FULL } from "../../client/class/space.ts";
import { isMissing } from "../../client/required-object.ts";
import type { Done } from "../../client/service.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { MAX_OMAP_ENTRIES, type ObjectStep } from "../../cluster/message/osd-op.ts";
import {
  checkResult,
  MissingObjectError,
  type ObjectClient,
  omapEntriesOf,
} from "./environment.ts";
import type { Version } from "./layers.ts";
import {
  CONCURRENCY,
  decodeEntry,
  encodeKey,
  encodeRecord,
  encodeVersion,
  INTENT_TAG,
  ignoreDeletedPool,
  listPageNumbers,
  listWhiteouts,
  type ObjectId,
  ObjectMap,
  pageOf,
  VERSION_TAG,
  versionsStep,
  withPages,
} from "./object-map.ts";
import type { VolumeRecord } from "./record.ts";

const REMOVE_STEPS: readonly ObjectStep[] = [{ type: "remove" }];
const WHITEOUT_STEPS: readonly ObjectStep[] = [{ type: "writeFull", length: 0 }, ALLOW_WHEN_FULL];

/** An atomic change to one page. */
export interface PageChange {
  /** Replaces the version of the same layer. If it has data, it also replaces the intent. */
  readonly added?: (ObjectId & Version) | undefined;
  readonly removed: readonly ObjectId[];
}

export interface Intent extends ObjectId {
  /** The data object belongs to a whiteout, so it must be emptied instead of deleted. */
  readonly isWhiteout?: boolean;
}

interface HeldLock {
  readonly client: ObjectClient;
  update(change: (volume: VolumeRecord) => VolumeRecord): Promise<VolumeRecord>;
}

export class WritableMap extends ObjectMap {
  readonly #lock: HeldLock;
  readonly #volume: VolumeRecord;
  /** The pages that have a copy of this tenure's record. */
  readonly #stampedPages = new Set<number>();
  /** The pages that this tenure has created. One catalog update records all that are waiting. */
  readonly #createdPages = new Set<number>();
  readonly #catalogSlot = new Semaphore(1);

  constructor(lock: HeldLock, volume: VolumeRecord) {
    super(lock.client, volume);
    this.#lock = lock;
    this.#volume = volume;
  }

  /** Records the intent to create an object, and returns the existing versions at its index. */
  async addIntent(object: ObjectId): Promise<Version[]> {
    const steps = [setIntentsStep([object]), versionsStep(object.index)];
    return omapEntriesOf(await this.#change(pageOf(object.index), steps)).entries.map(decodeEntry);
  }

  /** Returns the intents that the change has added. Pass them to `settle`. */
  async commit(page: number, { added, removed }: PageChange): Promise<Intent[]> {
    const intents: Intent[] = [...removed];
    const keys = removed.map((version) => encodeKey(VERSION_TAG, version));
    if (added?.hasData) keys.push(encodeKey(INTENT_TAG, added));
    else if (added !== undefined) intents.push({ isWhiteout: true, ...added });
    await this.#change(page, [
      ALLOW_WHEN_FULL,
      setIntentsStep(intents),
      { type: "removeOmapKeys", keys },
      { type: "setOmapValues", entries: added === undefined ? [] : [encodeVersion(added)] },
    ]);
    return intents;
  }

  /** Deletes or empties data objects of one page, and then removes their intents. */
  async settle(intents: readonly Intent[]): Promise<void> {
    const [first] = intents;
    if (first === undefined) return;
    await forEachConcurrently(intents, new Semaphore(CONCURRENCY), async (intent) => {
      const steps = intent.isWhiteout ? WHITEOUT_STEPS : REMOVE_STEPS;
      checkResult(await this.client.operate(this.dataAddress(intent), steps), "NOT_FOUND");
    });
    const keys = intents.map((intent) => encodeKey(INTENT_TAG, intent));
    await this.#change(pageOf(first.index), [ALLOW_WHEN_FULL, { type: "removeOmapKeys", keys }]);
  }

  /** Settles an object's intent, if it has one. The caller must hold the object's lock. */
  async settleOrphan(object: ObjectId): Promise<void> {
    const keys = [VERSION_TAG, INTENT_TAG].map((tag) => encodeKey(tag, object));
    const { entries } = await this.query(pageOf(object.index), { type: "getOmapValues", keys });
    const hasEntry = (tag: number) => entries.some(({ key }) => key[0] === tag);
    // Only a whiteout can have both entries.
    if (hasEntry(INTENT_TAG)) await this.settle([{ isWhiteout: hasEntry(VERSION_TAG), ...object }]);
  }

  /**
   * Deletes all pages, including any that a crashed holder created but did not record. Returns
   * false if it has stopped early.
   */
  async deletePages(shouldStop: () => boolean): Promise<boolean> {
    this.pages = (await this.#lock.update((volume) => ({ ...volume, pages: EMPTY_BYTES }))).pages;
    let hasStopped = false;
    await this.#forEachPage(async (number) => {
      hasStopped ||= shouldStop();
      if (hasStopped) return;
      checkResult(await this.client.operate(this.pageAddress(number), REMOVE_STEPS), "NOT_FOUND");
    });
    return !hasStopped;
  }

  /**
   * Records the pages of a volume that has no bitmap yet. Its whiteouts get intents, which make
   * garbage collection create their data objects.
   */
  async upgrade(): Promise<VolumeRecord> {
    const existing: number[] = [];
    let { collectFrom } = this.#volume;
    await this.#forEachPage(async (number) => {
      const result = await this.operate(number, [this.#stampStep(), ALLOW_WHEN_FULL]);
      if (isMissing(result)) return;
      existing.push(number);
      if (!checkResult(result, "UNFOUND")) return;
      const whiteouts = listWhiteouts((await this.readPage(number)).versions);
      while (whiteouts.length > 0) {
        collectFrom = 0;
        await this.#change(number, [
          ALLOW_WHEN_FULL,
          setIntentsStep(whiteouts.splice(0, MAX_OMAP_ENTRIES)),
        ]);
      }
    });
    return await this.#lock.update((volume) => withPages({ ...volume, collectFrom }, existing));
  }

  async #change(number: number, steps: readonly ObjectStep[]): Promise<Done> {
    if (!this.usesPage(number)) await this.#createPage(number);
    const isStamped = this.#stampedPages.has(number);
    const result = await this.operate(number, isStamped ? steps : [this.#stampStep(), ...steps]);
    if (isMissing(result)) throw new MissingObjectError(this.pageAddress(number));
    if (result.type === "done") this.#stampedPages.add(number);
    return checkResult(result);
  }

  /** A page is created before it is recorded, and recorded before it gets entries (invariant B8). */
  async #createPage(number: number): Promise<void> {
    const steps = [this.#stampStep(), ALLOW_WHEN_FULL];
    checkResult(await this.client.operate(this.pageAddress(number), steps));
    this.#createdPages.add(number);
    await this.#catalogSlot.acquire();
    try {
      if (this.usesPage(number)) return;
      const volume = await this.#lock.update((current) =>
        withPages(current, [...this.#createdPages]),
      );
      this.pages = volume.pages;
    } finally {
      this.#catalogSlot.release();
    }
  }

  #stampStep(): ObjectStep {
    return { type: "setOmapValues", entries: [encodeRecord(this.#volume)] };
  }

  #forEachPage(task: (number: number) => Promise<void>): Promise<void> {
    const numbers = listPageNumbers(this.#volume);
    return forEachConcurrently(numbers, new Semaphore(CONCURRENCY), task).catch(ignoreDeletedPool);
  }
}

function setIntentsStep(objects: readonly ObjectId[]): ObjectStep {
  const entries = objects.map((object) => ({
    key: encodeKey(INTENT_TAG, object),
    value: EMPTY_BYTES,
  }));
  return { type: "setOmapValues", entries };
}
