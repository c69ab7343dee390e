/** Versions and log entries in short, for tests. */
import { epoch } from "../../../cluster/base/ids.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";

import type { LogEntry } from "../../../osd/pg/state/log-entry.ts";

/** As it is printed: v("3'7"). */
export function v(text: string): ObjectVersion {
  const [of = "", number = ""] = text.split("'");
  return { epoch: epoch(Number(of)), number: Number(number) };
}

/** A write of a small object that changed anything about it, unless said otherwise. */
export function entry(version: string, given: Partial<LogEntry> = {}): LogEntry {
  const object = given.object ?? "o";
  return {
    version: v(version),
    prior: VERSION_ZERO,
    object,
    hash: hashOf(object),
    isRemoval: false,
    request: undefined,
    results: [],
    rows: undefined,
    objects: 0,
    bytes: 0,
    ...given,
  };
}

/** Any will do, as long as it is always the same. */
export function hashOf(object: string): number {
  let hash = 0x811c_9dc5;
  for (const char of object) hash = Math.imul(hash ^ char.charCodeAt(0), 0x0100_0193) >>> 0;
  return hash;
}
