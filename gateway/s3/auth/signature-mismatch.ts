import { S3Error } from "../protocol/s3-error.ts";

export interface Mismatch {
  readonly accessKey?: string | undefined;
  /** As the client sent it. What it should have been is never said. */
  readonly signature: string;
  readonly stringToSign: string;
  /** Only version 4 has one. */
  readonly canonicalRequest?: string;
}

/** Shows what the signature was expected to be over: the client compares that with its own and sees what a proxy changed. */
export function signatureDoesNotMatch(mismatch: Mismatch): S3Error {
  const { accessKey, signature, stringToSign, canonicalRequest } = mismatch;
  return new S3Error("SignatureDoesNotMatch", undefined, {
    details: {
      ...(accessKey === undefined ? {} : { AWSAccessKeyId: accessKey }),
      StringToSign: shown(stringToSign),
      SignatureProvided: signature,
      StringToSignBytes: hexBytes(stringToSign),
      ...(canonicalRequest === undefined
        ? {}
        : {
            CanonicalRequest: shown(canonicalRequest),
            CanonicalRequestBytes: hexBytes(canonicalRequest),
          }),
    },
  });
}

/** These texts have a character for each byte; most of the bytes are UTF-8. */
function shown(text: string): string {
  return Buffer.from(text, "latin1").toString();
}

function hexBytes(text: string): string {
  return Buffer.from(text, "latin1")
    .toString("hex")
    .replace(/..(?=.)/g, "$& ");
}
