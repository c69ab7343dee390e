/** Lets an operation that leads to freeing space run on a full OSD, like Ceph's FULL_TRY flag. */
import { u53 } from "../../cluster/wire/codec.ts";
import { call, cleanup, declareClass, query } from "./class-method.ts";

export const spaceClass = declareClass("space", {
  allowWhenFull: cleanup({}, {}),
  readTime: query({}, { wallMs: u53, earliestMs: u53 }),
});

/** A step without an effect of its own. */
export const ALLOW_WHEN_FULL = call(spaceClass.allowWhenFull, {});
