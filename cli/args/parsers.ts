/** Parsers for command-line arguments and option values. */
import { isIP, SocketAddress } from "node:net";
import { InvalidArgumentError } from "@commander-js/extra-typings";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import { LOG_LEVELS, type LogLevel } from "../../cluster/base/log.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import * as units from "../../cluster/base/units.ts";
import {
  type ErasureProfile,
  PROFILE_SYNTAX,
  parseProfile,
} from "../../cluster/erasure/profile.ts";
import { MAX_OSD_COUNT } from "../../cluster/map/osd-info.ts";
import { type PgId, parsePgId } from "../../cluster/map/pg-id.ts";
import { MAX_OSDS_PER_COMMAND } from "../../cluster/message/command.ts";

/** Accepts `3` or `osd.3`. */
export function parseOsd(text: string): OsdId {
  const [, digits = ""] = /^(?:osd\.)?(\d{1,10})$/.exec(text) ?? [];
  const id = Number(digits);
  if (digits !== "" && id < MAX_OSD_COUNT) return osdId(id);
  throw new InvalidArgumentError("Expected an OSD ID such as 3 or osd.3.");
}

/** Parser for a variadic argument such as `1 osd.2 3,4`. Commander calls it once per word. */
export function parseOsdList(text: string, previous: readonly OsdId[] = []): OsdId[] {
  const osds = [...previous, ...text.split(",").map(parseOsd)];
  if (osds.length <= MAX_OSDS_PER_COMMAND) return osds;
  throw new InvalidArgumentError(`At most ${MAX_OSDS_PER_COMMAND} OSDs are allowed per command.`);
}

export function parsePg(text: string): PgId {
  const pg = parsePgId(text.toLowerCase());
  if (pg !== undefined) return pg;
  throw new InvalidArgumentError("Expected a PG ID such as 1.2f.");
}

export function parseNumber(text: string): number {
  if (/^\d+(\.\d+)?(e[+-]?\d+)?$/i.test(text) && Number.isFinite(Number(text))) return Number(text);
  throw new InvalidArgumentError("Expected a non-negative number.");
}

export function parseCount(text: string): number {
  if (/^\d{1,10}$/.test(text) && Number(text) < 2 ** 32) return Number(text);
  throw new InvalidArgumentError("Expected a non-negative integer.");
}

export function parsePositive(text: string): number {
  const count = parseCount(text);
  if (count > 0) return count;
  throw new InvalidArgumentError("Expected a positive integer.");
}

/** Returns a parser for integers from 1 to `max`. */
export function integerParser(max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (/^\d+$/.test(text) && value >= 1 && value <= max) return value;
    throw new InvalidArgumentError(`Expected an integer from 1 to ${max}.`);
  };
}

export function parseSize(text: string): number {
  const bytes = units.parseSize(text);
  if (bytes !== undefined) return bytes;
  throw new InvalidArgumentError("Expected a size such as 512M, 1.5GiB or 8TB.");
}

export function parseBoolean(text: string): boolean {
  const value = units.parseBoolean(text);
  if (value !== undefined) return value;
  throw new InvalidArgumentError("Expected true or false.");
}

/** Returns milliseconds. */
export function parseDuration(text: string): number {
  const durationMs = units.parseDuration(text);
  if (durationMs !== undefined) return durationMs;
  throw usageError(`"${text}" is not a duration such as "250ms" or "10m"`);
}

export function parseIp(address: string): string {
  if (!isIP(address))
    throw usageError(`--listen needs an IP address without a port, got "${address}"`);
  return new SocketAddress({ address, family: isIP(address) === 4 ? "ipv4" : "ipv6" }).address;
}

export function parseLogLevel(text: string): LogLevel {
  const level = LOG_LEVELS.find((known) => known === text);
  if (level !== undefined) return level;
  throw usageError(`invalid log level "${text}"; expected one of ${LOG_LEVELS.join(", ")}`);
}

export function parseErasure(text: string): ErasureProfile {
  const profile = parseProfile(text);
  if (profile === undefined) throw new InvalidArgumentError(`Expected ${PROFILE_SYNTAX}.`);
  return profile;
}

/** Accepts "now", "yesterday", "2h ago", "3 days ago" and ISO 8601, by default in UTC. */
export function parseTime(text: string): number {
  const relative = text.replace(/^now$/, "0s ago").replace(/^yesterday$/, "1d ago");
  const [, amount, unit = ""] =
    /^([\d.]+) ?([smhd]|(?:second|minute|hour|day)s?) ago$/.exec(relative) ?? [];
  const ageMs = units.parseDuration(`${amount}${unit[0]}`);
  if (ageMs !== undefined) return Math.max(0, Date.now() - ageMs);
  const [, day = "", time = "00:00", zone = "Z"] =
    /^(\d{4}-\d\d-\d\d)(?:[T ]([\d:.]+)(Z|[+-][\d:]+)?)?$/.exec(text) ?? [];
  const wallMs = Date.parse(`${day}T${time}${zone}`);
  // Date.parse turns February 30 into a day in March.
  if (wallMs >= 0 && new Date(day).toISOString().startsWith(day)) return wallMs;
  throw new InvalidArgumentError(
    'Expected "2h ago", yesterday, or a time such as 2026-11-25T15:49Z.',
  );
}

export function collect(text: string, previous: readonly string[] = []): string[] {
  return [...previous, text];
}
