/** Times as requests write them. Of Date only the calendar is used, never the clock. */

const MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
const HTTP_DATE =
  /^(?:[A-Za-z]{3}, *)?(\d{1,2}) ([A-Za-z]{3}) (\d{4}) (\d\d):(\d\d):(\d\d) (?:GMT|UTC|([+-])(\d\d)(\d\d))$/;
const BASIC = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/;
const EXTENDED = /^(\d{4})-(\d\d)-(\d\d)T(\d\d):(\d\d):(\d\d)(?:\.\d+)?Z$/;

/** "20130524T000000Z", the form that signatures of version 4 are over. */
export function formatBasic(ms: number): string {
  return formatExtended(ms).replace(/[-:]/g, "");
}

/** "2013-05-24T00:00:00Z", the form of S3's answers. */
export function formatExtended(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, -5)}Z`;
}

export function isBasic(text: string): boolean {
  return BASIC.test(text);
}

/** Undefined if the text is no such time. */
export function parseBasic(text: string): number | undefined {
  return fromFields(BASIC.exec(text));
}

/** To the second: nothing here is decided by less. */
export function parseExtended(text: string): number | undefined {
  return fromFields(EXTENDED.exec(text));
}

/** "Fri, 24 May 2013 00:00:00 GMT", also with an offset. The name of the day is not looked at: test suites get it wrong. */
export function parseHttpDate(text: string): number | undefined {
  const match = HTTP_DATE.exec(text);
  if (match === null) return undefined;
  const [, day, month = "", year, hour, minute, second, sign, offsetHours, offsetMinutes] = match;
  const ms = fromFields(["", year, MONTHS.indexOf(month) + 1, day, hour, minute, second]);
  if (ms === undefined || sign === undefined) return ms;
  const offsetMs = (Number(offsetHours) * 60 + Number(offsetMinutes)) * 60_000;
  return sign === "+" ? ms - offsetMs : ms + offsetMs;
}

/** A date as clients put it into a header: any of the forms. */
export function parseAnyTime(text: string): number | undefined {
  return parseBasic(text) ?? parseHttpDate(text) ?? parseExtended(text);
}

function fromFields(fields: readonly (string | number | undefined)[] | null): number | undefined {
  if (fields === null) return undefined;
  const [, year, month, day, hour, minute, second] = fields;
  const monthIndex = Number(month) - 1;
  const time = [Number(hour), Number(minute), Number(second)] as const;
  const ms = Date.UTC(Number(year), monthIndex, Number(day), ...time);
  // The 30th of February would be the 2nd of March.
  const date = new Date(ms);
  const isReal = date.getUTCMonth() === monthIndex && date.getUTCDate() === Number(day);
  return isReal && time[0] < 24 && time[1] < 60 && time[2] < 61 ? ms : undefined;
}
