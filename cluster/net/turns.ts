/**
 * Admission control for the event loop (see ledger.ts). Each principal starts a limited number of
 * requests per iteration, so a flood delays another principal's request by only a few requests.
 * Nothing is held while a request waits for its client or for an OSD.
 */
import type { Clock } from "../base/clock.ts";

export const MAX_STARTS_PER_TURN = 8;
/** A lone principal gets longer turns, because larger batches need fewer system calls. */
const MAX_STARTS_ALONE = 128;
const ALONE_AFTER_MS = 1_000;
const MAX_ACCEPTS_PER_TURN = 16;

export class Turns {
  readonly #clock: Clock;
  /** The principals that have started a request in this turn. */
  readonly #active = new Map<string, { startCount: number; readonly queue: (() => void)[] }>();
  #hasAccepted = false;
  #acceptCount = 0;
  #lastPrincipal = "";
  #sharedAtMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns a promise only if the request must wait for a later iteration. */
  take(principal: string): Promise<void> | undefined {
    if (principal !== this.#lastPrincipal) this.#sharedAtMs = this.#clock.nowMs();
    this.#lastPrincipal = principal;
    const turn = this.#active.get(principal);
    if (turn === undefined) {
      if (this.#active.size === 0) this.#clock.soon(this.#advance);
      this.#active.set(principal, { startCount: 1, queue: [] });
    } else if (turn.queue.length > 0 || ++turn.startCount > this.#maxStarts) {
      return new Promise((resolve) => turn.queue.push(resolve));
    }
    return undefined;
  }

  /**
   * Call for each new connection. Node accepts only one per iteration, so a turn is extended while
   * more arrive. Otherwise a busy server would leave a client behind a full listen queue.
   */
  noteAccept(): void {
    this.#hasAccepted = true;
  }

  get #maxStarts(): number {
    const isAlone = this.#clock.nowMs() - this.#sharedAtMs > ALONE_AFTER_MS;
    return isAlone ? MAX_STARTS_ALONE : MAX_STARTS_PER_TURN;
  }

  readonly #advance = (): void => {
    const isExtended = this.#hasAccepted && ++this.#acceptCount < MAX_ACCEPTS_PER_TURN;
    this.#hasAccepted = false;
    if (isExtended) {
      this.#clock.soon(this.#advance);
      return;
    }
    this.#acceptCount = 0;
    for (const [principal, turn] of this.#active) {
      const started = turn.queue.splice(0, this.#maxStarts);
      turn.startCount = started.length;
      if (started.length === 0) this.#active.delete(principal);
      for (const start of started) start();
    }
    if (this.#active.size > 0) this.#clock.soon(this.#advance);
  };
}
