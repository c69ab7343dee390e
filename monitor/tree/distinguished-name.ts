/**
 * The ids of the "x509" scheme: distinguished names, as Java's X500Principal formats and accepts
 * them. An ACL matches an identity only if the two strings are equal.
 */
import { childrenOf, type Element, MalformedError, splitElements } from "../../cluster/base/der.ts";

/** The keywords of RFC 2253. Other attributes are written as an OID and a hexadecimal value. */
const KEYWORDS_BY_OID = new Map([
  ["2.5.4.3", "CN"],
  ["2.5.4.6", "C"],
  ["2.5.4.7", "L"],
  ["2.5.4.8", "ST"],
  ["2.5.4.9", "STREET"],
  ["2.5.4.10", "O"],
  ["2.5.4.11", "OU"],
  ["0.9.2342.19200300.100.1.1", "UID"],
  ["0.9.2342.19200300.100.1.25", "DC"],
]);

/** Java accepts more keywords than it writes. This set must not change (invariant M5). */
const ACCEPTED_KEYWORDS = new Set([
  ...KEYWORDS_BY_OID.values(),
  ...["S", "T", "IP", "DNQ", "DNQUALIFIER", "SURNAME", "GIVENNAME", "INITIALS", "GENERATION"],
  ...["EMAIL", "EMAILADDRESS", "SERIALNUMBER"],
]);

/** UTF8String, PrintableString, T61String, IA5String, GeneralString and BMPString. */
const STRING_TAGS = [0x0c, 0x13, 0x14, 0x16, 0x1b, 0x1e];
const VERSION_TAG = 0xa0;
/** The subject follows the serial number, signature algorithm, issuer and validity. */
const SUBJECT_INDEX = 4;

/** Checks the keywords, escapes and quotes of a name in RFC 1779 or RFC 2253 syntax. */
export function isDistinguishedName(text: string): boolean {
  if (text === "") return true;
  const pieces = text.replaceAll(/\\(?:[0-9a-fA-F]{2}|[,=+<>#;"\\ ])/g, "_").split('"');
  const unquoted = pieces.filter((_, index) => index % 2 === 0).join("_");
  if (pieces.length % 2 === 0 || unquoted.includes("\\")) return false;
  return unquoted.split(/[,;+]/).every((attribute) => {
    const [name = "", value] = attribute.split("=", 2);
    const keyword = name.trim().toUpperCase();
    return value !== undefined && (ACCEPTED_KEYWORDS.has(keyword) || isOid(keyword));
  });
}

function isOid(keyword: string): boolean {
  const arcs = keyword.replace(/^OID\./, "").split(".");
  return arcs.length >= 2 && arcs.every((arc) => /^\d+$/.test(arc));
}

/**
 * Returns the subject of a DER-encoded certificate, or undefined if it is malformed. Node's own
 * rendering has neither the OIDs nor the encoded values that this format needs.
 */
export function formatSubject(certificate: Uint8Array): string | undefined {
  try {
    const [outer] = splitElements(Buffer.from(certificate));
    const fields = childrenOf(childrenOf(outer)[0]);
    const subject = fields[SUBJECT_INDEX + (fields[0]?.tag === VERSION_TAG ? 1 : 0)];
    return childrenOf(subject)
      .map((relativeName) => childrenOf(relativeName).map(formatAttribute).join("+"))
      .reverse()
      .join(",");
  } catch (error) {
    if (error instanceof MalformedError) return undefined;
    throw error;
  }
}

function formatAttribute(attribute: Element): string {
  const [type, value] = childrenOf(attribute);
  if (type === undefined || value === undefined) throw new MalformedError();
  const oid = formatOid(type.contents);
  const keyword = KEYWORDS_BY_OID.get(oid);
  // Java replaces invalid UTF-8, which would give different subjects the same name.
  const decoded = value.contents.toString();
  const isText =
    keyword !== undefined &&
    STRING_TAGS.includes(value.tag) &&
    value.contents.equals(Buffer.from(decoded));
  const text = isText ? escapeValue(decoded) : `#${value.encoded.toString("hex")}`;
  return `${keyword ?? oid}=${text}`;
}

function formatOid(contents: Buffer): string {
  const numbers: bigint[] = [];
  let number = 0n;
  for (const byte of contents) {
    number = (number << 7n) | BigInt(byte & 0x7f);
    if (byte >= 0x80) continue;
    numbers.push(number);
    number = 0n;
  }
  // The first number combines two arcs.
  const [combined = 0n, ...arcs] = numbers;
  const root = combined < 80n ? combined / 40n : 2n;
  return [root, combined - 40n * root, ...arcs].join(".");
}

function escapeValue(value: string): string {
  const characters = [...value.replaceAll(/[,=+<>#;"\\]/g, "\\$&").replaceAll("\0", "\\00")];
  const isVisible = (character: string): boolean => character !== " " && character !== "\r";
  const [first, last] = [characters.findIndex(isVisible), characters.findLastIndex(isVisible)];
  return characters
    .map((character, index) => (index < first || index > last ? `\\${character}` : character))
    .join("");
}
