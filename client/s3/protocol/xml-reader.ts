/**
 * Parses request XML into a tree, with bounded time and memory.
 *
 * Syntax errors, an unexpected root and exceeded limits are all MalformedXML. DOCTYPE is rejected,
 * which rules out entity expansion attacks. Namespaces are ignored, because clients send the
 * current one, older ones or none.
 */
import { SaxesParser } from "saxes";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decodeUtf8 } from "../../../cluster/base/bytes.ts";
import { S3_ERRORS, S3Error } from "./s3-error.ts";

/** Maximum document size. The largest valid S3 document lists 10,000 parts with checksums. */
export const MAX_XML_BYTES = 4 * 1024 * 1024;
const MAX_DEPTH = 16;
const MAX_ELEMENTS = 100_000;
const MAX_ATTRIBUTES = 16;
/** Characters parsed per event-loop turn. A whole document can take more than half a second. */
export const SLICE_LENGTH = 32 << 10;
/** Maximum length of one value. Values are echoed in responses; the longest valid one is a key. */
const MAX_VALUE_LENGTH = 2_048;

export interface XmlElement {
  /** The local name, without a namespace prefix. */
  readonly name: string;
  /** Keyed by qualified name, such as "xsi:type". */
  readonly attributes: ReadonlyMap<string, string>;
  readonly children: readonly XmlElement[];
  /** The element's own text, not trimmed. */
  readonly text: string;
}

interface OpenElement extends XmlElement {
  readonly children: OpenElement[];
  text: string;
}

/** A document, or its root element if it has been parsed already. */
export type XmlSource = string | Uint8Array | XmlElement;

export function readXml(source: XmlSource, root: string): XmlElement {
  const element =
    typeof source === "string" || source instanceof Uint8Array ? parseAtOnce(source) : source;
  if (element.name !== root) throw malformedXml(`The root element must be ${root}.`);
  return element;
}

/** Parses a large document without blocking the event loop: `pause` is awaited between slices. */
export async function parseXmlInSlices(
  bytes: Uint8Array,
  pause: () => Promise<void>,
): Promise<XmlElement> {
  for (const slices = parseSlices(bytes); ; await pause()) {
    const { done, value } = slices.next();
    if (done) return value;
  }
}

function parseAtOnce(text: string | Uint8Array): XmlElement {
  for (const slices = parseSlices(text); ;) {
    const { done, value } = slices.next();
    if (done) return value;
  }
}

function* parseSlices(text: string | Uint8Array): Generator<void, XmlElement> {
  if (text.length > MAX_XML_BYTES) throw malformedXml("The document is too long.");
  try {
    return yield* parse(typeof text === "string" ? text : decodeUtf8(text));
  } catch (cause) {
    if (cause instanceof S3Error) throw cause;
    throw malformedXml("The document has a syntax error.", cause);
  }
}

function* parse(text: string): Generator<void, XmlElement> {
  const parser = new SaxesParser({ position: false });
  const open: OpenElement[] = [];
  let root: OpenElement | undefined;
  let count = 0;
  const addText = (more: string) => {
    const element = open.at(-1);
    if (element !== undefined) element.text += more;
  };
  parser.on("doctype", () => {
    throw malformedXml("DOCTYPE is not allowed.");
  });
  let attributeCount = 0;
  parser.on("attribute", () => {
    attributeCount += 1;
    if (attributeCount > MAX_ATTRIBUTES) {
      throw malformedXml("An element has too many attributes.");
    }
  });
  parser.on("opentag", ({ name, attributes }) => {
    attributeCount = 0;
    count += 1;
    if (count > MAX_ELEMENTS) throw malformedXml("The document has too many elements.");
    if (open.length === MAX_DEPTH) throw malformedXml("The document is nested too deeply.");
    const element: OpenElement = {
      name: name.slice(name.indexOf(":") + 1),
      attributes: new Map(Object.entries(attributes)),
      children: [],
      text: "",
    };
    if (open.length === 0) root = element;
    else open.at(-1)?.children.push(element);
    open.push(element);
  });
  parser.on("text", addText);
  parser.on("cdata", addText);
  parser.on("closetag", () => {
    open.pop();
  });
  for (let offset = 0; offset < text.length; offset += SLICE_LENGTH) {
    if (offset > 0) yield;
    parser.write(text.slice(offset, offset + SLICE_LENGTH));
  }
  parser.close();
  return assertDefined(root, "the root of a well-formed document");
}

export function malformedXml(reason: string, cause?: unknown): S3Error {
  return new S3Error("MalformedXML", `${S3_ERRORS.MalformedXML[1]} ${reason}`, { cause });
}

/** Rejects unknown children. Silently dropping one, such as a rule's filter, would be dangerous. */
export function checkChildren(parent: XmlElement, ...names: readonly string[]): void {
  const unknown = parent.children.find(({ name }) => !names.includes(name));
  if (unknown === undefined) return;
  throw malformedXml(
    `${parent.name} contains the unsupported element ${unknown.name.slice(0, 64)}.`,
  );
}

export function childrenNamed(parent: XmlElement, name: string): readonly XmlElement[] {
  return parent.children.filter((child) => child.name === name);
}

export function optionalChild(parent: XmlElement, name: string): XmlElement | undefined {
  const found = childrenNamed(parent, name);
  if (found.length > 1) throw malformedXml(`${parent.name} must not have more than one ${name}.`);
  return found[0];
}

export function requiredChild(parent: XmlElement, name: string): XmlElement {
  const found = optionalChild(parent, name);
  if (found === undefined) throw malformedXml(`${parent.name} is missing ${name}.`);
  return found;
}

/** Returns the text of an element that must have no children. */
export function leafText(element: XmlElement): string {
  if (element.children.length > 0) throw malformedXml(`${element.name} must not contain elements.`);
  if (element.text.length > MAX_VALUE_LENGTH) {
    throw malformedXml(`${element.name} is longer than ${MAX_VALUE_LENGTH} characters.`);
  }
  return element.text;
}

export function requiredText(parent: XmlElement, name: string): string {
  return leafText(requiredChild(parent, name));
}

export function optionalText(parent: XmlElement, name: string): string | undefined {
  const found = optionalChild(parent, name);
  return found === undefined ? undefined : leafText(found);
}
