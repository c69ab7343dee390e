import { expect, test } from "vitest";
import { refuseUnsupportedHeaders } from "../../../../gateway/s3/protocol/unsupported-header.ts";
import { requestOf } from "./request-of.ts";

test.each([
  ["PUT", "x-amz-server-side-encryption", "AES256", "NotImplemented"],
  ["PUT", "x-amz-copy-source-server-side-encryption-customer-key", "x", "NotImplemented"],
  ["GET", "x-amz-server-side-encryption-customer-algorithm", "AES256", "InvalidRequest"],
  ["PUT", "x-amz-object-lock-mode", "GOVERNANCE", "InvalidRequest"],
  ["PUT", "x-amz-bucket-object-lock-enabled", "true", "NotImplemented"],
  ["PUT", "x-amz-confirm-remove-self-bucket-access", "true", "NotImplemented"],
  ["PUT", "x-amz-write-offset-bytes", "0", "NotImplemented"],
])("%s with %s: %s is %s", (method, name, value, code) => {
  const request = requestOf(`${method} /abc/a`, { [name]: value });
  expect(() => refuseUnsupportedHeaders(request)).toThrow(expect.objectContaining({ code }));
});

test("other headers are left alone", () => {
  const headers = {
    "x-amz-bucket-object-lock-enabled": "false",
    // As the aws CLI and boto3 wrote it until 2025.
    "x-amz-server-side-encryption-bucket-key-enabled": "False",
    "x-amz-meta-server-side-encryption": "AES256",
    "x-amz-request-payer": "requester",
    "x-something": "new",
  };
  expect(() => refuseUnsupportedHeaders(requestOf("PUT /abc/a", headers))).not.toThrow();
});
