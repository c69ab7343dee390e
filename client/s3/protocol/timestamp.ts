/**
 * Formats and parses the timestamps of S3, as milliseconds since the epoch in UTC.
 *
 * It does its own calendar arithmetic, because listings format thousands of timestamps and `Date`
 * is too slow for that. Years are counted from 1 March, so that the leap day comes last, as in
 * Howard Hinnant's days_from_civil and civil_from_days.
 */
import { memoize } from "../../../cluster/base/cache.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";

const DAYS_PER_ERA = 146_097; // 400 years
const DAYS_TO_1970 = 719_468; // from 1 March of year 0

const WEEKDAYS = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"];
const MONTHS = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(" ");

interface CalendarDay {
  readonly year: number;
  /** 1 to 12. */
  readonly month: number;
  readonly day: number;
}

/** The most recently formatted day. The entries of a listing tend to share a few days. */
let isoDay = { days: Number.NaN, text: "" };

/** "2026-12-23T06:35:09.000Z" */
export function formatIsoTime(ms: number): string {
  const days = Math.floor(ms / DAY_MS);
  if (days !== isoDay.days) {
    const { year, month, day } = calendarDay(days);
    isoDay = { days, text: `${padded(year, 4)}-${padded(month)}-${padded(day)}T` };
  }
  return `${isoDay.text}${timeOfDay(ms)}.${THREE_DIGITS[mod(ms, 1000)]}Z`;
}

/** "Wed, 23 Dec 2026 06:35:09 GMT" */
export function formatHttpDate(ms: number): string {
  const days = Math.floor(ms / DAY_MS);
  const { year, month, day } = calendarDay(days);
  const weekday = WEEKDAYS[mod(days + 4, 7)]; // 1970 began on a Thursday.
  return `${weekday}, ${padded(day)} ${MONTHS[month - 1]} ${padded(year, 4)} ${timeOfDay(ms)} GMT`;
}

/** "2013-05-24T00:00:00Z", as in error details. */
export function formatExtended(ms: number): string {
  return `${formatIsoTime(Math.floor(ms)).slice(0, -5)}Z`;
}

/** "20130524T000000Z", as in SigV4. */
export function formatBasic(ms: number): string {
  return formatExtended(ms).replace(/[-:]/g, "");
}

const BASIC =
  /^(?<year>\d{4})(?<month>\d\d)(?<day>\d\d)T(?<hour>\d\d)(?<minute>\d\d)(?<second>\d\d)Z$/;
const EXTENDED =
  /^(?<year>\d{4})-(?<month>\d\d)-(?<day>\d\d)T(?<hour>\d\d):(?<minute>\d\d):(?<second>\d\d)(?:\.\d+)?Z$/;
/** The weekday is optional and not checked, because test suites get it wrong. */
const DATE_HEADER =
  /^(?:[A-Za-z]{3}, *)?(?<day>\d{1,2}) (?<month>[A-Za-z]{3}) (?<year>\d{4}) (?<hour>\d\d):(?<minute>\d\d):(?<second>\d\d) (?:GMT|UTC|(?<sign>[+-])(?<offsetHours>\d\d)(?<offsetMinutes>\d\d))$/;

export function isBasic(text: string): boolean {
  return BASIC.test(text);
}

/** Like all parsers here, returns undefined for malformed text and for impossible dates. */
export const parseBasic = memoize((text): number | undefined => parseWith(BASIC, text));

/** Ignores fractions of a second. */
export function parseExtended(text: string): number | undefined {
  return parseWith(EXTENDED, text);
}

/** Parses the Date or x-amz-date header of a signed request. */
export function parseRequestTime(text: string): number | undefined {
  return parseBasic(text) ?? parseWith(DATE_HEADER, text) ?? parseExtended(text);
}

const FORMATS = [
  /^(?<year>\d{4})-(?<month>\d\d)-(?<day>\d\d)(?:T(?<hour>\d\d):(?<minute>\d\d):(?<second>\d\d)(?:[.,](?<fraction>\d{1,9}))?(?:GMT|UTC|Z|[+-]00:?00))?$/,
  /^\w{3}, (?<day>\d{1,2}) (?<month>\w{3}) (?<year>\d{4}) (?<hour>\d\d):(?<minute>\d\d):(?<second>\d\d) (?:GMT|UTC|Z|[+-]00:?00)$/,
  // The obsolete RFC 850 and asctime formats, which RFC 9110 requires recipients to accept.
  /^\w{6,9}, (?<day>\d\d)-(?<month>\w{3})-(?<year>\d\d) (?<hour>\d\d):(?<minute>\d\d):(?<second>\d\d) (?:GMT|UTC|Z|[+-]00:?00)$/,
  /^\w{3} (?<month>\w{3}) +(?<day>\d{1,2}) (?<hour>\d\d):(?<minute>\d\d):(?<second>\d\d) (?<year>\d{4})$/,
];

/** Parses a time in a condition or XML body: an ISO 8601 time or date, or any HTTP date. */
export function parseTime(text: string): number | undefined {
  const trimmed = text.trim();
  const format = FORMATS.find((candidate) => candidate.test(trimmed));
  return format && parseWith(format, trimmed);
}

function parseWith(format: RegExp, text: string): number | undefined {
  const fields = format.exec(text)?.groups;
  if (fields === undefined) return undefined;
  const { year = "", month = "", day, hour, minute, second, fraction } = fields;
  const { sign = "+", offsetHours = 0, offsetMinutes = 0 } = fields;
  const date = {
    year: Number(year) + (year.length > 2 ? 0 : Number(year) < 70 ? 2000 : 1900),
    month: MONTHS.indexOf(month) + 1 || Number(month),
    day: Number(day),
  };
  const days = daysSince1970(date);
  // An impossible date such as 30 February does not survive the round trip.
  const normalized = calendarDay(days);
  if (normalized.month !== date.month || normalized.day !== date.day) return undefined;
  const [hours = 0, minutes = 0, seconds = 0] = [hour, minute, second].map((part = "0") => +part);
  if (hours > 23 || minutes > 59 || seconds > 60) return undefined;
  const milliseconds = Number((fraction ?? "").padEnd(3, "0").slice(0, 3));
  const offset = (sign === "+" ? 1 : -1) * (Number(offsetHours) * 60 + Number(offsetMinutes));
  return days * DAY_MS + ((hours * 60 + minutes - offset) * 60 + seconds) * 1000 + milliseconds;
}

function daysSince1970({ year, month, day }: CalendarDay): number {
  const marchYear = month > 2 ? year : year - 1;
  const monthSinceMarch = mod(month - 3, 12);
  const daysBefore = Math.floor((153 * monthSinceMarch + 2) / 5);
  return 365 * marchYear + leapDays(marchYear) + daysBefore + day - 1 - DAYS_TO_1970;
}

function calendarDay(since1970: number): CalendarDay {
  const days = since1970 + DAYS_TO_1970;
  // The estimate is never more than a year too high.
  let marchYear = Math.floor((days * 400) / DAYS_PER_ERA) + 1;
  while (365 * marchYear + leapDays(marchYear) > days) marchYear -= 1;
  const dayOfYear = days - 365 * marchYear - leapDays(marchYear);
  const monthSinceMarch = Math.floor((5 * dayOfYear + 2) / 153);
  const month = mod(monthSinceMarch + 2, 12) + 1;
  return {
    year: month > 2 ? marchYear : marchYear + 1,
    month,
    day: dayOfYear - Math.floor((153 * monthSinceMarch + 2) / 5) + 1,
  };
}

function leapDays(year: number): number {
  return Math.floor(year / 4) - Math.floor(year / 100) + Math.floor(year / 400);
}

const TWO_DIGITS = Array.from({ length: 60 }, (_, value) => padded(value));
const THREE_DIGITS = Array.from({ length: 1000 }, (_, value) => padded(value, 3));

function timeOfDay(ms: number): string {
  const seconds = Math.floor(mod(ms, DAY_MS) / 1000);
  const [hour, minute] = [Math.floor(seconds / 3600), Math.floor(seconds / 60) % 60];
  return `${TWO_DIGITS[hour]}:${TWO_DIGITS[minute]}:${TWO_DIGITS[seconds % 60]}`;
}

function padded(value: number, width = 2): string {
  return String(value).padStart(width, "0");
}

/** Unlike the % operator, never returns a negative number. */
function mod(value: number, divisor: number): number {
  return ((value % divisor) + divisor) % divisor;
}
