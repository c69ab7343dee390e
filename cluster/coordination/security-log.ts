/**
 * The security log: each change and its author (invariant A20). The active controller writes it.
 *
 * Each source has one znode, called a page, for each UTC day on which it has events:
 *
 *   /kelp/security/user.2026-12-31
 *
 * An event is never removed from its page. One that exceeds its principal's budget is only counted.
 */
import { principalOf } from "../base/author.ts";
import { utf8Size } from "../base/bytes.ts";
import type { Timer } from "../base/clock.ts";
import type { Log } from "../base/log.ts";
import { encode, list, record, str, type TypeOf, tryDecode, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { ANY_VERSION } from "../zookeeper/protocol/records.ts";
import { ensurePath } from "../zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { describeAnnouncement, readAnnouncements } from "./announcements.ts";
import type { NumberedEvent } from "./cluster-log.ts";
import { guardedWrite, type LeaderTerm } from "./guarded-write.ts";
import { SECURITY_LOG_PATH } from "./paths.ts";
import { readChildNodes } from "./read-many.ts";

/** Pages are counted instead of dated, so that a controller with a wrong clock cannot expire all. */
export const DAYS_KEPT = 30;
export const MAX_PAGE_BYTES = 256 << 10;
/** The daily budget of each principal, by source. */
const BUDGET_BYTES = { admin: 64 << 10, user: 16 << 10, daemon: 16 << 10 };
/** The budget once a page is half full, which keeps the other half for principals with few events. */
const MIN_BUDGET_BYTES = 1 << 10;
const ENTRY_OVERHEAD_BYTES = 24;
/** Counts are saved lazily, so that a flood of events does not become a flood of znode writes. */
const SAVE_DELAY_MS = 30_000;

export type SecuritySource = keyof typeof BUDGET_BYTES;

/** An event, or else the number of a principal's merged events and the time of the last. */
const entry = record({ wallMs: u53, principal: str, text: str, mergedCount: u53 });
type Entry = TypeOf<typeof entry>;
const securityPage = versioned(1, list(entry, { max: MAX_PAGE_BYTES }));

export class SecurityLogWriter {
  readonly #term: LeaderTerm;
  readonly #source: SecuritySource;
  readonly #log: Log;
  #page = new Page("", []);
  /** Serializes all access to the page. */
  #queue = Promise.resolve();
  /** Set while the page has unsaved changes. */
  #timer: Timer | undefined;

  constructor(term: LeaderTerm, source: SecuritySource, log: Log) {
    this.#term = term;
    this.#source = source;
    this.#log = log;
    term.signal?.addEventListener("abort", () => this.#timer?.cancel());
  }

  /** Resolves once the event is stored or counted, or the failure is logged. */
  append(author: string, text: string): Promise<void> {
    const { clock } = this.#term.client;
    const wallMs = Math.floor(clock.wallMs());
    const name = `${this.#source}.${dayOf(wallMs)}`;
    const principal = principalOf(author);
    // Other sources have logged the event themselves, and must not be able to flood this log file.
    if (this.#source === "admin") this.#log.info(text, { author });
    return this.#enqueue(async () => {
      if (name !== this.#page.name) await this.#openPage(name);
      const event = { wallMs, principal, text, mergedCount: 0 };
      const hasGrown = this.#page.add(event, BUDGET_BYTES[this.#source]);
      if (hasGrown && this.#source !== "admin") this.#log.info(text, { author });
      if (hasGrown) await this.#save();
      else this.#saveLater();
    });
  }

  #enqueue(work: () => Promise<void>): Promise<void> {
    this.#queue = this.#queue.then(work).catch((error: unknown) => {
      this.#log.warn("cannot write the security log", { error });
      if (this.#page.name !== "") this.#saveLater();
    });
    return this.#queue;
  }

  #saveLater(): void {
    const { client, signal } = this.#term;
    if (signal?.aborted) return;
    this.#timer ??= client.clock.after(SAVE_DELAY_MS, () => void this.#enqueue(() => this.#save()));
  }

  async #save(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    const [path, data] = [pathOf(this.#page.name), encode(securityPage, this.#page.entries)];
    const write = { type: "setData", path, data, version: ANY_VERSION } as const;
    await withRetries(this.#term.client, () => ensurePath(this.#term.client, path));
    await guardedWrite(this.#term, [write], async () => false);
  }

  async #openPage(name: string): Promise<void> {
    const { client } = this.#term;
    if (this.#timer !== undefined) await this.#save();
    this.#page = await withRetries(client, async () => {
      await ensurePath(client, pathOf(name));
      await client.sync(SECURITY_LOG_PATH); // An earlier controller may have written the page.
      const { children } = await client.getChildren(SECURITY_LOG_PATH);
      const others = children.filter((each) => each.startsWith(this.#source) && each !== name);
      for (const expired of others.toSorted().slice(0, -DAYS_KEPT))
        await ignoreError("NONODE", client.delete(pathOf(expired)));
      return new Page(name, decodePage(name, (await client.getData(pathOf(name))).data));
    });
  }
}

class Page {
  readonly name: string;
  readonly entries: Entry[] = [];
  readonly #usedBytes = new Map<string, number>();
  #totalBytes = 0;

  constructor(name: string, entries: readonly Entry[]) {
    this.name = name;
    for (const each of entries) this.#push(each);
  }

  /** Returns false if the event only increased a count. */
  add(event: Entry, budgetBytes: number): boolean {
    const usedBytes = this.#usedBytes.get(event.principal) ?? 0;
    const isFull = this.#totalBytes >= MAX_PAGE_BYTES;
    const isCrowded = this.#totalBytes >= MAX_PAGE_BYTES / 2;
    if (!isFull && usedBytes < (isCrowded ? MIN_BUDGET_BYTES : budgetBytes)) {
      this.#push(event);
      return true;
    }
    const principal = isFull ? "various principals" : event.principal;
    const index = this.entries.findIndex(
      (each) => each.mergedCount && each.principal === principal,
    );
    const mergedCount = (this.entries[index]?.mergedCount ?? 0) + 1;
    const merged = { wallMs: event.wallMs, principal, text: "", mergedCount };
    if (index < 0) this.#push(merged);
    else this.entries[index] = merged;
    return index < 0;
  }

  #push(added: Entry): void {
    const size = ENTRY_OVERHEAD_BYTES + utf8Size(added.principal + added.text);
    this.entries.push(added);
    this.#usedBytes.set(added.principal, (this.#usedBytes.get(added.principal) ?? 0) + size);
    this.#totalBytes += size;
  }
}

/** Returns all events, oldest first. Their numbers are only positions in this result. */
export async function readSecurityLog(client: ZooKeeperClient): Promise<NumberedEvent[]> {
  const events = [...(await readChildNodes(client, SECURITY_LOG_PATH))].flatMap(([name, data]) => {
    // A compromised daemon can name any author.
    const origin = name.startsWith("daemon") ? " (via a daemon)" : "";
    return decodePage(name, data).map((each) => ({ origin, ...each }));
  });
  // An announced change stays visible even if its event was only counted (invariant A14).
  const mergedDays = events.filter((each) => each.mergedCount).map((each) => dayOf(each.wallMs));
  for (const each of (await readAnnouncements(client)).entries) {
    if (!mergedDays.includes(dayOf(each.wallMs))) continue;
    events.push({ ...each, principal: "", text: describeAnnouncement(each), origin: " (alert)" });
  }
  return events
    .sort((left, right) => left.wallMs - right.wallMs)
    .map(({ wallMs, principal, text, mergedCount, origin }, index) => ({
      number: index + 1,
      wallMs,
      level: mergedCount > 0 || principal === "" ? "warn" : "info",
      text: (text || `further changes on this day: ${mergedCount}, by ${principal}`) + origin,
    }));
}

const dayOf = (wallMs: number): string => new Date(wallMs).toISOString().slice(0, 10);
const pathOf = (name: string): string => `${SECURITY_LOG_PATH}/${name}`;

/** A page is empty until its first write. A damaged page becomes an event that reports the loss. */
function decodePage(name: string, data: Uint8Array): readonly Entry[] {
  if (data.byteLength === 0) return [];
  const wallMs = Date.parse(name.slice(name.indexOf(".") + 1)) || 0;
  const text = `lost the events in ${pathOf(name)}, which could not be decoded`;
  return tryDecode(securityPage, data) ?? [{ wallMs, principal: "", text, mergedCount: 0 }];
}
