/** Places for work that only so many may do at once: first for what is urgent, then for who asked first. */
import type { Clock } from "../../cluster/base/clock.ts";

/** Who is refused asks again, so that nobody holds one place for long while it waits for another. */
export const WAIT_MS_MAX = 500;

interface Waiting {
  readonly holder: string;
  readonly isNeeded: () => boolean;
  readonly isUrgent: boolean;
  readonly answer: (isGranted: boolean) => void;
}

export class Reservations {
  readonly #max: () => number;
  readonly #clock: Clock;
  /** With the question whether the holder still needs it: who lost it need not say so. */
  readonly #held = new Map<string, () => boolean>();
  /** In the order in which they asked. */
  readonly #waiting = new Set<Waiting>();
  /** Urgent ones that gave a place back unused: until somebody else had a turn, they wait for it like all. */
  readonly #givingWay = new Set<string>();

  /** `max` is asked each time: it is a setting. */
  constructor(max: () => number, clock: Clock) {
    this.#max = max;
    this.#clock = clock;
  }

  /** Whether the holder has a place, if need be after waiting for one a little. It may ask for the one that it has. */
  take(holder: string, isNeeded: () => boolean, isUrgent = false): Promise<boolean> {
    return new Promise((resolve) => {
      const answer = (isGranted: boolean): void => {
        this.#waiting.delete(waiting);
        timer.cancel();
        resolve(isGranted);
      };
      const waiting = { holder, isNeeded, isUrgent, answer };
      const timer = this.#clock.after(WAIT_MS_MAX, () => {
        this.#grant();
        answer(false);
      });
      this.#waiting.add(waiting);
      this.#grant();
    });
  }

  /** Unused, if there was none elsewhere that it needs as well. */
  release(holder: string, isUsed = true): void {
    if (isUsed) this.#givingWay.delete(holder);
    else this.#givingWay.add(holder);
    if (this.#held.delete(holder)) this.#grant();
  }

  /**
   * A place goes to who has waited for it. Were it free for a moment, who gave it back could ask again and have it first, time after
   * time, though it only waits with it for a place elsewhere.
   */
  #grant(): void {
    for (const [holder, isNeeded] of this.#held) {
      if (!isNeeded()) this.#held.delete(holder);
    }
    const isFirst = ({ holder, isUrgent }: Waiting) => isUrgent && !this.#givingWay.has(holder);
    const inTurn = [...this.#waiting].toSorted(
      (left, right) => Number(isFirst(right)) - Number(isFirst(left)),
    );
    for (const { holder, isNeeded, isUrgent, answer } of inTurn) {
      if (!isNeeded()) answer(false);
      else if (this.#held.has(holder) || this.#held.size < this.#max()) {
        this.#held.set(holder, isNeeded);
        if (!isUrgent) this.#givingWay.clear();
        answer(true);
      }
    }
  }
}
