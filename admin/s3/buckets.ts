/**
 * Relays the admin API's S3 requests to a gateway, which authorizes them as it does for any S3
 * client. The admin API signs each request as the user, so the browser holds no secret key.
 */

import { randomBytes } from "node:crypto";
import { addAbortListener, once } from "node:events";
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import { Readable } from "node:stream";
import { createSecureContext } from "node:tls";
import { BUCKET_ID_HEADER } from "../../client/s3/deletion.ts";
import { presignUrl } from "../../client/s3/protocol/signing.ts";
import { readTrustedAuthorities } from "../../cluster/auth/https-certificate.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { deriveGatewaySecrets } from "../../cluster/auth/secrets.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { readBody } from "../../cluster/net/bounded-fetch.ts";
import { RELAY_SCHEME, RELAYED_HEADER, sealJson } from "../../gateway/http/dashboard-access.ts";
import { sealSession } from "../../gateway/s3/auth/session-token.ts";
import { asParent, parentClaimsOf } from "../../gateway/s3/auth/signers.ts";
import { readBucketAddress } from "../../gateway/s3/protocol/names.ts";
import type { HttpRequest } from "../../gateway/s3/protocol/request.ts";
import { findUnscopedKey, type User } from "../../gateway/users/user.ts";
import { type OperationContext, perSession } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { bucketChangeFields, type PresignRequest, s3ResponseView } from "../view/schemas.ts";

export const PRESIGNED_SECONDS = 900;
const GATEWAY_TIMEOUT_MS = 25_000;
const IDLE_TIMEOUT_MS = 300_000;

export interface S3Access {
  readonly endpoint: string;
  readonly credentials: { readonly accessKey: string; readonly secretKey: string };
  /** The tenant of the credentials' user. */
  readonly tenant: string | undefined;
  /** The original client's connection, which the gateway uses in place of the admin API's. */
  readonly client: Pick<HttpRequest, "remoteAddress" | "proxy" | "tlsVersion">;
}

/**
 * Returns credentials that act as the user: its oldest unrestricted key, or else temporary
 * credentials that last `lifetimeS`. Users who sign in through OIDC need not have a key.
 */
export function credentialsOf(keyring: Keyring, user: User, lifetimeS = PRESIGNED_SECONDS) {
  const key = findUnscopedKey(user);
  if (key !== undefined) return { accessKey: key.accessKey, secretKey: key.secretKey.reveal() };
  const claims = { ...parentClaimsOf(asParent(user)), expiresAtMs: Date.now() + lifetimeS * 1_000 };
  const [secret] = deriveGatewaySecrets(keyring, "sessionTokens");
  const { accessKey, secretKey, token } = sealSession(secret, claims, randomBytes);
  return { accessKey, secretKey: secretKey.reveal(), sessionToken: token.reveal() };
}

export const changeBucket = defineOperation({
  name: "bucket.change",
  summary: "Create, configure or delete a bucket",
  allow: ["apiAdmin", "apiUser"],
  input: bucketChangeFields,
  output: s3ResponseView,
  async run(context, change, access: S3Access) {
    const { method, bucket, setting, document, hasObjectLock, bucketId } = change;
    if (hasObjectLock && (method !== "PUT" || setting !== undefined)) {
      throw usageError("hasObjectLock applies only to the creation of a bucket.");
    }
    const { tenant = access.tenant, bucket: name } = readBucketAddress(bucket);
    const query = {
      ...(setting && { [setting]: "" }),
      ...(hasObjectLock && { "x-amz-bucket-object-lock-enabled": "true" }),
    };
    const headers = {
      "content-length": Buffer.byteLength(document ?? ""),
      ...(bucketId && { [BUCKET_ID_HEADER]: bucketId }),
    };
    const signal = AbortSignal.timeout(GATEWAY_TIMEOUT_MS);
    const transfer = { headers, signal, body: Readable.from(document ?? "") };
    const response = await sendToGateway(context, access, { method, bucket, query }, transfer);
    const result = { status: response.statusCode ?? 0, document: await readBody(response) };
    return { ...result, bucket: tenant ? `${tenant}:${name}` : name };
  },
  audit: ({ user, method, setting, hasObjectLock }, { status, bucket }) => {
    if (status >= 300) return undefined;
    const lock = hasObjectLock ? " with object lock" : "";
    const actingUser = user ? ` as user ${user}` : "";
    return `${describeChange(method, setting)} bucket ${bucket}${lock}${actingUser}`;
  },
});

function describeChange(method: "PUT" | "DELETE", setting: string | undefined): string {
  if (setting === undefined) return method === "PUT" ? "created" : "deleted";
  return method === "PUT" ? `set the ${setting} of` : `removed the ${setting} of`;
}

const openHttpsAgent = perSession(async ({ keyring }) => {
  const secureContext = createSecureContext({ ca: await readTrustedAuthorities(keyring) });
  return new https.Agent({ secureContext, keepAlive: true, timeout: GATEWAY_TIMEOUT_MS });
});

/**
 * Sends one request, and resolves when the response headers have arrived, whatever the status.
 * Throws NO_GATEWAY if no gateway responds.
 *
 * The request goes to "/". Its presigned path and query travel encrypted in the Authorization
 * header, together with the client's address, so the gateway cannot get one without the other
 * (invariant A21). The encrypted header does not cover `transfer.headers` or the body.
 */
export async function sendToGateway(
  context: OperationContext,
  { endpoint, credentials, client }: S3Access,
  target: PresignRequest,
  transfer: { headers: http.OutgoingHttpHeaders; body: Readable; signal: AbortSignal },
): Promise<IncomingMessage> {
  const { method } = target;
  const { origin, host, protocol } = new URL(endpoint);
  const validity = { nowMs: Date.now(), expiresSeconds: PRESIGNED_SECONDS };
  const url = presignUrl({ ...target, ...validity, endpoint: origin }, credentials);
  const [rawPath, rawQuery] = url.slice(origin.length).split("?");
  const key = context.session.keyring.secret("dashboardOrigin");
  const sealed = sealJson(
    key,
    method,
    { ...client, method, rawPath, rawQuery },
    context.session.machine,
  );
  const agent = protocol === "https:" ? await openHttpsAgent(context) : undefined;
  const options = { headers: transfer.headers, method, agent, timeout: IDLE_TIMEOUT_MS };
  const outgoing = (agent ? https : http).request(`${endpoint}/`, options);
  outgoing.on("error", () => {}).on("timeout", () => outgoing.destroy());
  // Do not pass the `signal` option to `request`: a late abort would emit an unhandled error on a
  // pooled socket.
  addAbortListener(transfer.signal, () => outgoing.destroy());
  outgoing.setHeader("authorization", RELAY_SCHEME + sealed);
  transfer.body.pipe(outgoing);
  const [response] = await once(outgoing, "response", transfer).catch((cause) => {
    const problem = /CERT|SIGNATURE/.test(cause.code)
      ? `has a certificate that the admin API rejects: ${cause.message}`
      : "did not respond. Try again.";
    throw gatewayError(`The S3 gateway at ${host} ${problem}`, cause);
  });
  // Without this header, the response is not from a gateway that has decrypted the request.
  if (response.headers[RELAYED_HEADER]) return response;
  outgoing.destroy();
  throw gatewayError(`The S3 gateway at ${host} is down. See kelp health.`);
}

export function gatewayError(
  message = "No S3 gateway is running. Start one to use buckets.",
  cause?: unknown,
) {
  return new OperationError("NO_GATEWAY", message, { cause });
}
