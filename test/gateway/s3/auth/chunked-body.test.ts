import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ChunkDecoder, ChunkSignatures } from "../../../../gateway/s3/auth/chunked-body.ts";
import {
  type ChunkedPayload,
  inferPayloadHash,
  parsePayloadMode,
} from "../../../../gateway/s3/auth/payload-mode.ts";
import { EMPTY_SHA256, SigningKeys } from "../../../../gateway/s3/auth/signing-keys.ts";
import { withCode } from "../protocol/fixture.ts";
import { chunkedBody, EXAMPLE_CREDENTIALS, httpRequest, sha256, signV4 } from "./signer.ts";

const signing = { ...EXAMPLE_CREDENTIALS, nowMs: Date.UTC(2013, 4, 24) };
const chunks = [Buffer.from("hello, "), Buffer.from("world"), Buffer.alloc(100, "!")];
const data = Buffer.concat(chunks).toString();
const checksum = { "x-amz-checksum-crc32": "sOO8/Q==" };
const scope = "20130524/us-east-1/s3/aws4_request";

function example(payload: string): { readonly mode: ChunkedPayload; readonly body: Uint8Array } {
  const signed = signV4(httpRequest("PUT", "http://h/b/k"), signing, payload);
  const { authorization = "" } = signed.headers;
  const hasTrailer = payload.endsWith("TRAILER");
  return {
    body: chunkedBody(signed, signing, hasTrailer ? { chunks, trailer: checksum } : { chunks }),
    mode: {
      type: "chunked",
      decodedLength: data.length,
      trailerNames: hasTrailer ? Object.keys(checksum) : undefined,
      signing: payload.includes("UNSIGNED")
        ? undefined
        : {
            key: new SigningKeys().getOrDerive(signing.secretKey, scope),
            scope,
            timestamp: "20130524T000000Z",
            seedSignature: authorization.slice(-64),
          },
    },
  };
}

function decode(mode: ChunkedPayload, chunks: readonly Uint8Array[]): [string, object] {
  const decoder = new ChunkDecoder(mode);
  const slices = chunks.flatMap((chunk) => decoder.push(chunk));
  return [Buffer.concat(slices).toString(), Object.fromEntries(decoder.end())];
}

const UNSIGNED = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
const SIGNED = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
const PAYLOADS = [UNSIGNED, SIGNED, `${SIGNED}-TRAILER`];

test.each(PAYLOADS)("%s decodes the same however it is split", async (payload) => {
  const { mode, body } = example(payload);
  const expected = [data, payload === SIGNED ? {} : checksum];
  await fc.assert(
    fc.property(fc.array(fc.nat(body.length)), (cuts) => {
      const ends = [...cuts.sort((a, b) => a - b), body.length];
      const chunks = ends.map((end, index) => body.subarray(ends[index - 1] ?? 0, end));
      expect(decode(mode, chunks)).toEqual(expected);
    }),
  );
});

test.each([SIGNED, `${SIGNED}-TRAILER`])("detects a change to any byte of %s", (payload) => {
  const { mode, body } = example(payload);
  for (const [index, byte] of body.entries()) {
    const changed = Uint8Array.from(body);
    changed[index] = byte ^ 1;
    expect(() => decode(mode, [changed]), `byte ${index}`).toThrow(
      expect.objectContaining({ name: "S3Error" }),
    );
  }
});

test.each(PAYLOADS)("rejects %s truncated at any offset", (payload) => {
  const { mode, body } = example(payload);
  for (let end = 0; end < body.length; end++) {
    // The empty line after a trailer is optional.
    if (payload !== SIGNED && end === body.length - 2) continue;
    expect(() => decode(mode, [body.subarray(0, end)]), `${end} bytes`).toThrow(
      expect.objectContaining({ name: "S3Error" }),
    );
  }
});

const unsigned: ChunkedPayload = {
  type: "chunked",
  decodedLength: 3,
  trailerNames: ["x-a"],
  signing: undefined,
};

test.each([
  ["3\r\nabc\r\n0\r\nx-a:1\n\r\n", undefined],
  ["3\r\nabc\r\n0\r\nx-a: 1\r\n\r\n", undefined],
  ["4\r\nabcd\r\n0\r\nx-a:1\r\n\r\n", "IncompleteBody"],
  ["2\r\nab\r\n0\r\nx-a:1\r\n\r\n", "IncompleteBody"],
  ["3\r\nabcd\r\n0\r\nx-a:1\r\n\r\n", "IncompleteBody"],
  ["-3\r\nabc\r\n0\r\nx-a:1\r\n\r\n", "IncompleteBody"],
  ["3\nabc\r\n0\r\nx-a:1\r\n\r\n", "IncompleteBody"],
  ["ffffffffffffffff\r\nabc", "IncompleteBody"],
  [`${"0".repeat(300)}`, "IncompleteBody"],
  [`3\r\nabc\r\n0\r\nx-a:${"1".repeat(9000)}\r\n\r\n`, "IncompleteBody"],
  ["3\r\nabc\r\n0\r\nx-a:1\r\n", undefined],
  ["3\r\nabc\r\n0\r\nx-a:1", "IncompleteBody"],
  ["3\r\nabc\r\n0\r\n\r\n", "MalformedTrailerError"],
  ["3\r\nabc\r\n0\r\nx-b:1\r\n\r\n", "MalformedTrailerError"],
  ["3\r\nabc\r\n0\r\nx-a:1\r\nx-b:1\r\n\r\n", "MalformedTrailerError"],
  ["3\r\nabc\r\n0\r\nx-a\r\n\r\n", "MalformedTrailerError"],
])("decoding %j gives the error %s", (body, code) => {
  const read = () => decode(unsigned, [Buffer.from(body)]);
  if (code === undefined) expect(read()).toEqual(["abc", { "x-a": "1" }]);
  else expect(read).toThrow(withCode(code));
});

test("does not copy data unless the chunks are tiny", () => {
  const decoder = new ChunkDecoder({ ...unsigned, decodedLength: 3000 });
  const large = Buffer.concat([Buffer.from("3e8\r\n"), Buffer.alloc(1000), Buffer.from("\r\n")]);
  expect(decoder.push(large).map((slice) => slice.buffer)).toEqual([large.buffer]);
  expect(decoder.push(Buffer.from("1\r\na\r\n".repeat(1000)))).toHaveLength(1);
});

test("passes data on before its chunk is complete", () => {
  const decoder = new ChunkDecoder({ ...unsigned, decodedLength: 2 ** 40 });
  expect(decoder.push(Buffer.from("10000000000\r\nab")).map(String)).toEqual(["ab"]);
});

/** AWS's example without a trailer. */
const exampleSignatures = () =>
  new ChunkSignatures({
    key: new SigningKeys().getOrDerive(EXAMPLE_CREDENTIALS.secretKey, scope),
    scope,
    timestamp: "20130524T000000Z",
    seedSignature: "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9",
  });
const FIRST = "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648";
const SECOND = "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497";
const LAST = "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9";

test("verifies the chunk signatures of AWS's example", () => {
  const signatures = exampleSignatures();
  signatures.checkChunk(FIRST, sha256(Buffer.alloc(65_536, "a")));
  signatures.checkChunk(SECOND, sha256(Buffer.alloc(1024, "a")));
  signatures.checkChunk(LAST, EMPTY_SHA256);
});

test("rejects a chunk that is out of order", () => {
  const second = () => exampleSignatures().checkChunk(SECOND, sha256(Buffer.alloc(1024, "a")));
  expect(second).toThrow(withCode("SignatureDoesNotMatch"));
});

const chunkSigning = { key: new Uint8Array(), scope: "", timestamp: "", seedSignature: "" };
const headers = {
  "x-amz-decoded-content-length": "12",
  "x-amz-trailer": "x-amz-checksum-CRC32, x-amz-other",
};
const trailerNames = ["x-amz-checksum-crc32", "x-amz-other"];
const chunked = { type: "chunked", decodedLength: 12 };

test.each([
  ["UNSIGNED-PAYLOAD", { type: "unsigned" }],
  [EMPTY_SHA256.toUpperCase(), { type: "sha256", sha256: EMPTY_SHA256 }],
  ["STREAMING-UNSIGNED-PAYLOAD-TRAILER", { ...chunked, trailerNames, signing: undefined }],
  [
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
    { ...chunked, trailerNames: undefined, signing: chunkSigning },
  ],
  [
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
    { ...chunked, trailerNames, signing: chunkSigning },
  ],
])("parses %s", (payload, mode) => {
  expect(parsePayloadMode(payload, headers, chunkSigning)).toEqual(mode);
});

test.each([
  ["STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD", "NotImplemented"],
  ["STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD-TRAILER", "NotImplemented"],
  ["STREAMING-OF-THE-FUTURE", "InvalidArgument"],
  ["", "InvalidArgument"],
])("rejects the payload mode %j", (payload, code) => {
  expect(() => parsePayloadMode(payload, headers, chunkSigning)).toThrow(withCode(code));
});

test("aws-chunked requires a decoded length, and signed chunks require SigV4", () => {
  const payload = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
  const read = (length: string) =>
    parsePayloadMode(payload, { "x-amz-decoded-content-length": length }, chunkSigning);
  expect(() => parsePayloadMode(payload, {}, chunkSigning)).toThrow(
    withCode("MissingContentLength"),
  );
  expect(() => read("-1")).toThrow(withCode("InvalidArgument"));
  expect(() => parsePayloadMode(payload, headers, undefined)).toThrow(withCode("InvalidRequest"));
});

test("infers aws-chunked from the trailer headers and not from Content-Encoding", () => {
  expect(inferPayloadHash(headers)).toBe("STREAMING-UNSIGNED-PAYLOAD-TRAILER");
  expect(inferPayloadHash({ "content-encoding": "aws-chunked" })).toBe("UNSIGNED-PAYLOAD");
});
