import { fail } from "./step-failure.ts";

/** The bytes of all writes of an operation, which its steps take one after the other. */
export class PayloadReader {
  readonly #payload: Uint8Array;
  #taken = 0;

  constructor(payload: Uint8Array) {
    this.#payload = payload;
  }

  take(length: number): Uint8Array {
    const left = this.#payload.byteLength - this.#taken;
    if (length > left) {
      fail("INVALID", `the step writes ${length} bytes, and the payload has ${left} left for it`);
    }
    this.#taken += length;
    return this.#payload.subarray(this.#taken - length, this.#taken);
  }

  finish(): void {
    const left = this.#payload.byteLength - this.#taken;
    if (left > 0) fail("INVALID", `the payload has ${left} bytes that no step writes`);
  }
}
