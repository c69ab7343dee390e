/** Changes a bucket through a gateway, which authorizes the request as it does for any S3 client. */

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import { rootCertificates } from "node:tls";
import { presignUrl } from "../../client/s3/protocol/signing.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { deriveGatewaySecrets } from "../../cluster/auth/secrets.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { readBody } from "../../cluster/net/bounded-fetch.ts";
import { sealSession } from "../../gateway/s3/auth/session-token.ts";
import { asParent, parentClaimsOf } from "../../gateway/s3/auth/signers.ts";
import { readBucketAddress } from "../../gateway/s3/protocol/names.ts";
import { findUnscopedKey, type User } from "../../gateway/users/user.ts";
import { bucketChangeFields, s3ResponseView } from "../view/schemas.ts";
import { perSession } from "./context.ts";
import { defineOperation } from "./operation.ts";

export const PRESIGNED_SECONDS = 900;
const GATEWAY_TIMEOUT_MS = 25_000;

interface S3Access {
  readonly endpoint: string;
  readonly credentials: { readonly accessKey: string; readonly secretKey: string };
  /** The tenant of the credentials' user. */
  readonly tenant: string | undefined;
}

/**
 * Returns credentials that act as the user. Users who sign in through OIDC need not have a key, and
 * then get temporary credentials.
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
  async run(context, { method, bucket, setting, document, hasObjectLock }, access: S3Access) {
    if (hasObjectLock && (method !== "PUT" || setting !== undefined)) {
      throw usageError("hasObjectLock applies only to the creation of a bucket.");
    }
    const { tenant = access.tenant, bucket: name } = readBucketAddress(bucket);
    const query = {
      ...(setting && { [setting]: "" }),
      ...(hasObjectLock && { "x-amz-bucket-object-lock-enabled": "true" }),
    };
    const target = { endpoint: access.endpoint, method, bucket, query };
    const validity = { nowMs: Date.now(), expiresSeconds: PRESIGNED_SECONDS };
    const url = presignUrl({ ...target, ...validity }, access.credentials);
    const response = await forward(url, { method, document }, () => openHttpsAgent(context));
    return { ...response, bucket: tenant ? `${tenant}:${name}` : name };
  },
  audit: ({ user, method, setting, hasObjectLock }, { status, bucket }) => {
    if (status >= 300) return undefined;
    const verbs = setting
      ? [`set the ${setting} of`, `removed the ${setting} of`]
      : ["created", "deleted"];
    const lock = hasObjectLock ? " with object lock" : "";
    return `${verbs[method === "PUT" ? 0 : 1]} bucket ${bucket}${lock}${user ? ` as user ${user}` : ""}`;
  },
});

/** Trusts the cluster's CA in addition to the usual ones, which Node's `ca` option replaces. */
const openHttpsAgent = perSession(async ({ keyring }) => {
  const { NODE_EXTRA_CA_CERTS: path } = process.env;
  // Node has already warned at startup if the file is unreadable.
  const extra = path
    ? await readFile(path, "utf8").then(
        (pem) => [pem],
        () => [],
      )
    : [];
  return new https.Agent({
    ca: [...rootCertificates, ...extra, await keyring.exportAuthorities()],
  });
});

async function forward(
  url: string,
  { method, document }: { readonly method: string; readonly document: string | undefined },
  openAgent: () => Promise<https.Agent>,
) {
  const agent = url.startsWith("https:") && (await openAgent());
  try {
    const signal = AbortSignal.timeout(GATEWAY_TIMEOUT_MS);
    const headers = { "content-length": Buffer.byteLength(document ?? "") };
    const outgoing = (agent ? https : http).request(url, { method, headers, signal, agent });
    outgoing.on("error", () => {}).end(document);
    const [response] = (await once(outgoing, "response")) as [IncomingMessage];
    return { status: response.statusCode ?? 0, document: await readBody(response) };
  } catch (cause) {
    const { code = "", message } = cause as NodeJS.ErrnoException;
    const problem = /CERT|SIGNATURE/.test(code)
      ? `has a certificate that the admin API rejects: ${message}`
      : "did not respond. Try again.";
    throw gatewayError(`The S3 gateway at ${new URL(url).host} ${problem}`, cause);
  }
}

export function gatewayError(
  message = "No S3 gateway is running. Start one to use buckets.",
  cause?: unknown,
) {
  return new OperationError("NO_GATEWAY", message, { cause });
}
