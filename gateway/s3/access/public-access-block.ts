/** The four switches by which a bucket's owner makes sure that it is not public, whatever its ACLs and its policy say. */
import { bool, record, type TypeOf } from "../../../cluster/wire/codec.ts";
import {
  checkChildren,
  malformedXml,
  optionalText,
  readXml,
  type XmlSource,
} from "../xml/xml-reader.ts";
import type { XmlNode } from "../xml/xml-writer.ts";

export const publicAccessBlockRecord = record({
  /** New ACLs must not be public. */
  blockPublicAcls: bool,
  /** Grants to everybody do not count. */
  ignorePublicAcls: bool,
  /** New policies must not be public. */
  blockPublicPolicy: bool,
  /** What a public policy allows holds for nobody but the owner's own account. */
  restrictPublicBuckets: bool,
});
export type PublicAccessBlock = TypeOf<typeof publicAccessBlockRecord>;

const ROOT = "PublicAccessBlockConfiguration";
const ELEMENTS = {
  blockPublicAcls: "BlockPublicAcls",
  ignorePublicAcls: "IgnorePublicAcls",
  blockPublicPolicy: "BlockPublicPolicy",
  restrictPublicBuckets: "RestrictPublicBuckets",
} as const satisfies Readonly<Record<keyof PublicAccessBlock, string>>;

export function readPublicAccessBlock(body: XmlSource): PublicAccessBlock {
  const root = readXml(body, ROOT);
  checkChildren(root, ...Object.values(ELEMENTS));
  const isSet = (name: string): boolean => {
    const text = optionalText(root, name)?.trim().toLowerCase() ?? "false";
    if (text !== "true" && text !== "false")
      throw malformedXml(`${name} is neither true nor false.`);
    return text === "true";
  };
  return {
    blockPublicAcls: isSet(ELEMENTS.blockPublicAcls),
    ignorePublicAcls: isSet(ELEMENTS.ignorePublicAcls),
    blockPublicPolicy: isSet(ELEMENTS.blockPublicPolicy),
    restrictPublicBuckets: isSet(ELEMENTS.restrictPublicBuckets),
  };
}

export function publicAccessBlockXml(block: PublicAccessBlock): XmlNode {
  return [
    ROOT,
    [
      [ELEMENTS.blockPublicAcls, String(block.blockPublicAcls)],
      [ELEMENTS.ignorePublicAcls, String(block.ignorePublicAcls)],
      [ELEMENTS.blockPublicPolicy, String(block.blockPublicPolicy)],
      [ELEMENTS.restrictPublicBuckets, String(block.restrictPublicBuckets)],
    ],
  ];
}
