/**
 * The possible contents of a single-writer object. An acknowledged operation has been applied. One
 * that timed out may or may not have been, but cannot be applied after a later one is acknowledged.
 */
import { equalBytes } from "../../../cluster/base/bytes.ts";

/** Undefined means that the object does not exist. */
export type Content = Uint8Array | undefined;
export type Effect = (content: Content) => Content;

export class ObjectRecord {
  #possible: readonly Content[] = [undefined];

  get possible(): readonly Content[] {
    return this.#possible;
  }

  recordAcknowledged(effect: Effect): void {
    this.#possible = distinct(this.#possible.map(effect));
  }

  recordIndeterminate(effect: Effect): void {
    this.#possible = distinct([...this.#possible, ...this.#possible.map(effect)]);
  }

  isPossible(content: Content): boolean {
    return this.#possible.some((possible) => isSame(possible, content));
  }
}

export function isSame(left: Content, right: Content): boolean {
  if (left === undefined || right === undefined) return left === right;
  return equalBytes(left, right);
}

/** Abbreviates content for error messages. */
export function describeContent(content: Content): string {
  if (content === undefined) return "absent";
  return `${content.byteLength} bytes ${Buffer.from(content.subarray(0, 12)).toString("hex")}...`;
}

function distinct(contents: readonly Content[]): readonly Content[] {
  return contents.filter(
    (content, index) => contents.findIndex((other) => isSame(other, content)) === index,
  );
}
