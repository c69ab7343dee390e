import { expect, test } from "vitest";
import { checksumXml, readChecksums } from "../../../../gateway/s3/protocol/checksum-xml.ts";
import { readXml } from "../../../../gateway/s3/xml/xml-reader.ts";
import { writeXml } from "../../../../gateway/s3/xml/xml-writer.ts";

test("a checksum is read from the element that it is written as", () => {
  const checksum = { algorithm: "CRC64NVME", value: "Qeh8oXvGiSo=" } as const;
  const [element] = checksumXml({ ...checksum, type: "FULL_OBJECT" });
  expect(element).toEqual(["ChecksumCRC64NVME", "Qeh8oXvGiSo="]);
  const part = writeXml(["Part", [...checksumXml(checksum), ["ChecksumSHA1", ""]]]);
  expect(readChecksums(readXml(part, "Part"))).toEqual([checksum]);
});
