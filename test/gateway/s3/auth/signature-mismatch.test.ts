import { expect, test } from "vitest";
import { signatureDoesNotMatch } from "../../../../gateway/s3/auth/signature-mismatch.ts";

test("shows what the server expected to be signed, as text and as bytes", () => {
  const stringToSign = Buffer.from("GET\nü").toString("latin1");
  const error = signatureDoesNotMatch({ accessKey: "AK", signature: "x", stringToSign });
  expect([error.code, error.status]).toEqual(["SignatureDoesNotMatch", 403]);
  expect(error.details).toEqual({
    AWSAccessKeyId: "AK",
    SignatureProvided: "x",
    StringToSign: "GET\nü",
    StringToSignBytes: "47 45 54 0a c3 bc",
  });
});
