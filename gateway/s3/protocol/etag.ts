/** Entity tags are kept without quotes, sent with them, and believed either way: clients strip them as often as not. */

/** "*" is any. */
export type EtagCondition = "*" | readonly string[];

export function quoted(etag: string): string {
  return `"${etag}"`;
}

export function unquoted(etag: string): string {
  return etag.trim().replace(/^(?:W\/)?"(.*)"$/, "$1");
}

/** Of a header as If-Match. */
export function readEtags(header: string): EtagCondition {
  const etags = header.split(",").map(unquoted);
  return etags.includes("*") ? "*" : etags;
}

export function matchesEtag(condition: EtagCondition, etag: string): boolean {
  return condition === "*" || condition.includes(etag);
}
