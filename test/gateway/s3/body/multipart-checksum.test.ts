import { expect, test } from "vitest";
import {
  checkObjectChecksum,
  objectChecksum,
  partDigests,
  type UploadChecksum,
  uploadChecksum,
} from "../../../../gateway/s3/body/multipart-checksum.ts";

function headersOf(algorithm?: string, type?: string) {
  return { "x-amz-checksum-algorithm": algorithm, "x-amz-checksum-type": type };
}

test.each([
  [undefined, undefined, undefined],
  ["CRC32", undefined, "COMPOSITE"],
  ["crc32c", "full_object", "FULL_OBJECT"],
  ["CRC64NVME", undefined, "FULL_OBJECT"],
  ["SHA256", undefined, "COMPOSITE"],
])("an upload that asks for %s and %s gets %s", (algorithm, type, expected) => {
  const checksum = uploadChecksum(headersOf(algorithm, type));
  expect(checksum).toEqual(expected && { algorithm: algorithm?.toUpperCase(), type: expected });
});

test.each([
  ["MD4", undefined],
  ["CRC32", "HALF_OBJECT"],
  ["SHA1", "FULL_OBJECT"],
  ["CRC64NVME", "COMPOSITE"],
  [undefined, "COMPOSITE"],
])("an upload cannot ask for %s and %s", (algorithm, type) => {
  expect(() => uploadChecksum(headersOf(algorithm, type))).toThrow(
    expect.objectContaining({ code: "InvalidRequest" }),
  );
});

const SHA256: UploadChecksum = { algorithm: "SHA256", type: "COMPOSITE" };

test("parts get the checksum of their upload, and cannot announce another", () => {
  expect(partDigests({ md5: "x" }, SHA256)).toEqual({
    md5: "x",
    checksum: { algorithm: "SHA256" },
  });
  const announced = { checksum: { algorithm: "CRC32", value: "AAAAAA==" } } as const;
  expect(partDigests(announced, undefined)).toBe(announced);
  expect(() => partDigests(announced, SHA256)).toThrow(
    expect.objectContaining({
      code: "InvalidRequest",
      message:
        "Checksum Type mismatch occurred, expected checksum Type: sha256, actual checksum Type: crc32",
    }),
  );
});

/** A part of 1,024 "A", as ceph/s3-tests has it. */
const PART = { checksum: "arcu6553sHVAiX4MjW0j7I7vD4w6R+Gz9Ok0Q9lTa+0=", size: 1024 };
const COMPOSITE = "Ok6Cs5b96ux6+MWQkJO7UBT5sKPBeXBLwvj/hK89smg=-1";

test("the object's checksum is of the type that the upload chose", () => {
  expect(objectChecksum(SHA256, [PART])).toEqual({ ...SHA256, value: COMPOSITE });
  const crc = { algorithm: "CRC32", type: "FULL_OBJECT" } as const;
  const part = { checksum: "y/Q5Jg==", size: 9 };
  expect(objectChecksum(crc, [part])).toEqual({ ...crc, value: part.checksum });
});

test.each([
  ["nothing", {}, undefined],
  ["its checksum", { "x-amz-checksum-sha256": COMPOSITE }, undefined],
  ["it without the count", { "x-amz-checksum-sha256": COMPOSITE.slice(0, -2) }, undefined],
  ["what is none", { "x-amz-checksum-sha256": "bad" }, "BadDigest"],
  ["another algorithm", { "x-amz-checksum-crc32": "AAAAAA==" }, "InvalidRequest"],
  ["another type", { "x-amz-checksum-type": "FULL_OBJECT" }, "InvalidRequest"],
])("who completes an upload may expect %s", (_, headers, code) => {
  const check = () => checkObjectChecksum(headers, objectChecksum(SHA256, [PART]));
  if (code === undefined) check();
  else expect(check).toThrow(expect.objectContaining({ code }));
});
