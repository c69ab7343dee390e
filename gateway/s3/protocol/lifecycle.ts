/** Lifecycle configuration of a bucket: the rules by which objects go away by themselves. */
import {
  bool,
  list,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../../../cluster/wire/codec.ts";
import { tagList } from "./tagging.ts";

export const RULES_MAX = 1000;

/** All that is said must hold. */
const lifecycleFilter = record({
  prefix: optional(str),
  tags: tagList,
  sizeGreaterThan: optional(u53),
  sizeLessThan: optional(u53),
});
export type LifecycleFilter = TypeOf<typeof lifecycleFilter>;

const lifecycleRule = record({
  id: str,
  isEnabled: bool,
  filter: lifecycleFilter,
  /** The prefix stands in the rule itself, as before there were filters: clients expect it back where they put it. */
  hasOldForm: bool,
  /** At most one of these three. */
  expirationDays: optional(u53),
  expirationMs: optional(u53),
  removesDeleteMarkers: bool,
  noncurrentDays: optional(u53),
  /** So many of the newest noncurrent versions stay whatever their age. */
  noncurrentKept: optional(u53),
  abortDays: optional(u53),
});
export type LifecycleRule = TypeOf<typeof lifecycleRule>;
export const lifecycleRules = list(lifecycleRule, { max: RULES_MAX });
