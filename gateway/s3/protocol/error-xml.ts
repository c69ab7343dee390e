/** A refusal as a document. Answers to HEAD and "not modified" have none. */

import type { XmlNode } from "../xml/xml-writer.ts";
import type { S3Error } from "./s3-error.ts";

export interface RequestIds {
  /** As in the headers x-amz-request-id and x-amz-id-2. */
  readonly requestId: string;
  readonly hostId: string;
}

export function errorXml(error: S3Error, { requestId, hostId }: RequestIds): XmlNode {
  const content: readonly XmlNode[] = [
    ["Code", error.code],
    ["Message", error.message],
    ...Object.entries(error.details),
    ["RequestId", requestId],
    ["HostId", hostId],
  ];
  return ["Error", content];
}
