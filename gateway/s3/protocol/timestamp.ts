/**
 * Times as S3 writes and reads them, in milliseconds since 1970 and always UTC. The calendar is the Gregorian one, counted from a
 * first of March, so that the leap day is the last of a year: then the days before a month are a straight line, rounded down.
 */
export const DAY_MS = 86_400_000;
const DAYS_PER_ERA = 146_097; // 400 years
const DAYS_TO_1970 = 719_468; // since 1 March of the year 0

const WEEKDAYS = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"];
const MONTHS = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(" ");

interface CalendarDay {
  readonly year: number;
  /** From 1. */
  readonly month: number;
  readonly day: number;
}

/** A listing has a thousand times, most of them of few days. */
let isoDay = { days: Number.NaN, text: "" };

/** "2026-12-23T06:35:09.000Z" */
export function isoTime(ms: number): string {
  const days = Math.floor(ms / DAY_MS);
  if (days !== isoDay.days) {
    const { year, month, day } = calendarDay(days);
    isoDay = { days, text: `${padded(year, 4)}-${padded(month)}-${padded(day)}T` };
  }
  return `${isoDay.text}${clock(ms)}.${THREE_DIGITS[mod(ms, 1000)]}Z`;
}

/** "Wed, 23 Dec 2026 06:35:09 GMT" */
export function httpTime(ms: number): string {
  const days = Math.floor(ms / DAY_MS);
  const { year, month, day } = calendarDay(days);
  const weekday = WEEKDAYS[mod(days + 4, 7)]; // 1970 began on a Thursday.
  return `${weekday}, ${padded(day)} ${MONTHS[month - 1]} ${padded(year, 4)} ${clock(ms)} GMT`;
}

const FORMS = [
  /^(?<year>\d{4})-(?<month>\d\d)-(?<day>\d\d)(?:T(?<hour>\d\d):(?<minute>\d\d):(?<second>\d\d)(?:[.,](?<fraction>\d{1,9}))?(?:GMT|UTC|Z|[+-]00:?00))?$/,
  /^\w{3}, (?<day>\d{1,2}) (?<month>\w{3}) (?<year>\d{4}) (?<hour>\d\d):(?<minute>\d\d):(?<second>\d\d) (?:GMT|UTC|Z|[+-]00:?00)$/,
  // The two older forms that RFC 9110 wants understood.
  /^\w{6,9}, (?<day>\d\d)-(?<month>\w{3})-(?<year>\d\d) (?<hour>\d\d):(?<minute>\d\d):(?<second>\d\d) (?:GMT|UTC|Z|[+-]00:?00)$/,
  /^\w{3} (?<month>\w{3}) +(?<day>\d{1,2}) (?<hour>\d\d):(?<minute>\d\d):(?<second>\d\d) (?<year>\d{4})$/,
];

/** What either function above writes, a day alone, or an older form of HTTP; undefined for anything else. */
export function readTime(text: string): number | undefined {
  for (const form of FORMS) {
    const parts = form.exec(text.trim())?.groups;
    if (parts !== undefined) return timeOf(parts);
  }
  return undefined;
}

type Parts = Partial<Record<string, string>>;

function timeOf({ year = "", month = "", day, hour, minute, second, fraction }: Parts) {
  const date = {
    year: Number(year) + (year.length > 2 ? 0 : Number(year) < 70 ? 2000 : 1900),
    month: MONTHS.indexOf(month) + 1 || Number(month),
    day: Number(day),
  };
  const days = daysSince1970(date);
  const { month: monthBack, day: dayBack } = calendarDay(days);
  if (monthBack !== date.month || dayBack !== date.day) return undefined; // 30 February
  const [hours = 0, minutes = 0, seconds = 0] = [hour, minute, second].map((part = "0") => +part);
  if (hours > 23 || minutes > 59 || seconds > 60) return undefined;
  const milliseconds = Number((fraction ?? "").padEnd(3, "0").slice(0, 3));
  return days * DAY_MS + ((hours * 60 + minutes) * 60 + seconds) * 1000 + milliseconds;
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

function clock(ms: number): string {
  const seconds = Math.floor(mod(ms, DAY_MS) / 1000);
  const [hour, minute] = [Math.floor(seconds / 3600), Math.floor(seconds / 60) % 60];
  return `${TWO_DIGITS[hour]}:${TWO_DIGITS[minute]}:${TWO_DIGITS[seconds % 60]}`;
}

function padded(value: number, width = 2): string {
  return String(value).padStart(width, "0");
}

/** Never negative, unlike the operator's. */
function mod(value: number, divisor: number): number {
  return ((value % divisor) + divisor) % divisor;
}
