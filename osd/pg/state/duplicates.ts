/**
 * What was answered to requests that the log has forgotten, for as long as their clients may ask again (O4). Each operation of
 * a client says below which number it has all answers; a client that says nothing for a long time has given up.
 */
import { objectVersion } from "../../../cluster/message/object-version.ts";
import { STEPS_MAX, stepResult } from "../../../cluster/message/osd-op.ts";
import { bool, list, record, type TypeOf } from "../../../cluster/wire/codec.ts";
import { type LogEntry, type RequestId, requestId } from "./log-entry.ts";

/** A client stops asking after 2 minutes; this is ample for clocks and pauses. */
export const CLIENT_SILENCE_MS = 600_000;
/** Of a PG; beyond it the oldest go. Clients have fewer than that under way. */
export const DUPLICATES_MAX = 10_000;

export const duplicate = record({
  request: requestId,
  version: objectVersion,
  /** Its object was gone after it, so it is answered without a version. */
  isRemoval: bool,
  results: list(stepResult, { max: STEPS_MAX }),
});
export type Duplicate = TypeOf<typeof duplicate>;

interface Client {
  /** All numbers below have been answered. */
  unanswered: number;
  heardMs: number;
}

export type Answered = Pick<Duplicate, "version" | "isRemoval" | "results">;

export class Duplicates {
  readonly #answers = new Map<string, Duplicate>();
  readonly #clients = new Map<string, Client>();

  constructor(answers: Iterable<Duplicate> = [], nowMs = 0) {
    for (const answer of answers) this.add(answer, nowMs);
  }

  get size(): number {
    return this.#answers.size;
  }

  [Symbol.iterator](): IterableIterator<Duplicate> {
    return this.#answers.values();
  }

  get(request: Pick<RequestId, "client" | "number">): Answered | undefined {
    return this.#answers.size === 0 ? undefined : this.#answers.get(requestKey(request));
  }

  add(answer: Duplicate, nowMs: number): void {
    this.#answers.set(requestKey(answer.request), answer);
    this.heard(answer.request, nowMs);
  }

  /** A client asked for something in this PG. */
  heard({ client, unanswered }: RequestId, nowMs: number): void {
    const known = this.#clients.get(client);
    if (known === undefined) this.#clients.set(client, { unanswered, heardMs: nowMs });
    else {
      known.unanswered = Math.max(known.unanswered, unanswered);
      known.heardMs = nowMs;
    }
  }

  /** The log forgets these entries. Those whose requests may come again are kept here, and returned. */
  keep(entries: readonly LogEntry[]): Duplicate[] {
    const kept: Duplicate[] = [];
    for (const { request, version, isRemoval, results } of entries) {
      if (request === undefined || this.#isAnswered(request)) continue;
      const answer = { request, version, isRemoval, results };
      this.#answers.set(requestKey(request), answer);
      kept.push(answer);
    }
    return kept;
  }

  /** Forgets what nobody will ask for again, and returns it. */
  expire(nowMs: number): Duplicate[] {
    for (const [name, { heardMs }] of this.#clients) {
      if (nowMs - heardMs >= CLIENT_SILENCE_MS) this.#clients.delete(name);
    }
    const expired: Duplicate[] = [];
    for (const [key, answer] of this.#answers) {
      if (this.#answers.size <= DUPLICATES_MAX && !this.#isAnswered(answer.request)) continue;
      this.#answers.delete(key);
      expired.push(answer);
    }
    return expired;
  }

  /** Its client has said that it has the answer: what comes now is left over from a connection that is gone. */
  isOver({ client, number }: Pick<RequestId, "client" | "number">): boolean {
    const known = this.#clients.get(client);
    return known !== undefined && number < known.unanswered;
  }

  #isAnswered({ client, number }: RequestId): boolean {
    const known = this.#clients.get(client);
    return known === undefined || number < known.unanswered;
  }
}

function requestKey({ client, number }: Pick<RequestId, "client" | "number">): string {
  return `${client} ${number}`;
}
