/** The DER and PEM encodings of certificates. */

const MAX_LENGTH_BYTES = 3;

export class MalformedError extends Error {}

export interface Element {
  readonly tag: number;
  readonly contents: Buffer;
  /** The contents with their tag and length. */
  readonly encoded: Buffer;
}

export function childrenOf(element: Element | undefined): Element[] {
  if (element === undefined) throw new MalformedError();
  return splitElements(element.contents);
}

export function splitElements(bytes: Buffer): Element[] {
  const elements: Element[] = [];
  for (let rest = bytes; rest.length > 0;) {
    const [tag = 0, first = 0] = rest;
    const lengthBytes = first < 0x80 ? 0 : first - 0x80;
    const start = 2 + lengthBytes;
    const isIndefinite = first === 0x80;
    if (isIndefinite || lengthBytes > MAX_LENGTH_BYTES || start > rest.length)
      throw new MalformedError();
    const end = start + (lengthBytes === 0 ? first : rest.readUIntBE(2, lengthBytes));
    if (end > rest.length) throw new MalformedError();
    elements.push({ tag, contents: rest.subarray(start, end), encoded: rest.subarray(0, end) });
    rest = rest.subarray(end);
  }
  return elements;
}

export function formatPem(label: string, bytes: Uint8Array): string {
  const text = Buffer.from(bytes).toString("base64");
  return `-----BEGIN ${label}-----\n${text.replaceAll(/.{1,64}/g, "$&\n")}-----END ${label}-----\n`;
}
