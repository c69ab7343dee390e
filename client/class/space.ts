/** Lets an operation that leads to freeing space run on a full OSD, like Ceph's FULL_TRY flag. */
import { call, cleanup, declareClass } from "./class-method.ts";

export const spaceClass = declareClass("space", { allowWhenFull: cleanup({}, {}) });

/** A step without an effect of its own. */
export const ALLOW_WHEN_FULL = call(spaceClass.allowWhenFull, {});
