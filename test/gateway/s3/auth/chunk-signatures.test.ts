import { expect, test } from "vitest";
import { ChunkSignatures } from "../../../../gateway/s3/auth/chunk-signatures.ts";
import { EMPTY_SHA256, SigningKeys } from "../../../../gateway/s3/auth/signing-keys.ts";
import { EXAMPLE_CREDENTIALS, sha256 } from "./signer.ts";

const scope = "20130524/us-east-1/s3/aws4_request";
/** AWS's example without a trailer. */
const example = () =>
  new ChunkSignatures({
    key: new SigningKeys().find(EXAMPLE_CREDENTIALS.secretKey, scope),
    scope,
    timestamp: "20130524T000000Z",
    seedSignature: "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9",
  });
const FIRST = "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648";
const SECOND = "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497";
const LAST = "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9";

test("follows the signatures of AWS's example", () => {
  const signatures = example();
  signatures.checkChunk(FIRST, sha256(Buffer.alloc(65_536, "a")));
  signatures.checkChunk(SECOND, sha256(Buffer.alloc(1024, "a")));
  signatures.checkChunk(LAST, EMPTY_SHA256);
});

test("a chunk is right only in its place", () => {
  const second = () => example().checkChunk(SECOND, sha256(Buffer.alloc(1024, "a")));
  expect(second).toThrow(expect.objectContaining({ code: "SignatureDoesNotMatch" }));
});
