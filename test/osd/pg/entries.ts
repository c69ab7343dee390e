/** Shorthand for the object versions, log entries and mappings that PG tests use. */
import { epoch } from "../../../cluster/base/ids.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";

import type { LogEntry } from "../../../osd/types/log-entry.ts";

/** Parses the printed form, as in v("3'7"). */
export function v(text: string): ObjectVersion {
  const [epochText = "", number = ""] = text.split("'");
  return { epoch: epoch(Number(epochText)), number: Number(number) };
}

/** A log entry for a full write of object "o", with the given overrides. */
export function entry(version: string, overrides: Partial<LogEntry> = {}): LogEntry {
  const object = overrides.object ?? "o";
  return {
    version: v(version),
    prior: VERSION_ZERO,
    object,
    hash: hashOf(object),
    isRemoval: false,
    request: undefined,
    results: [],
    omapKeys: undefined,
    objectCountDelta: 0,
    sizeDelta: 0,
    ...overrides,
  };
}

/** An arbitrary deterministic hash (FNV-1a). */
export function hashOf(object: string): number {
  let hash = 0x811c_9dc5;
  for (const char of object) hash = Math.imul(hash ^ char.charCodeAt(0), 0x0100_0193) >>> 0;
  return hash;
}

const NO_OSDS = { osds: [], primary: undefined };
/** A mapping for intervals whose members do not matter. */
export const MAPPING = {
  up: NO_OSDS,
  acting: NO_OSDS,
  size: 3,
  minSize: 2,
  pgNum: 1,
  hashBits: 0,
  upFrom: [],
};
