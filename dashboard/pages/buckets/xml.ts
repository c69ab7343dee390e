/** Reads and writes the XML documents of the S3 API. */

/** Characters that XML 1.0 cannot represent, even as character references. */
const UNREPRESENTABLE = /[^\t\n\r\x20-\ufffd]/;

export function parseXml(text: string): Element {
  return new DOMParser().parseFromString(text, "application/xml").documentElement;
}

/** Returns the text of the first descendant with this name, or "". */
export function textOf(parent: Element, name: string): string {
  return parent.querySelector(name)?.textContent ?? "";
}

export function canRepresent(text: string): boolean {
  return !UNREPRESENTABLE.test(text);
}

/** `content` is either text, which is escaped, or a list of serialized elements. */
export function element(name: string, content: string | readonly string[]): string {
  const inner =
    typeof content === "string"
      ? content.replaceAll(/[&<>\r]/g, (found) => `&#${found.charCodeAt(0)};`)
      : content.join("");
  return `<${name}>${inner}</${name}>`;
}

/** Unlike XMLSerializer, this preserves carriage returns. It omits attributes. */
export function serialize({ localName, children, textContent }: Element): string {
  return element(
    localName,
    children.length > 0 ? [...children].map(serialize) : (textContent ?? ""),
  );
}
