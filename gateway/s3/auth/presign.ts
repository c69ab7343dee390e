/** The client side of SigV4: presigned URLs and signed headers, for path-style requests. */
import { trimTrailing } from "../../../cluster/base/bytes.ts";
import { asHeaderValue } from "../protocol/object-headers.ts";
import { encodeUri } from "../protocol/request.ts";
import { formatBasic } from "../protocol/timestamp.ts";
import { UNSIGNED_PAYLOAD } from "./payload-mode.ts";
import { ALGORITHM, canonicalQuery, type QueryParameter, signV4 } from "./signature-v4.ts";

export const DEFAULT_REGION = "us-east-1";

export interface Credentials {
  readonly accessKey: string;
  readonly secretKey: string;
}

export interface UnsignedRequest {
  /** "http://host:port", optionally followed by a path prefix. */
  readonly endpoint: string;
  readonly method: string;
  readonly bucket?: string | undefined;
  readonly key?: string | undefined;
  readonly query?: Readonly<Record<string, string>> | undefined;
  readonly nowMs: number;
  readonly region?: string;
}

/** Only the Host header is signed, so the URL is valid for any body and content type. */
export function presignUrl(
  request: UnsignedRequest & { readonly expiresSeconds: number },
  { accessKey, secretKey }: Credentials,
): string {
  const { method, query, expiresSeconds } = request;
  const { origin, host, rawPath, timestamp, scope } = resolveRequest(request);
  const parameters = toParameters({
    ...query,
    "X-Amz-Algorithm": ALGORITHM,
    "X-Amz-Credential": `${accessKey}/${scope}`,
    "X-Amz-Date": timestamp,
    "X-Amz-Expires": String(expiresSeconds),
    "X-Amz-SignedHeaders": "host",
  });
  const { signature } = signV4(
    { request: { method, rawPath, headers: { host } }, parameters, payload: UNSIGNED_PAYLOAD },
    { scope, timestamp },
    secretKey,
  );
  return `${origin}${rawPath}?${canonicalQuery(parameters)}&X-Amz-Signature=${signature}`;
}

/** Returns the request target, and all headers to send. `headers` must have lowercase names. */
export function signRequest(
  request: UnsignedRequest & {
    readonly headers: Readonly<Record<string, string>>;
    /** The SHA-256 of the body, in hex. */
    readonly payload: string;
  },
  { accessKey, secretKey }: Credentials,
): { readonly path: string; readonly headers: Readonly<Record<string, string>> } {
  const { method, query = {}, payload } = request;
  const { host, rawPath, timestamp, scope } = resolveRequest(request);
  const parameters = toParameters(query);
  const headers = {
    host,
    "x-amz-content-sha256": payload,
    "x-amz-date": timestamp,
    ...request.headers,
  };
  const { signedHeaders, signature } = signV4(
    { request: { method, rawPath, headers }, parameters, payload },
    { scope, timestamp },
    secretKey,
  );
  const credential = `Credential=${accessKey}/${scope}, SignedHeaders=${signedHeaders.join(";")}`;
  return {
    path: parameters.length === 0 ? rawPath : `${rawPath}?${canonicalQuery(parameters)}`,
    headers: { authorization: `${ALGORITHM} ${credential}, Signature=${signature}`, ...headers },
  };
}

function resolveRequest({ endpoint, bucket, key, nowMs, region }: UnsignedRequest) {
  const { origin, host, pathname } = new URL(endpoint);
  const resource = key === undefined ? "" : `/${encodeKey(key)}`;
  const rawPath = `${trimTrailing(pathname, "/")}/${encodeUri(bucket ?? "")}${resource}`;
  const timestamp = formatBasic(nowMs);
  const scope = `${timestamp.slice(0, 8)}/${region ?? DEFAULT_REGION}/s3/aws4_request`;
  return { origin, host, rawPath, timestamp, scope };
}

/** Browsers and curl remove "." and ".." path segments, unless the slashes are escaped. */
function encodeKey(key: string): string {
  const hasDotSegment = key.split("/").some((segment) => segment === "." || segment === "..");
  return hasDotSegment ? encodeUri(key).replaceAll("/", "%2F") : encodeUri(key);
}

/** The signing code expects one character per byte. */
function toParameters(query: Readonly<Record<string, string>>): QueryParameter[] {
  return Object.entries(query).map(([name, value]) => ({
    name: asHeaderValue(name),
    value: asHeaderValue(value),
  }));
}
