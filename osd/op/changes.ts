/**
 * Steps that change the object. Those that put something in make it if it is not there; those that take something away fail
 * then, because their caller was wrong about it.
 */
import { OBJECT_SIZE_MAX, OMAP_ROWS_MAX } from "../../cluster/message/osd-op.ts";
import { needNoObject, needObject } from "./conditions.ts";
import type { PayloadReader } from "./payload-reader.ts";
import { limit } from "./step-failure.ts";
import type { StepHandlers } from "./step-handlers.ts";

type ChangeType =
  | "create"
  | "write"
  | "writeFull"
  | "append"
  | "zero"
  | "truncate"
  | "remove"
  | "setAttributes"
  | "removeAttributes"
  | "setRows"
  | "removeRows"
  | "removeRange";

export const CHANGES: StepHandlers<ChangeType, void, [payload: PayloadReader]> = {
  create(draft, { isExclusive }) {
    if (isExclusive) needNoObject(draft);
    draft.create();
  },
  write(draft, { offset, length }, payload) {
    checkOffset(offset);
    draft.create();
    draft.data.write(offset, payload.take(length));
  },
  writeFull(draft, { length }, payload) {
    draft.create();
    draft.data.truncate(0);
    draft.data.write(0, payload.take(length));
  },
  append(draft, { length }, payload) {
    draft.create();
    draft.data.write(draft.data.size, payload.take(length));
  },
  zero(draft, { offset, length }) {
    needObject(draft);
    checkOffset(offset);
    draft.data.zero(offset, length);
  },
  truncate(draft, { size }) {
    needObject(draft);
    draft.data.truncate(size);
  },
  remove(draft) {
    needObject(draft);
    draft.remove();
  },
  setAttributes(draft, { attributes }) {
    draft.create();
    draft.setAttributes(attributes);
  },
  removeAttributes(draft, { names }) {
    needObject(draft);
    draft.setAttributes(names.map((name) => [name, undefined]));
  },
  setRows(draft, { rows }) {
    limit("the step names", rows.length, OMAP_ROWS_MAX, "rows");
    draft.create();
    for (const { key, value } of rows) draft.rows.set(key, value);
  },
  removeRows(draft, { keys }) {
    needObject(draft);
    limit("the step names", keys.length, OMAP_ROWS_MAX, "rows");
    for (const key of keys) draft.rows.set(key, undefined);
  },
  removeRange(draft, range) {
    needObject(draft);
    draft.rows.removeRange(range);
  },
};

/** Where the object cannot reach there is nothing to read or write. */
export function checkOffset(offset: number): void {
  limit("the offset is", offset, OBJECT_SIZE_MAX);
}
