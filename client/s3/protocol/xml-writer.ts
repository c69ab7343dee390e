/** Writes response XML. A document is built from plain tuples such as `["Prefix", "photos/"]`. */

export type XmlContent = string | readonly (XmlNode | XmlElements)[];
type Add = (text: string) => void;
/** A run of elements that is serialized directly, without building tuples. */
export type XmlElements = { readonly writeTo: (add: Add) => void };
export type XmlNode = readonly [
  name: string,
  content: XmlContent,
  attributes?: Readonly<Record<string, string>>,
];

const DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n';
const S3_NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/";
/** Root elements that clients expect without a namespace. Usage is an RGW extension. */
const WITHOUT_NAMESPACE: readonly string[] = ["Error", "PostResponse", "Usage"];

export function writeXml(node: XmlNode): string {
  let text = "";
  addDocument(node, (more) => {
    text += more;
  });
  return text;
}

/** Text is encoded in batches of this length, because flattening a long string rope is slow. */
const ENCODE_BATCH_LENGTH = 16 << 10;

/** Like `writeXml`, but returns UTF-8 and is faster for long documents. */
export function encodeXml(node: XmlNode): Uint8Array {
  const encoded: Uint8Array[] = [];
  let text = "";
  addDocument(node, (more) => {
    text += more;
    if (text.length < ENCODE_BATCH_LENGTH) return;
    encoded.push(Buffer.from(text));
    text = "";
  });
  return Buffer.concat([...encoded, Buffer.from(text)]);
}

function addDocument([name, content, attributes]: XmlNode, add: Add): void {
  const namespace = WITHOUT_NAMESPACE.includes(name) ? {} : { xmlns: S3_NAMESPACE };
  add(DECLARATION);
  addElement([name, content, { ...namespace, ...attributes }], add);
}

/** Returns the element, or nothing if `content` is undefined. */
export function optionalNode(
  name: string,
  content: XmlContent | number | undefined,
): readonly XmlNode[] {
  if (content === undefined) return [];
  return [[name, typeof content === "number" ? String(content) : content]];
}

/** Returns one element per property, in order, and omits undefined ones. */
export function fieldsXml(fields: Readonly<Record<string, XmlContent | number | undefined>>) {
  return Object.entries(fields).flatMap(([name, content]) => optionalNode(name, content));
}

/** For long lists, where building tuples would be several times slower. */
export function elementsOf<Item>(
  items: readonly Item[],
  write: (item: Item) => string,
): XmlElements {
  return {
    writeTo(add) {
      for (const item of items) add(write(item));
    },
  };
}

/** Serializes an element that contains only text. */
export function element(name: string, text: string): string {
  return `<${name}>${escapeXml(text)}</${name}>`;
}

function addElement([name, content, attributes = {}]: XmlNode, add: Add): void {
  let start = `<${name}`;
  for (const key in attributes) start += ` ${key}="${escapeXml(attributes[key] ?? "")}"`;
  add(`${start}>`);
  if (typeof content === "string") add(escapeXml(content));
  else {
    for (const child of content) {
      if ("writeTo" in child) child.writeTo(add);
      else addElement(child, add);
    }
  }
  add(`</${name}>`);
}

/**
 * XML 1.0 cannot represent most control characters. AWS and RGW write character references, which
 * conforming parsers reject along with the whole listing. This writes U+FFFD instead; clients that
 * need such keys use encoding-type=url.
 */
export function escapeXml(text: string): string {
  if (!SPECIAL.test(text)) return text;
  // Constant replacements are several times faster than a callback for each character. A carriage
  // return is escaped because a parser would read it as a line feed.
  return text
    .replace(/&/g, "&amp;")
    .replace(/</g, "&lt;")
    .replace(/>/g, "&gt;")
    .replace(/"/g, "&quot;")
    .replace(/\r/g, "&#13;")
    .replace(UNREPRESENTABLE, "\ufffd");
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: it matches them on purpose.
const SPECIAL = /[&<>"\u0000-\u0008\u000b-\u001f\ufffe\uffff]/;
const UNREPRESENTABLE = /[^\t\n\x20-\ufffd]/g;
