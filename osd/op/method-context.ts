/** The draft of an object as a method of a class sees it. */
import { assert } from "../../cluster/base/assert.ts";
import type { PeerName } from "../../cluster/base/ids.ts";
import { refusalDetail } from "../../cluster/client/class/class-method.ts";
import type { MethodContext } from "../class/object-class.ts";
import type { ObjectDraft } from "./object-draft.ts";
import { fail } from "./step-failure.ts";

export interface MethodCall {
  readonly client: PeerName;
  readonly wallMs: number;
  readonly isMutation: boolean;
}

export class DraftContext implements MethodContext {
  readonly client: PeerName;
  readonly wallMs: number;
  readonly #isMutation: boolean;
  readonly #draft: ObjectDraft;

  constructor(draft: ObjectDraft, { client, wallMs, isMutation }: MethodCall) {
    this.client = client;
    // Some clocks know fractions, which no codec of a time takes.
    this.wallMs = Math.floor(wallMs);
    this.#isMutation = isMutation;
    this.#draft = draft;
  }

  get exists(): boolean {
    return this.#draft.exists;
  }

  get size(): number {
    return this.#draft.data.size;
  }

  get version(): MethodContext["version"] {
    return this.#draft.version;
  }

  get attributes(): MethodContext["attributes"] {
    return this.#draft.attributes;
  }

  setAttribute(name: string, value: Uint8Array | undefined): void {
    if (this.#mayChange(value)) this.#draft.setAttributes([[name, value]]);
  }

  getRows(keys: readonly Uint8Array[]): ReturnType<MethodContext["getRows"]> {
    return this.#draft.rows.getRows(keys);
  }

  getRange(range: Parameters<MethodContext["getRange"]>[0]): ReturnType<MethodContext["getRange"]> {
    return this.#draft.rows.getRange(range);
  }

  setRow(key: Uint8Array, value: Uint8Array | undefined): void {
    if (this.#mayChange(value)) this.#draft.rows.set(key, value);
  }

  removeRange(range: Parameters<MethodContext["removeRange"]>[0]): void {
    if (this.#mayChange(undefined)) this.#draft.rows.removeRange(range);
  }

  create(): void {
    this.#mayChange("all of it");
  }

  remove(): void {
    if (this.#mayChange(undefined)) this.#draft.remove();
  }

  refuse(code: string, detail: string): never {
    return fail("CLASS_REFUSED", refusalDetail(code, detail));
  }

  /** Makes the object where something is put in; false: there is nothing that could be taken away. */
  #mayChange(added: unknown): boolean {
    assert(this.#isMutation, "a method that changes something is declared as a mutation");
    if (added !== undefined) this.#draft.create();
    return this.#draft.exists;
  }
}
