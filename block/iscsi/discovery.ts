/**
 * SendTargets discovery. It needs no authentication, so all waiting sessions share one scan of the
 * catalog, and scans take at most a fifth of the time.
 */
import { type Clock, sleep } from "../../cluster/base/clock.ts";
import { SerialQueue } from "../../cluster/base/waiters.ts";
import type { Catalog } from "../volume/catalog.ts";
import { parseTargetName, targetNameOf } from "../volume/initiators.ts";
import type { Connection } from "./connection.ts";
import {
  createHeader,
  decodeKeys,
  encodeTarget,
  FIELD,
  FLAG,
  MAX_TEXT_SIZE,
  NO_TAG,
  OPCODE,
} from "./protocol.ts";

const MAX_LISTED_TARGETS = 4_096;
/** The pause after a scan, as a multiple of its duration. */
const PAUSE_FACTOR = 4;
/** A scan that waited for an unavailable PG must not delay the next one for long. */
const MAX_PAUSE_MS = 5_000;
const CONTINUATION_TAG = 1;

/** Target names by initiator. */
type Listings = Map<string, string[]>;

export class Discovery {
  readonly #catalog: Catalog;
  readonly #clock: Clock;
  readonly #listPortals: () => readonly string[];
  readonly #scans = new SerialQueue();
  /** The scan that has not started yet, and so will see every grant made until now. */
  #next: { readonly listings: Listings; readonly done: Promise<void> } | undefined;
  #nextScanAtMs = Number.NEGATIVE_INFINITY;

  constructor(catalog: Catalog, clock: Clock, listPortals: () => readonly string[]) {
    this.#catalog = catalog;
    this.#clock = clock;
    this.#listPortals = listPortals;
  }

  /** Serves a discovery session until its logout. */
  async serve(connection: Connection, initiator: string): Promise<void> {
    const { header, parameters } = connection;
    const maxLength = Math.min(parameters.maxSendLength, MAX_TEXT_SIZE);
    let targets: string[] = [];
    let text = Buffer.alloc(0);
    for (;;) {
      const request = await connection.receive([OPCODE.textRequest, OPCODE.logoutRequest]);
      if (!connection.acceptSequence()) continue;
      if (header.opcode === OPCODE.logoutRequest)
        return await connection.send(createHeader(OPCODE.logoutResponse, header.taskTag));
      if (header.u32(FIELD.transferTag) === NO_TAG) {
        const wanted = decodeKeys(request)?.get("SendTargets");
        if (wanted === undefined) throw new Error("a text request lacks SendTargets");
        targets = [...(await this.#listTargets(initiator, wanted))];
        text = Buffer.alloc(0);
      }
      const portals = this.#listPortals();
      while (text.length <= maxLength && targets.length > 0)
        text = Buffer.concat([text, encodeTarget(targets.shift() as string, portals)]);
      const isLast = text.length <= maxLength;
      const response = createHeader(
        OPCODE.textResponse,
        header.taskTag,
        isLast ? NO_TAG : CONTINUATION_TAG,
      );
      if (!isLast) response[FIELD.flags] = FLAG.continue;
      await connection.send(response, text.subarray(0, maxLength));
      text = text.subarray(maxLength);
    }
  }

  async #listTargets(initiator: string, wanted: string): Promise<readonly string[]> {
    if (wanted !== "All") {
      const ref = parseTargetName(wanted);
      const volume = ref && (await this.#catalog.find(ref));
      return volume?.initiators?.has(initiator) && !volume.isRemoving ? [targetNameOf(volume)] : [];
    }
    const listings: Listings = this.#next?.listings ?? new Map();
    const targets = listings.get(initiator) ?? [];
    listings.set(initiator, targets);
    this.#next ??= { listings, done: this.#scans.run(() => this.#scan(listings)) };
    await this.#next.done;
    return targets;
  }

  async #scan(listings: Listings): Promise<void> {
    const clock = this.#clock;
    if (clock.nowMs() < this.#nextScanAtMs) await sleep(clock, this.#nextScanAtMs - clock.nowMs());
    this.#next = undefined;
    const startedAtMs = clock.nowMs();
    try {
      for await (const volume of this.#catalog.listVisible()) {
        if (volume.isRemoving) continue;
        for (const initiator of volume.initiators?.keys() ?? []) {
          const targets = listings.get(initiator);
          if (targets && targets.length < MAX_LISTED_TARGETS) targets.push(targetNameOf(volume));
        }
      }
    } finally {
      const pauseMs = Math.min(PAUSE_FACTOR * (clock.nowMs() - startedAtMs), MAX_PAUSE_MS);
      this.#nextScanAtMs = clock.nowMs() + pauseMs;
    }
  }
}
