/** Checksums as elements of documents: <ChecksumCRC32>, and of which kind they are. */
import { CHECKSUM_ALGORITHMS, type ChecksumAlgorithm } from "../body/checksums.ts";
import { optionalText, type XmlElement } from "../xml/xml-reader.ts";
import { given, type XmlNode } from "../xml/xml-writer.ts";

/** Of the bytes of an object, or of the checksums of its parts. */
export const CHECKSUM_TYPES = ["FULL_OBJECT", "COMPOSITE"] as const;
export type ChecksumType = (typeof CHECKSUM_TYPES)[number];

export interface ObjectChecksum {
  readonly algorithm: ChecksumAlgorithm;
  readonly value: string;
  /** Parts have none. */
  readonly type?: ChecksumType;
}

export const CHECKSUM_ELEMENTS: readonly string[] = CHECKSUM_ALGORITHMS.map(elementOf);

export function readChecksums(parent: XmlElement): readonly ObjectChecksum[] {
  return CHECKSUM_ALGORITHMS.flatMap((algorithm) => {
    const value = optionalText(parent, elementOf(algorithm))?.trim();
    return value ? [{ algorithm, value }] : [];
  });
}

export function checksumXml(checksum: ObjectChecksum | undefined): readonly XmlNode[] {
  if (checksum === undefined) return [];
  const { algorithm, value, type } = checksum;
  return [[elementOf(algorithm), value], ...given("ChecksumType", type)];
}

function elementOf(algorithm: ChecksumAlgorithm): string {
  return `Checksum${algorithm}`;
}
