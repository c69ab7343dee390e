/** What an operation answers with. */
import { encodeXml, type XmlNode } from "../xml/xml-writer.ts";

export type Headers = Readonly<Record<string, string>>;

export interface Answer {
  readonly status: number;
  readonly headers?: Headers;
  /** Pieces come with their content-length in the headers. */
  readonly body?: string | Uint8Array | AsyncIterable<Uint8Array>;
}

export const DONE: Answer = { status: 200 };
export const NOTHING: Answer = { status: 204 };

export function document(node: XmlNode, headers: Headers = {}): Answer {
  return {
    status: 200,
    headers: { "content-type": "application/xml", ...headers },
    body: encodeXml(node),
  };
}
