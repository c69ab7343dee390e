/** The `MethodContext` that a class method runs with, backed by the object's uncommitted state. */

import { formatClassError } from "../../client/class/class-method.ts";
import { assert } from "../../cluster/base/assert.ts";
import type { PeerName } from "../../cluster/base/ids.ts";
import type { ClusterTime, MethodContext } from "../class/object-class.ts";
import type { OmapQuery } from "../store/object-store.ts";
import type { ObjectDraft } from "./object-draft.ts";
import type { OmapRange } from "./omap-draft.ts";
import { fail } from "./step-failure.ts";

/** Caps a declared omap size, which may come from a client, so that sums cannot overflow. */
const MAX_DECLARED_OMAP_BYTES = 2 ** 40;

export interface MethodCall {
  readonly client: PeerName;
  readonly time: ClusterTime;
  readonly isMutation: boolean;
}

export class DraftMethodContext implements MethodContext {
  readonly client: PeerName;
  readonly time: ClusterTime;
  hasChangedDraft = false;
  readonly #isMutation: boolean;
  readonly #draft: ObjectDraft;

  constructor(draft: ObjectDraft, { client, time, isMutation }: MethodCall) {
    this.client = client;
    this.time = time;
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
    if (this.#beginChange(value !== undefined)) this.#draft.setAttributes([[name, value]]);
  }

  getOmapValue(key: Uint8Array): ReturnType<MethodContext["getOmapValue"]> {
    return this.#draft.omap.getOmapValue(key);
  }

  getOmapValues(keys: readonly Uint8Array[]): ReturnType<MethodContext["getOmapValues"]> {
    return this.#draft.omap.getOmapValues(keys);
  }

  getRange(range: OmapQuery): ReturnType<MethodContext["getRange"]> {
    return this.#draft.omap.getRange(range);
  }

  setOmapValue(key: Uint8Array, value: Uint8Array | undefined): void {
    if (this.#beginChange(value !== undefined)) this.#draft.omap.set(key, value);
  }

  removeRange(range: OmapRange): void {
    if (this.#beginChange(false)) this.#draft.omap.removeRange(range);
  }

  declareOmapBytes(bytes: number): void {
    if (this.#beginChange(false)) this.#draft.omap.declareBytes(toOmapSize(bytes));
  }

  create(): void {
    this.#beginChange(true);
  }

  remove(): void {
    if (this.#beginChange(false)) this.#draft.remove();
  }

  fail(code: string, detail: string): never {
    return fail("CLASS_REFUSED", formatClassError(code, detail));
  }

  /** Creates the object if `shouldCreate` is set. Returns false if there is no object to change. */
  #beginChange(shouldCreate: boolean): boolean {
    assert(
      this.#isMutation,
      "a class method that changes its object must be declared as a mutation",
    );
    this.hasChangedDraft = true;
    if (shouldCreate) this.#draft.create();
    return this.#draft.exists;
  }
}

function toOmapSize(bytes: number): number {
  return bytes > 0 ? Math.min(Math.floor(bytes), MAX_DECLARED_OMAP_BYTES) : 0;
}
