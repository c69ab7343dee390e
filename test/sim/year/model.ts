/** What each object, page or file of a subject has contained at any time. */
import { createCipheriv, hash } from "node:crypto";
import { type Prng, randomBytes } from "../../../cluster/base/prng.ts";

/** Digests by the name of the item. */
export type Contents = ReadonlyMap<string, string>;

/** A change took effect at some instant between its two times. */
interface Change {
  readonly fromMs: number;
  readonly untilMs: number;
  /** Undefined for a deletion. */
  readonly digest: string | undefined;
}

export const digestOf = (data: Uint8Array): string => hash("md5", data);

/** Returns incompressible bytes. A key stream is much faster than the generator itself. */
export function generateData(prng: Prng, size: number): Uint8Array {
  const cipher = createCipheriv("aes-128-ctr", randomBytes(prng, 16), new Uint8Array(16));
  return cipher.update(new Uint8Array(size));
}

export class Model {
  readonly #changes = new Map<string, Change[]>();

  record(name: string, change: Change): void {
    const changes = this.#changes.get(name) ?? [];
    changes.push(change);
    changes.sort((left, right) => left.fromMs - right.fromMs);
    this.#changes.set(name, changes);
  }

  /** Records contents that a restore has brought back, or that survived a loss. */
  adopt(contents: Contents, fromMs: number, untilMs: number): void {
    for (const name of this.#changes.keys()) {
      const digest = contents.get(name);
      const [only, other] = this.#listPossible(name, untilMs, untilMs);
      if (only !== digest || other !== undefined) this.record(name, { fromMs, untilMs, digest });
    }
  }

  /** Returns Infinity if nothing has changed since that time. */
  findNextChange(afterMs: number): number {
    const next = [...this.#changes.values()].map((changes) =>
      changes.find(({ fromMs }) => fromMs > afterMs),
    );
    return Math.min(...next.map((change) => change?.untilMs ?? Infinity));
  }

  /** Returns the items that may exist at that time. */
  listNames(atMs: number): string[] {
    return [...this.#changes.keys()].filter((name) =>
      this.#listPossible(name, atMs, atMs).some(Boolean),
    );
  }

  /** Returns the items whose contents were not current at any time in the range. */
  listMismatches(contents: Contents, fromMs: number, untilMs = fromMs): string[] {
    const names = new Set([...this.#changes.keys(), ...contents.keys()]);
    return [...names]
      .filter((name) => !this.#listPossible(name, fromMs, untilMs).includes(contents.get(name)))
      .map((name) => `${name} is ${contents.has(name) ? "wrong" : "missing"}`);
  }

  #listPossible(name: string, fromMs: number, untilMs: number): (string | undefined)[] {
    const changes = this.#changes.get(name) ?? [];
    const base = changes.findLastIndex((change) => change.untilMs < fromMs);
    const later = changes.slice(base + 1).filter((change) => change.fromMs <= untilMs);
    return [changes[base]?.digest, ...later.map(({ digest }) => digest)];
  }
}
