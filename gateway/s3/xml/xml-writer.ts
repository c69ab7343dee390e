/** XML that S3 answers with. What a document says is plain data: `["Prefix", "photos/"]`. */

export type XmlContent = string | readonly (XmlNode | XmlElements)[];
type Add = (text: string) => void;
/** Elements that write themselves. */
export type XmlElements = { readonly writeTo: (add: Add) => void };
export type XmlNode = readonly [
  name: string,
  content: XmlContent,
  attributes?: Readonly<Record<string, string>>,
];

const DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n';
const S3_NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/";
/** Documents whose readers look for names without a namespace. The last is RGW's own. */
const WITHOUT_NAMESPACE: readonly string[] = ["Error", "PostResponse", "Usage"];

export function writeXml(node: XmlNode): string {
  let text = "";
  addDocument(node, (more) => {
    text += more;
  });
  return text;
}

/** A text of thousands of pieces costs more to put together than to encode bit by bit. */
const ENCODED_LENGTH_MIN = 16 << 10;

/** In UTF-8, for documents that may be long. */
export function encodeXml(node: XmlNode): Uint8Array {
  const encoded: Uint8Array[] = [];
  let text = "";
  addDocument(node, (more) => {
    text += more;
    if (text.length < ENCODED_LENGTH_MIN) return;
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

/** An element that is only there if there is something to say. */
export function given(name: string, content: XmlContent | number | undefined): readonly XmlNode[] {
  if (content === undefined) return [];
  return [[name, typeof content === "number" ? String(content) : content]];
}

/** For what a document has thousands of: as data it would cost several times as much. */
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

/** One that has nothing but text in it, written. */
export function element(name: string, text: string): string {
  return `<${name}>${escaped(text)}</${name}>`;
}

function addElement([name, content, attributes = {}]: XmlNode, add: Add): void {
  let start = `<${name}`;
  for (const key in attributes) start += ` ${key}="${escaped(attributes[key] ?? "")}"`;
  add(`${start}>`);
  if (typeof content === "string") add(escaped(content));
  else {
    for (const child of content) {
      if ("writeTo" in child) child.writeTo(add);
      else addElement(child, add);
    }
  }
  add(`</${name}>`);
}

/**
 * XML 1.0 has no way to say most control characters. AWS and RGW write references to them, and then no conforming parser reads the
 * listing that has one such key. Here a replacement character stands for them; who wants such keys asks for encoding-type=url.
 */
export function escaped(text: string): string {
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

// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what it looks for.
const SPECIAL = /[&<>"\u0000-\u0008\u000b-\u001f\ufffe\uffff]/;
const UNREPRESENTABLE = /[^\t\n\x20-\ufffd]/g;
