/** Commands for cluster-wide state: flags, full ratios and the client blocklist. */
import { MAP_FLAGS, type OsdMap } from "../../cluster/map/osd-map.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import { edit, rejected } from "../edit/edit.ts";
import type { CommandContext, CommandResult } from "./command-context.ts";
import { formatChoices, isOrAre } from "./format.ts";

export function flagSet(pending: OsdMap, { flags }: CommandOf<"flagSet">): CommandResult {
  if (flags.length === 0) return rejectEmptyFlags();
  const added = [...new Set(flags)].filter((flag) => !pending.flags.has(flag));
  if (added.length === 0)
    return edit(pending, `${flags.join(", ")} ${isOrAre(flags.length)} already set`);
  const map = { ...pending, flags: new Set([...pending.flags, ...added]) };
  return edit(map, `set ${added.join(", ")}`);
}

export function flagUnset(pending: OsdMap, { flags }: CommandOf<"flagUnset">): CommandResult {
  if (flags.length === 0) return rejectEmptyFlags();
  const removed = [...new Set(flags)].filter((flag) => pending.flags.has(flag));
  if (removed.length === 0)
    return edit(pending, `${flags.join(", ")} ${isOrAre(flags.length)} not set`);
  const remainingFlags = [...pending.flags].filter((flag) => !removed.includes(flag));
  return edit({ ...pending, flags: new Set(remainingFlags) }, `unset ${removed.join(", ")}`);
}

function rejectEmptyFlags(): CommandResult {
  return rejected("INVALID", `no flag specified; flags: ${MAP_FLAGS.join(", ")}`);
}

/** Omitted ratios keep their values. */
export function ratiosSet(pending: OsdMap, command: CommandOf<"ratiosSet">): CommandResult {
  const current = pending.ratios;
  const {
    nearfull = current.nearfull,
    backfillfull = current.backfillfull,
    full = current.full,
  } = command;
  const formatted = `nearfull ${nearfull}, backfillfull ${backfillfull}, full ${full}`;
  // Written as a negation so that NaN is rejected.
  if (!(nearfull > 0 && nearfull < backfillfull && backfillfull < full && full <= 1)) {
    const rule = "they must satisfy 0 < nearfull < backfillfull < full <= 1";
    return rejected("INVALID", `invalid ratios ${formatted}; ${rule}`);
  }
  const isSame =
    nearfull === current.nearfull && backfillfull === current.backfillfull && full === current.full;
  if (isSame) return edit(pending, `ratios are already ${formatted}`);
  return edit(
    { ...pending, ratios: { nearfull, backfillfull, full } },
    `set ratios to ${formatted}`,
  );
}

const DEFAULT_DURATION_MS = 3_600_000;
const MAX_DURATION_MS = 10 * 365 * 86_400_000;
/** Maximum number of blocklist entries. Every OSD checks each client against the list. */
export const MAX_BLOCKLIST_LENGTH = 10_000;

export function blocklistAdd(
  pending: OsdMap,
  { address, durationMs = DEFAULT_DURATION_MS }: CommandOf<"blocklistAdd">,
  { wallMs }: CommandContext,
): CommandResult {
  if (!/^\S{1,128}$/.test(address)) {
    return rejected("INVALID", `invalid client address ${JSON.stringify(address)}`);
  }
  if (durationMs < 1 || durationMs > MAX_DURATION_MS) {
    return rejected(
      "INVALID",
      `blocklist duration must be between 1 ms and 10 years, got ${durationMs} ms`,
    );
  }
  const untilMs = wallMs + durationMs;
  if ((pending.blocklist.get(address) ?? 0) >= untilMs) {
    return edit(pending, `${address} is already blocklisted for at least that long`);
  }
  const current = [...pending.blocklist].filter(([, endMs]) => endMs > wallMs);
  const blocklist = new Map(current).set(address, untilMs);
  if (blocklist.size > MAX_BLOCKLIST_LENGTH) {
    const full = `the blocklist is full (${MAX_BLOCKLIST_LENGTH} entries)`;
    return rejected("LATER", `${full}; remove some entries or wait for them to expire`);
  }
  return edit(
    { ...pending, blocklist },
    `blocklisted ${address} for ${Math.ceil(durationMs / 1_000)} s`,
  );
}

export function blocklistRemove(
  pending: OsdMap,
  { address }: CommandOf<"blocklistRemove">,
): CommandResult {
  if (!pending.blocklist.has(address)) {
    const choices = formatChoices("blocklisted clients", [...pending.blocklist.keys()]);
    return edit(pending, `${address} is not blocklisted${choices}`);
  }
  const blocklist = new Map(pending.blocklist);
  blocklist.delete(address);
  return edit({ ...pending, blocklist }, `removed ${address} from the blocklist`);
}
