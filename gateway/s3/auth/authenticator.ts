/**
 * Authenticates requests that are signed with SigV4 or SigV2, in a header, a presigned URL or a
 * POST form, and determines how the body must be verified. Authorization is in ../access.
 */

import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  ALGORITHM,
  type Headers,
  parseQuery,
  type QueryParameter,
  UNSIGNED_PAYLOAD,
} from "../../../client/s3/protocol/signing.ts";
import { parseBasic } from "../../../client/s3/protocol/timestamp.ts";
import type { Secret } from "../../../cluster/config/config-value.ts";
import type { HttpRequest, PublicUrl } from "../protocol/request.ts";
import { inferPayloadHash, type PayloadMode, parsePayloadMode } from "./payload-mode.ts";
import { authenticateForm, type FormIdentity, type PostForm } from "./post-policy.ts";
import { type AuthorizationV2, parseHeaderV2, parseQueryV2, verifyV2 } from "./signature-v2.ts";
import {
  type AuthorizationV4,
  checkAlgorithm,
  parseHeaderV4,
  parseQueryV4,
  verifyV4,
} from "./signature-v4.ts";
import { hoistHeaders, rejectRepeatedParameters } from "./signed-text.ts";
import { SESSION_TOKEN } from "./signers.ts";
import { EMPTY_SHA256, SigningKeys } from "./signing-keys.ts";

export interface Identity {
  /** Undefined for anonymous requests. */
  readonly accessKey: string | undefined;
  readonly scheme: "v4" | "v2" | "anonymous";
  readonly via: "header" | "query";
  /** The signed request time. Undefined for anonymous requests and SigV2 presigned URLs. */
  readonly signedAtMs: number | undefined;
  readonly body: PayloadMode;
  /**
   * The request headers, plus headers that a presigned URL carries in its query (see
   * `hoistHeaders`), in the form that was signed. Handlers must use these instead of the raw headers.
   */
  readonly headers: Headers;
}

export interface AuthenticatorOptions {
  /** Returns undefined if the key does not exist or its user is suspended. */
  findKey(
    accessKey: string,
    sessionToken: string | undefined,
  ): { readonly secretKey: Secret } | undefined;
  readonly publicUrls?: readonly PublicUrl[];
  /** Whether Signature Version 2 is accepted. It is by default. */
  readonly allowsV2?: () => boolean;
}

export interface AuthContext {
  /** Wall-clock time at which the headers arrived. A long upload does not expire its signature. */
  readonly nowMs: number;
  /** The bucket name of a virtual-hosted-style request. */
  readonly hostBucket: string | undefined;
}

interface SignedRequest {
  readonly context: AuthContext;
  readonly request: HttpRequest;
  readonly parameters: readonly QueryParameter[];
  readonly via: "header" | "query";
  readonly headers: Headers;
}

export class Authenticator {
  readonly #findKey: AuthenticatorOptions["findKey"];
  readonly #publicUrls: readonly PublicUrl[];
  readonly #allowsV2: () => boolean;
  readonly #keys = new SigningKeys();

  constructor({ findKey, publicUrls = [], allowsV2 = () => true }: AuthenticatorOptions) {
    this.#findKey = findKey;
    this.#publicUrls = publicUrls;
    this.#allowsV2 = allowsV2;
  }

  /** Throws an S3Error unless the request is correctly signed or anonymous. */
  authenticate(request: HttpRequest, context: AuthContext): Identity {
    const { nowMs } = context;
    const parameters = parseQuery(request.rawQuery);
    const { authorization = "" } = request.headers;
    const inQuery = schemeInQuery(parameters);
    if (inQuery !== undefined) {
      if (authorization !== "") {
        throw new S3Error(
          "InvalidArgument",
          "Only one auth mechanism allowed; specify either the signature query parameters or the Authorization header.",
        );
      }
      const headers = hoistHeaders(request.headers, parameters);
      const received: SignedRequest = { context, request, parameters, via: "query", headers };
      if (inQuery === "v4") return this.#verifyV4(received, parseQueryV4(parameters, nowMs));
      return this.#verifyV2(received, parseQueryV2(parameters, nowMs));
    }
    if (authorization === "") return anonymous(request.headers);
    const { headers } = request;
    const received: SignedRequest = { context, request, parameters, via: "header", headers };
    const space = authorization.indexOf(" ");
    const scheme = authorization.slice(0, space);
    const text = authorization.slice(space + 1);
    if (scheme === "AWS") return this.#verifyV2(received, parseHeaderV2(headers, text, nowMs));
    checkAlgorithm(scheme, () => unknownScheme(authorization));
    return this.#verifyV4(received, parseHeaderV4(headers, text, nowMs));
  }

  /** Authenticates a POST upload, whose signature is in its form fields. */
  authenticateForm(form: PostForm): FormIdentity {
    const token = form.fields.get(SESSION_TOKEN);
    const getSecret = (accessKey: string) => this.#getSecret(accessKey, token);
    const identity = authenticateForm(form, getSecret, this.#keys);
    if (identity.scheme === "v2") this.#requireV2();
    return identity;
  }

  /** Returns the access key of an STS request, whose signature must cover the body. */
  authenticateSts(request: HttpRequest, bodySha256: string, nowMs: number): string {
    const { headers } = request;
    const { authorization: header = "" } = headers;
    if (!header.startsWith(`${ALGORITHM} `)) {
      throw new S3Error("AccessDenied", `STS needs an Authorization header with ${ALGORITHM}.`);
    }
    const authorization = parseHeaderV4(headers, header.slice(ALGORITHM.length + 1), nowMs, "sts");
    const { accessKey, signedHeaders } = authorization;
    const covered = { "x-amz-content-sha256": bodySha256, "x-amz-date": headers["x-amz-date"] };
    checkSignedHeaders(headers, signedHeaders, covered);
    const received = { request, parameters: parseQuery(request.rawQuery), payload: bodySha256 };
    verifyV4(received, authorization, {
      secretKey: this.#getSecret(accessKey, headers[SESSION_TOKEN]),
      keys: this.#keys,
      publicUrls: this.#publicUrls,
    });
    return accessKey;
  }

  #getSecret(accessKey: string, sessionToken: string | undefined): string {
    const key = this.#findKey(accessKey, sessionToken);
    if (key !== undefined) return key.secretKey.reveal();
    throw new S3Error("InvalidAccessKeyId", undefined, { details: { AWSAccessKeyId: accessKey } });
  }

  #requireV2(): void {
    if (this.#allowsV2()) return;
    // Clients such as s3cmd recognize this message of Amazon S3, and switch to Version 4.
    const message = `The authorization mechanism you have provided is not supported. Please use ${ALGORITHM}.`;
    throw new S3Error("InvalidRequest", message);
  }

  #verifyV4(received: SignedRequest, authorization: AuthorizationV4): Identity {
    const { context, request, parameters, via } = received;
    const { accessKey, scope, timestamp, signature } = authorization;
    rejectRepeatedParameters(parameters);
    const payload = resolvePayloadHash(received);
    checkSignedHeaders(request.headers, authorization.signedHeaders, {
      "x-amz-content-sha256": payload,
      "x-amz-date": via === "query" ? timestamp : request.headers["x-amz-date"],
    });
    // A presigned URL may list a header as signed, and carry its value in the query.
    const signed = via === "query" ? { ...request, headers: received.headers } : request;
    const { key, headers } = verifyV4({ request: signed, parameters, payload }, authorization, {
      secretKey: this.#getSecret(accessKey, received.headers[SESSION_TOKEN]),
      keys: this.#keys,
      // With another host name, the same path could refer to a different bucket.
      publicUrls: context.hostBucket === undefined ? this.#publicUrls : [],
    });
    const signing = { key, scope, timestamp, seedSignature: signature };
    const body = parsePayloadMode(payload, headers, signing);
    return { accessKey, scheme: "v4", via, signedAtMs: parseBasic(timestamp), body, headers };
  }

  #verifyV2(received: SignedRequest, authorization: AuthorizationV2): Identity {
    this.#requireV2();
    const { context, request, parameters, via } = received;
    const { method, rawPath } = request;
    const { hostBucket } = context;
    const { accessKey, signedAtMs } = authorization;
    const resource = { method, rawPath, headers: received.headers, parameters, hostBucket };
    const secretKey = this.#getSecret(accessKey, received.headers[SESSION_TOKEN]);
    const headers = verifyV2(resource, authorization, secretKey);
    const body = parsePayloadMode(inferPayloadHash(headers), headers, undefined);
    return { accessKey, scheme: "v2", via, signedAtMs, body, headers };
  }
}

function anonymous(headers: Headers): Identity {
  const body = parsePayloadMode(inferPayloadHash(headers), headers, undefined);
  const signedAtMs = undefined;
  return { accessKey: undefined, scheme: "anonymous", via: "header", signedAtMs, body, headers };
}

function schemeInQuery(parameters: readonly QueryParameter[]): "v4" | "v2" | undefined {
  for (const { name } of parameters) {
    if (/^x-amz-(?:algorithm|credential|signature)$/i.test(name)) return "v4";
    if (name === "AWSAccessKeyId" || name === "Signature") return "v2";
  }
  return undefined;
}

function unknownScheme(authorization: string): S3Error {
  return invalidArgument(
    "Authorization",
    authorization,
    `The Authorization header must begin with ${ALGORITHM} or AWS.`,
  );
}

/** Returns the payload hash, which is the last line of the canonical request. */
function resolvePayloadHash({ request, parameters, via }: SignedRequest): string {
  const {
    "x-amz-content-sha256": header,
    "content-length": length = "0",
    "transfer-encoding": encoding,
  } = request.headers;
  if (via === "query") {
    const parameter = parameters.find(({ name }) => name.toLowerCase() === "x-amz-content-sha256");
    return parameter?.value ?? header ?? UNSIGNED_PAYLOAD;
  }
  if (header !== undefined) return header;
  // Older versions of curl omit the header, which is redundant without a body.
  if (length === "0" && encoding === undefined) return EMPTY_SHA256;
  throw new S3Error(
    "InvalidRequest",
    "Missing required header for this request: x-amz-content-sha256",
  );
}

/**
 * The host and all x-amz-* headers must be signed. Otherwise the holder of a presigned URL could
 * redirect it to another bucket or add a header such as x-amz-copy-source. Headers that repeat a
 * value in `covered` are exempt, because the signature includes those values anyway.
 */
function checkSignedHeaders(
  headers: Headers,
  signedHeaders: readonly string[],
  covered: Headers,
): void {
  const missing = signedHeaders.includes("host") ? [] : ["host"];
  for (const name of Object.keys(headers)) {
    const mustBeSigned = name.startsWith("x-amz-") && headers[name] !== covered[name];
    if (mustBeSigned && !signedHeaders.includes(name)) missing.push(name);
  }
  if (missing.length === 0) return;
  const names = missing.join(", ");
  throw new S3Error(
    "AccessDenied",
    `There were headers present in the request which were not signed: ${names}`,
    {
      details: { HeadersNotSigned: names },
    },
  );
}
