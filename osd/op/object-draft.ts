/**
 * An object as the steps of an operation have made it so far. The steps see it, and at the end it says what is different from
 * the object in the store, which nobody has touched until then.
 *
 * Whatever puts something into an object makes it if it is not there; whatever takes something away does not.
 */
import { utf8Size } from "../../cluster/base/bytes.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../cluster/message/object-version.ts";
import {
  ATTRIBUTE_NAME_SIZE_MAX,
  ATTRIBUTES_MAX,
  ATTRIBUTES_SIZE_MAX,
} from "../../cluster/message/osd-op.ts";
import type { ObjectChange } from "../message/object-change.ts";
import { NAMED_ROWS_MAX } from "../pg/state/log-entry.ts";
import type { ObjectStore, OpenObject } from "../store/object-store.ts";
import { DataDraft } from "./data-draft.ts";
import { RowsDraft } from "./rows-draft.ts";
import { limit } from "./step-failure.ts";

type Attributes = ReadonlyMap<string, Uint8Array>;
const NO_ATTRIBUTES: Attributes = new Map();

export interface DraftedChange {
  readonly change: Omit<ObjectChange, "version">;
  /** The bytes of its writes. */
  readonly payload: readonly Uint8Array[];
  /** Undefined: more than these rows and the attributes may be different. */
  readonly changedRows: readonly Uint8Array[] | undefined;
}

const REMOVAL: DraftedChange = {
  change: {
    exists: false,
    isFresh: true,
    keeps: 0,
    size: 0,
    writes: [],
    attributes: [],
    removedRanges: [],
    rows: [],
  },
  payload: [],
  changedRows: undefined,
};

export class ObjectDraft {
  /** Before the operation. */
  readonly version: ObjectVersion;
  readonly data: DataDraft;
  readonly rows: RowsDraft;
  readonly #stored: Attributes;
  #attributes: Attributes;
  #changedAttributes: Set<string> | undefined;
  #exists: boolean;
  #isFresh: boolean;

  constructor(object: OpenObject, store: Pick<ObjectStore, "getRows" | "getRange">) {
    const { head } = object;
    this.version = head?.version ?? VERSION_ZERO;
    this.data = new DataDraft(head?.size ?? 0);
    this.rows = new RowsDraft(object, store);
    this.#stored = head?.attributes ?? NO_ATTRIBUTES;
    this.#attributes = this.#stored;
    this.#exists = head !== undefined;
    this.#isFresh = head === undefined;
  }

  get exists(): boolean {
    return this.#exists;
  }

  get attributes(): Attributes {
    return this.#attributes;
  }

  create(): void {
    this.#exists = true;
  }

  remove(): void {
    this.#exists = false;
    this.#isFresh = true;
    this.#attributes = NO_ATTRIBUTES;
    this.#changedAttributes = undefined;
    this.data.truncate(0);
    this.rows.clear();
  }

  /** Undefined removes. */
  setAttributes(changes: Iterable<readonly [name: string, value: Uint8Array | undefined]>): void {
    const attributes = new Map(this.#attributes);
    this.#changedAttributes ??= new Set();
    for (const [name, value] of changes) {
      limit("the name of an attribute has", utf8Size(name), ATTRIBUTE_NAME_SIZE_MAX);
      this.#changedAttributes.add(name);
      if (value === undefined) attributes.delete(name);
      else attributes.set(name, value);
    }
    limit("the object would have", attributes.size, ATTRIBUTES_MAX, "attributes");
    limit("the object would have attributes of", attributesSize(attributes), ATTRIBUTES_SIZE_MAX);
    this.#attributes = attributes;
  }

  finish(): DraftedChange {
    if (!this.#exists) return REMOVAL;
    const isFresh = this.#isFresh;
    const { keeps, size, writes, payload } = this.data.finish();
    const { removedRanges, rows } = this.rows.finish();
    const attributes = this.#attributeChanges();
    const isWhole =
      isFresh || this.data.isChanged || removedRanges.length > 0 || rows.length > NAMED_ROWS_MAX;
    return {
      change: { exists: true, isFresh, keeps, size, writes, attributes, removedRanges, rows },
      payload,
      changedRows: isWhole ? undefined : rows.map(({ key }) => key),
    };
  }

  #attributeChanges(): ObjectChange["attributes"] {
    const changes: { name: string; value: Uint8Array | undefined }[] = [];
    for (const name of this.#changedAttributes ?? []) {
      const value = this.#attributes.get(name);
      // One that came and went again is no change, or many such would not fit into a message.
      const isThere = !this.#isFresh && this.#stored.has(name);
      if (value !== undefined || isThere) changes.push({ name, value });
    }
    return changes;
  }
}

export function attributesSize(attributes: Attributes): number {
  let size = 0;
  for (const [name, value] of attributes) size += utf8Size(name) + value.byteLength;
  return size;
}
