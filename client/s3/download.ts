/** Downloads that resume after a broken connection and verify the object's checksum. */
import { createHash, hash } from "node:crypto";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { CHECKSUM_ALGORITHMS, checksumHeaderName, startHash } from "./checksums.ts";
import { ignoreStatus, S3ClientError } from "./client-error.ts";
import { formatS3Url, type S3Url } from "./protocol/uri.ts";
import { childrenNamed, optionalChild } from "./protocol/xml-reader.ts";
import { type Headers, type S3Client, type S3Request, textOf } from "./s3-client.ts";
import type { HttpResponse } from "./transport.ts";

interface Verifier {
  update(chunk: Uint8Array): unknown;
  /** Called once, after the last chunk. */
  matches(): boolean;
}

/**
 * Returns an object's headers. A HEAD response has no error document, so after status 400 (as for
 * an SSE-C object) this sends a GET to learn the reason.
 */
export async function headObject(
  client: S3Client,
  object: S3Url,
  query = object.query ?? {},
  headers: Headers = {},
): Promise<Headers> {
  try {
    return (await client.send({ method: "HEAD", ...object, query, headers })).headers as Headers;
  } catch (error) {
    if (error instanceof S3ClientError && error.status === 400) {
      await client.send({ method: "GET", ...object, query, headers: { range: "bytes=0-0" } });
    }
    throw error;
  }
}

/** Returns undefined if the version does not exist, and no headers for a delete marker. */
export async function headVersion(
  client: S3Client,
  bucket: string,
  { key, versionId }: { readonly key: string; readonly versionId: string | undefined },
): Promise<Headers | undefined> {
  const query = versionId === undefined ? {} : { versionId };
  try {
    const request = client.send({ method: "HEAD", bucket, key, query });
    // A server may reject another server's version ID as malformed.
    return (await ignoreStatus(request, 400, 404))?.headers as Headers | undefined;
  } catch (error) {
    if (error instanceof S3ClientError && error.status === 405) return {};
    throw error;
  }
}

/**
 * Yields the bytes of an object, and throws after the last chunk if they are corrupt. `onStart`
 * receives the response headers before the first chunk.
 */
export async function* downloadObject(
  client: S3Client,
  object: S3Url,
  onStart: (headers: Headers) => void = () => {},
): AsyncGenerator<Uint8Array> {
  let verifier: Verifier | undefined;
  let etag = "";
  let offset = 0;
  for (let failures = 1; ; failures++) {
    const headers: Headers =
      offset === 0
        ? { "x-amz-checksum-mode": "ENABLED" }
        : { range: `bytes=${offset}-`, "if-match": etag };
    const request: S3Request = { method: "GET", ...object, headers };
    let response: HttpResponse | undefined;
    try {
      response = await client.open(request);
      if (offset === 0) {
        etag = response.headers.etag ?? "";
        verifier = await createVerifier(client, object, response.headers as Headers);
        onStart(response.headers as Headers);
      } else if (response.statusCode !== 206) {
        throw downloadError(object, "the connection broke, and the server cannot resume");
      }
      for await (const chunk of client.readBody(response)) {
        verifier?.update(chunk);
        offset += chunk.byteLength;
        failures = 1;
        yield chunk;
      }
      break;
    } catch (error) {
      await client.backOff(error, failures, request);
    } finally {
      if (response?.readableEnded === false) response.destroy();
    }
  }
  if (verifier?.matches() === false) {
    throw downloadError(object, "the downloaded data does not match its checksum");
  }
}

function downloadError(object: S3Url, problem: string): OperationError {
  return new OperationError("FAILED", `${formatS3Url(object)}: ${problem}; try again`);
}

/** Prefers a full-object checksum to the ETag. Returns undefined if neither can be checked. */
async function createVerifier(
  client: S3Client,
  object: S3Url,
  headers: Headers,
): Promise<Verifier | undefined> {
  for (const algorithm of CHECKSUM_ALGORITHMS) {
    const expected = headers[checksumHeaderName(algorithm)];
    if (expected === undefined || expected.includes("-")) continue;
    const checksum = startHash(algorithm);
    return {
      update: (chunk) => checksum.update(chunk),
      matches: () => checksum.digest().toString("base64") === expected,
    };
  }
  const { etag: quoted = "", "x-amz-server-side-encryption": encryption = "" } = headers;
  const [, etag, partCount] = /^"([0-9a-f]{32}(-\d+)?)"$/.exec(quoted) ?? [];
  // With KMS encryption, the ETag is not an MD5.
  if (etag === undefined || encryption.startsWith("aws:kms")) return undefined;
  if (partCount === undefined) {
    const md5 = createHash("md5");
    return { update: (chunk) => md5.update(chunk), matches: () => md5.digest("hex") === etag };
  }
  const sizes = await readPartSizes(client, object, etag);
  return `-${sizes.length}` === partCount ? multipartVerifier(etag, sizes) : undefined;
}

/** A multipart ETag is the MD5 of the parts' MD5s, followed by the number of parts. */
function multipartVerifier(etag: string, partSizes: readonly number[]): Verifier {
  const parts = partSizes.map((remaining) => ({ remaining, md5: createHash("md5") }));
  let index = 0;
  return {
    update(chunk) {
      for (let rest = chunk; rest.byteLength > 0; index++) {
        const part = parts[index];
        if (part === undefined) return;
        const piece = rest.subarray(0, part.remaining);
        part.md5.update(piece);
        part.remaining -= piece.byteLength;
        if (part.remaining > 0) return;
        rest = rest.subarray(piece.byteLength);
      }
    },
    matches() {
      const digests = Buffer.concat(parts.map(({ md5 }) => md5.digest()));
      return `${hash("md5", digests)}-${parts.length}` === etag;
    },
  };
}

/** Returns too few sizes if the server does not disclose them or the object has been replaced. */
async function readPartSizes(client: S3Client, object: S3Url, etag: string): Promise<number[]> {
  const sizes: number[] = [];
  for (let marker = 0; ;) {
    const headers = {
      "x-amz-object-attributes": "ETag,ObjectParts",
      "x-amz-part-number-marker": String(marker),
    };
    const request = client.sendForXml(
      { method: "GET", ...object, query: { attributes: "", ...object.query }, headers },
      "GetObjectAttributesResponse",
      (root) => {
        const isSameObject = textOf(root, "ETag").replaceAll('"', "") === etag;
        const page = isSameObject ? optionalChild(root, "ObjectParts") : undefined;
        if (page === undefined) return undefined;
        sizes.push(...childrenNamed(page, "Part").map((part) => Number(textOf(part, "Size"))));
        const isTruncated = textOf(page, "IsTruncated") === "true";
        return isTruncated ? Number(textOf(page, "NextPartNumberMarker")) : undefined;
      },
    );
    // Servers without GetObjectAttributes reject the request, or return the object instead.
    const next = await request.catch((error: unknown) => {
      if (error instanceof OperationError && error.code !== "TIMEOUT") return;
      throw error;
    });
    if (next === undefined || !(next > marker)) return sizes;
    marker = next;
  }
}
