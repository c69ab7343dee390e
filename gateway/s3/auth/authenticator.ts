/** Who sent a request, and how its body is to be believed. Nothing here says what the sender may do. */
import type { Secret } from "../../../cluster/config/config-value.ts";
import type { HttpRequest } from "../protocol/http-request.ts";
import type { PublicUrl } from "../protocol/public-url.ts";
import { S3Error } from "../protocol/s3-error.ts";
import {
  ALGORITHM,
  type AuthorizationV4,
  checkAlgorithm,
  fromAuthorizationHeader,
  fromQuery,
  type Headers,
} from "./authorization-v4.ts";
import { assumedPayload, type BodyForm, bodyForm, UNSIGNED_PAYLOAD } from "./body-form.ts";
import { hoistedHeaders } from "./hoisted-headers.ts";
import { authenticateForm, type FormIdentity, type PostForm } from "./post-form.ts";
import { type AuthorizationV2, fromHeaderV2, fromQueryV2, verifyV2 } from "./signature-v2.ts";
import { verifyV4 } from "./signature-v4.ts";
import { EMPTY_SHA256, SigningKeys } from "./signing-keys.ts";
import { parseBasic } from "./timestamp.ts";
import { parseQuery, type QueryParameter } from "./uri-encoding.ts";

export interface Identity {
  /** Undefined for who did not sign. */
  readonly accessKey: string | undefined;
  readonly scheme: "v4" | "v2" | "anonymous";
  readonly via: "header" | "query";
  /** When the client signed, by its own account and under its signature. URLs of version 2 do not say it. */
  readonly signedMs: number | undefined;
  readonly body: BodyForm;
  /** Those of the request with those that a presigned URL has in its query. Operations read these. */
  readonly headers: Headers;
}

export interface AuthenticatorOptions {
  /** Undefined for keys that do not exist or whose user is suspended. */
  keyOf(accessKey: string): { readonly secretKey: Secret } | undefined;
  readonly publicUrls?: readonly PublicUrl[];
}

export interface Arrival {
  /** When the headers came, by the calendar: a long upload does not make its request old. */
  readonly nowMs: number;
  /** The bucket that the host names, in virtual-host style. */
  readonly hostBucket: string | undefined;
}

interface Received {
  readonly arrival: Arrival;
  readonly request: HttpRequest;
  readonly parameters: readonly QueryParameter[];
  readonly via: "header" | "query";
  readonly headers: Headers;
}

export class Authenticator {
  readonly #keyOf: AuthenticatorOptions["keyOf"];
  readonly #publicUrls: readonly PublicUrl[];
  readonly #keys = new SigningKeys();

  constructor({ keyOf, publicUrls = [] }: AuthenticatorOptions) {
    this.#keyOf = keyOf;
    this.#publicUrls = publicUrls;
  }

  /** Throws an S3Error unless the request is signed right or not at all. */
  authenticate(request: HttpRequest, arrival: Arrival): Identity {
    const { nowMs } = arrival;
    const parameters = parseQuery(request.rawQuery);
    const { authorization = "" } = request.headers;
    const inQuery = schemeInQuery(parameters);
    if (inQuery !== undefined) {
      if (authorization !== "") {
        throw new S3Error("InvalidArgument", "A request is signed in its headers or in its query.");
      }
      const headers = hoistedHeaders(request.headers, parameters);
      const received: Received = { arrival, request, parameters, via: "query", headers };
      if (inQuery === "v4") return this.#v4(received, fromQuery(parameters, nowMs));
      return this.#v2(received, fromQueryV2(parameters, nowMs));
    }
    if (authorization === "") return anonymous(request.headers);
    const { headers } = request;
    const received: Received = { arrival, request, parameters, via: "header", headers };
    const space = authorization.indexOf(" ");
    const scheme = authorization.slice(0, space);
    const text = authorization.slice(space + 1);
    if (scheme === "AWS") return this.#v2(received, fromHeaderV2(headers, text, nowMs));
    checkAlgorithm(scheme, () => unknownScheme(authorization));
    return this.#v4(received, fromAuthorizationHeader(headers, text, nowMs));
  }

  /** A form from a browser, whose request is anonymous: the signature is among the fields. */
  authenticateForm(form: PostForm): FormIdentity {
    return authenticateForm(form, (accessKey) => this.#secretOf(accessKey), this.#keys);
  }

  #secretOf(accessKey: string): string {
    const key = this.#keyOf(accessKey);
    if (key !== undefined) return key.secretKey.reveal();
    throw new S3Error("InvalidAccessKeyId", undefined, { details: { AWSAccessKeyId: accessKey } });
  }

  #v4(received: Received, authorization: AuthorizationV4): Identity {
    const { arrival, request, parameters, via, headers } = received;
    const { accessKey, scope, timestamp, signature } = authorization;
    const payload = payloadOf(received);
    checkSignedHeaders(request.headers, authorization.signedHeaders, {
      "x-amz-content-sha256": payload,
      "x-amz-date": via === "query" ? timestamp : headers["x-amz-date"],
    });
    const key = verifyV4({ request, parameters, payload }, authorization, {
      secretKey: this.#secretOf(accessKey),
      keys: this.#keys,
      // Under another name, a path could be that of another bucket.
      publicUrls: arrival.hostBucket === undefined ? this.#publicUrls : [],
    });
    const signing = { key, scope, timestamp, seedSignature: signature };
    const body = bodyForm(payload, headers, signing);
    return { accessKey, scheme: "v4", via, signedMs: parseBasic(timestamp), body, headers };
  }

  #v2(received: Received, authorization: AuthorizationV2): Identity {
    const { arrival, request, parameters, via, headers } = received;
    const { method, rawPath } = request;
    const { hostBucket } = arrival;
    const { accessKey, signedMs } = authorization;
    const resource = { method, rawPath, headers, parameters, hostBucket };
    verifyV2(resource, authorization, this.#secretOf(accessKey));
    const body = bodyForm(assumedPayload(headers), headers, undefined);
    return { accessKey, scheme: "v2", via, signedMs, body, headers };
  }
}

function anonymous(headers: Headers): Identity {
  const body = bodyForm(assumedPayload(headers), headers, undefined);
  const signedMs = undefined;
  return { accessKey: undefined, scheme: "anonymous", via: "header", signedMs, body, headers };
}

function schemeInQuery(parameters: readonly QueryParameter[]): "v4" | "v2" | undefined {
  for (const { name } of parameters) {
    if (/^x-amz-(?:algorithm|credential|signature)$/i.test(name)) return "v4";
    if (name === "AWSAccessKeyId" || name === "Signature") return "v2";
  }
  return undefined;
}

function unknownScheme(authorization: string): S3Error {
  return new S3Error(
    "InvalidArgument",
    `The Authorization header must begin with ${ALGORITHM} or AWS.`,
    { details: { ArgumentName: "Authorization", ArgumentValue: authorization } },
  );
}

/** The last line of what is signed. */
function payloadOf({ request, parameters, via }: Received): string {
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
  // Older releases of curl do not send it, and without a body it says nothing new.
  if (length === "0" && encoding === undefined) return EMPTY_SHA256;
  throw new S3Error("InvalidRequest", "A signed body needs the header x-amz-content-sha256.");
}

/**
 * The host and every x-amz-* header that came must be signed. Else whoever has a presigned URL could send it to another bucket,
 * or add what changes its meaning, as a source to copy from. The covered values are in each signature, so headers may repeat them.
 */
function checkSignedHeaders(
  headers: Headers,
  signedHeaders: readonly string[],
  covered: Headers,
): void {
  const missing = ["host", ...Object.keys(headers)].filter((name, index) => {
    const mustBeSigned =
      index === 0 || (name.startsWith("x-amz-") && headers[name] !== covered[name]);
    return mustBeSigned && !signedHeaders.includes(name);
  });
  if (missing.length === 0) return;
  const names = missing.join(", ");
  throw new S3Error("AccessDenied", `There are headers that are not signed: ${names}`, {
    details: { HeadersNotSigned: names },
  });
}
