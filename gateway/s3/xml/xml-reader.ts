/**
 * XML that clients send, as a tree. Whatever is not well formed, has another root, a DOCTYPE (so there are no entities but XML's
 * own five) or exceeds a bound is MalformedXML. Namespaces are not looked at: clients send the newest, older ones and none.
 */
import { SaxesParser } from "saxes";
import { present } from "../../../cluster/base/assert.ts";
import { textOf } from "../../../cluster/base/bytes.ts";
import { S3_ERRORS, S3Error } from "../protocol/s3-error.ts";

/** Enough for 10,000 parts with their checksums, the largest that S3 has. Whoever collects a body stops there. */
export const XML_SIZE_MAX = 4 * 1024 * 1024;
const DEPTH_MAX = 16;
const ELEMENTS_MAX = 100_000;
const ATTRIBUTES_PER_ELEMENT_MAX = 16;
/** Characters parsed per event-loop turn. A whole document can take more than half a second. */
export const SLICE_LENGTH = 32 << 10;
/** Maximum length of one value. Values are echoed in responses; the longest valid one is a key. */
const VALUE_LENGTH_MAX = 2_048;

export interface XmlElement {
  /** Without its prefix. */
  readonly name: string;
  /** By their names as they were written: "xsi:type". */
  readonly attributes: ReadonlyMap<string, string>;
  readonly children: readonly XmlElement[];
  /** What stands directly in it, with all its spaces. */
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
  if (element.name !== root) throw malformedXml(`Its root is not ${root}.`);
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
  for (const slices = parseSlices(text); ; ) {
    const { done, value } = slices.next();
    if (done) return value;
  }
}

function* parseSlices(text: string | Uint8Array): Generator<void, XmlElement> {
  if (text.length > XML_SIZE_MAX) throw malformedXml("It is too long.");
  try {
    return yield* parse(typeof text === "string" ? text : textOf(text));
  } catch (cause) {
    if (cause instanceof S3Error) throw cause;
    throw malformedXml("It is not well formed.", cause);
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
    throw malformedXml("It has a DOCTYPE.");
  });
  let attributeCount = 0;
  parser.on("attribute", () => {
    attributeCount += 1;
    if (attributeCount > ATTRIBUTES_PER_ELEMENT_MAX) {
      throw malformedXml("An element has too many attributes.");
    }
  });
  parser.on("opentag", ({ name, attributes }) => {
    attributeCount = 0;
    count += 1;
    if (count > ELEMENTS_MAX) throw malformedXml("It has too many elements.");
    if (open.length === DEPTH_MAX) throw malformedXml("It is nested too deep.");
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
  return present(root, "the root of a well-formed document");
}

export function malformedXml(reason: string, cause?: unknown): S3Error {
  return new S3Error("MalformedXML", `${S3_ERRORS.MalformedXML[1]} ${reason}`, { cause });
}

/** Refuses children of other names. What a configuration says must not be dropped silently: a filter of a rule, for example. */
export function checkChildren(parent: XmlElement, ...names: readonly string[]): void {
  const stranger = parent.children.find(({ name }) => !names.includes(name));
  if (stranger === undefined) return;
  throw malformedXml(`${parent.name} has an element that is not known or not allowed there.`);
}

export function all(parent: XmlElement, name: string): readonly XmlElement[] {
  return parent.children.filter((child) => child.name === name);
}

export function optional(parent: XmlElement, name: string): XmlElement | undefined {
  const found = all(parent, name);
  if (found.length > 1) throw malformedXml(`${parent.name} has more than one ${name}.`);
  return found[0];
}

export function only(parent: XmlElement, name: string): XmlElement {
  const found = optional(parent, name);
  if (found === undefined) throw malformedXml(`${parent.name} has no ${name}.`);
  return found;
}

/** Of an element that holds nothing else. */
export function textIn(element: XmlElement): string {
  if (element.children.length > 0) throw malformedXml(`${element.name} has elements in it.`);
  if (element.text.length > VALUE_LENGTH_MAX) {
    throw malformedXml(`${element.name} is longer than ${VALUE_LENGTH_MAX} characters.`);
  }
  return element.text;
}

export function onlyText(parent: XmlElement, name: string): string {
  return textIn(only(parent, name));
}

export function optionalText(parent: XmlElement, name: string): string | undefined {
  const found = optional(parent, name);
  return found === undefined ? undefined : textIn(found);
}
