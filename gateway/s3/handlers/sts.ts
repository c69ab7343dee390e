/**
 * The Security Token Service (STS), which issues temporary credentials. It uses the AWS query
 * protocol: a form is posted to the root path, and signed for the service "sts".
 *
 * A session belongs to the caller and never has more rights than the key that requested it, so no
 * action needs a permission. There are no roles other than the caller's own user.
 * AssumeRoleWithWebIdentity is not signed: its caller is the user that is bound to the token's
 * issuer and subject.
 */
import { isUtf8 } from "node:buffer";
import { hash } from "node:crypto";
import type { Readable } from "node:stream";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { formatExtended } from "../../../client/s3/protocol/timestamp.ts";
import { fieldsXml, writeXml, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import type { Ticket } from "../../ticket.ts";
import { formatIdentity, MAX_KEY_POLICY_BYTES, type User } from "../../users/user.ts";
import { arnOf } from "../access/condition-keys.ts";
import { compactIdentityPolicy } from "../access/identity-policy.ts";
import type { Session } from "../auth/session-token.ts";
import { asParent, SESSION_TOKEN, type Signer } from "../auth/signers.ts";
import { readDocument } from "../body/upload-body.ts";
import { formFields, type HttpRequest } from "../protocol/request.ts";
import type { StsAction } from "../protocol/route.ts";
import type { RequestTrace, S3Response } from "./call.ts";
import type { Gateway } from "./gateway.ts";

const API_VERSION = "2011-06-15";
const IAM_VERSION = "2010-05-08";
const NO_IAM =
  "Kelp has no IAM API. Use kelp user create, kelp user key create --bucket or kelp user policy.";
/** MinIO's documentation uses this ARN where an SDK requires one. It means the caller's role. */
const PLACEHOLDER_ROLE = "arn:xxx:xxx:xxx:xxxx";
const NAMESPACE = { xmlns: `https://sts.amazonaws.com/doc/${API_VERSION}/` };
/** Leaves room for a policy that is indented and percent-encoded. */
const MAX_BODY_BYTES = 32 << 10;
const HOUR_S = 3_600;
const MIN_DURATION_S = 900;

export interface StsRequest {
  readonly action: StsAction;
  readonly parameters: ReadonlyMap<string, string>;
  readonly bodySha256: string;
}

interface StsCall {
  readonly gateway: Gateway;
  readonly signer: Pick<Signer, "holder" | "session">;
  readonly parameters: StsRequest["parameters"];
}

interface Action {
  /** All other parameters are rejected, because most of them would restrict the session. */
  readonly parameters: readonly string[];
  run(call: StsCall): readonly XmlNode[];
}

const ACTIONS: Readonly<Record<StsAction, Action>> = {
  AssumeRole: {
    parameters: ["RoleArn", "RoleSessionName", "DurationSeconds", "Policy"],
    run: assumeRole,
  },
  AssumeRoleWithWebIdentity: {
    parameters: ["RoleArn", "RoleSessionName", "DurationSeconds", "Policy", "WebIdentityToken"],
    run: assumeRoleWithWebIdentity,
  },
  GetSessionToken: { parameters: ["DurationSeconds"], run: getSessionToken },
  GetCallerIdentity: { parameters: [], run: getCallerIdentity },
};

/** The signature covers the body's hash, so the body is read before authentication. */
export async function readStsRequest(
  { clock }: Gateway,
  { request, body }: { readonly request: HttpRequest; readonly body: Readable },
): Promise<StsRequest> {
  const bytes = await readDocument(body, {
    headers: request.headers,
    payload: { type: "unsigned" },
    maxBytes: MAX_BODY_BYTES,
    clock,
  });
  if (!isUtf8(bytes)) throw invalid("The request body is not valid UTF-8.");
  const fields = formFields(`${request.rawQuery}&${Buffer.from(bytes).toString("latin1")}`);
  const parameters = new Map(fields);
  if (parameters.size < fields.length) throw invalid("A parameter occurs more than once.");
  const action = parameters.get("Action") ?? "";
  if (!isAction(action)) {
    if (parameters.get("Version") === IAM_VERSION) throw new S3Error("InvalidAction", NO_IAM);
    const supported = Object.keys(ACTIONS).join(", ");
    throw new S3Error("InvalidAction", `Action "${action}" is not supported. Use ${supported}.`);
  }
  return { action, parameters, bodySha256: hash("sha256", bytes) };
}

function isAction(name: string): name is StsAction {
  return Object.hasOwn(ACTIONS, name);
}

export async function runSts(
  gateway: Gateway,
  { action, parameters, bodySha256 }: StsRequest,
  incoming: {
    readonly request: HttpRequest;
    readonly ids: { readonly requestId: string };
    readonly ticket: Ticket;
    readonly trace?: RequestTrace | undefined;
  },
): Promise<S3Response> {
  const { request, ids, ticket, trace } = incoming;
  const signer =
    action === "AssumeRoleWithWebIdentity"
      ? await authenticateToken(gateway, ticket, parameters.get("WebIdentityToken") ?? "")
      : authenticateSignature(gateway, request, bodySha256);
  if (trace !== undefined) [trace.user, trace.signer] = [signer.holder.user, signer];
  await ticket.admit(signer.holder.user.id);
  const supported = ["Action", "Version", ...ACTIONS[action].parameters];
  const unknown = [...parameters.keys()].find((name) => !supported.includes(name));
  if (unknown !== undefined) throw invalid(`${action} does not support the parameter ${unknown}.`);
  if (parameters.get("Version") !== API_VERSION) throw invalid(`Version must be ${API_VERSION}.`);
  const content = fieldsXml({
    [`${action}Result`]: ACTIONS[action].run({ gateway, signer, parameters }),
    ResponseMetadata: fieldsXml({ RequestId: ids.requestId }),
  });
  return {
    status: 200,
    headers: { "content-type": "text/xml", "cache-control": "no-store" },
    body: writeXml([`${action}Response`, content, NAMESPACE]),
  };
}

function authenticateSignature(
  { authenticator, signers, clock }: Gateway,
  request: HttpRequest,
  bodySha256: string,
): Signer {
  const accessKey = authenticator.authenticateSts(request, bodySha256, clock.wallMs());
  const signer = signers.find(accessKey, request.headers[SESSION_TOKEN]);
  return assertDefined(signer, "the authenticated signer");
}

async function authenticateToken({ issuers, users }: Gateway, ticket: Ticket, token: string) {
  // Verifying a token is expensive, so it is charged to the client's address.
  await ticket.admit(undefined);
  // SDKs send the contents of the token file, including a final newline.
  const identity = await issuers.identify(token.trim()).catch((cause: unknown) => {
    if (!isOperationError(cause)) throw cause;
    const code = cause.reason === "ExpiredToken" ? "ExpiredTokenException" : "InvalidIdentityToken";
    throw new S3Error(cause.code === "DENIED" ? code : "IDPCommunicationError", cause.message, {
      cause,
    });
  });
  const user = users.byIdentity(identity);
  if (user !== undefined) return { holder: asParent(user) };
  const message = `No active user is bound to ${formatIdentity(identity)}. See kelp user oidc bind.`;
  throw new S3Error("AccessDenied", message);
}

function assumeRoleWithWebIdentity(call: StsCall): readonly XmlNode[] {
  const { issuer, subject } = assertDefined(call.signer.holder.user.oidc, "the user's identity");
  return [
    ...assumeRole(call),
    ...fieldsXml({ SubjectFromWebIdentityToken: subject, Provider: issuer }),
  ];
}

/** MinIO's clients omit RoleArn and RoleSessionName, so both are optional. */
function assumeRole(call: StsCall): readonly XmlNode[] {
  const { signer, parameters } = call;
  const { user } = signer.holder;
  const ownRole = arnOf(user).replace(":user/", ":role/");
  const role = parameters.get("RoleArn") ?? ownRole;
  if (role !== ownRole && role !== PLACEHOLDER_ROLE) {
    throw new S3Error("AccessDenied", `Cannot assume ${role}. Your only role is ${ownRole}.`);
  }
  const name = parameters.get("RoleSessionName") ?? "session";
  if (!/^[\w+=,.@-]{2,64}$/.test(name)) {
    throw invalid("RoleSessionName must be 2 to 64 letters, digits or _+=,.@- characters.");
  }
  const session = createSession(call, {
    durationS: readDuration(call, { defaultS: HOUR_S, maxS: 12 * HOUR_S }),
    name,
    policy: readPolicy(parameters.get("Policy")),
  });
  return fieldsXml({
    Credentials: credentialsXml(session),
    AssumedRoleUser: fieldsXml({
      AssumedRoleId: `${user.id}:${name}`,
      Arn: sessionArn(user, name),
    }),
  });
}

function getSessionToken(call: StsCall): readonly XmlNode[] {
  const durationS = readDuration(call, { defaultS: 12 * HOUR_S, maxS: 36 * HOUR_S });
  return fieldsXml({ Credentials: credentialsXml(createSession(call, { durationS })) });
}

function getCallerIdentity({ signer: { holder, session } }: StsCall): readonly XmlNode[] {
  const { user } = holder;
  const name = session?.name;
  return fieldsXml({
    Arn: name === undefined ? arnOf(user) : sessionArn(user, name),
    UserId: name === undefined ? user.id : `${user.id}:${name}`,
    Account: user.tenant || user.id,
  });
}

function createSession(
  { gateway, signer }: StsCall,
  { durationS, ...claims }: Pick<Session, "name" | "policy"> & { readonly durationS: number },
): Session {
  const expiresAtMs = (Math.floor(gateway.clock.wallMs() / 1_000) + durationS) * 1_000;
  return gateway.signers.createSession(signer, { expiresAtMs, ...claims });
}

function readDuration(
  { parameters }: StsCall,
  { defaultS, maxS }: { readonly defaultS: number; readonly maxS: number },
): number {
  const text = parameters.get("DurationSeconds") ?? String(defaultS);
  const durationS = /^\d{1,9}$/.test(text) ? Number(text) : 0;
  if (durationS >= MIN_DURATION_S && durationS <= maxS) return durationS;
  throw invalid(`DurationSeconds must be between ${MIN_DURATION_S} and ${maxS}, not "${text}".`);
}

function readPolicy(text: string | undefined): string | undefined {
  try {
    return text === undefined ? undefined : compactIdentityPolicy(text, MAX_KEY_POLICY_BYTES);
  } catch (cause) {
    throw cause instanceof S3Error
      ? new S3Error("MalformedPolicyDocument", cause.message, { cause })
      : cause;
  }
}

function sessionArn(user: User, name: string): string {
  return `${arnOf(user).replace(":iam:", ":sts:").replace(":user/", ":assumed-role/")}/${name}`;
}

function credentialsXml({ accessKey, secretKey, token, expiresAtMs }: Session) {
  return fieldsXml({
    AccessKeyId: accessKey,
    SecretAccessKey: secretKey.reveal(),
    SessionToken: token.reveal(),
    Expiration: formatExtended(expiresAtMs),
  });
}

export function stsErrorXml(
  error: S3Error,
  { requestId }: { readonly requestId: string },
): XmlNode {
  const { code, message, isClientError } = error;
  const fields = { Type: isClientError ? "Sender" : "Receiver", Code: code, Message: message };
  return [
    "ErrorResponse",
    fieldsXml({ Error: fieldsXml(fields), RequestId: requestId }),
    NAMESPACE,
  ];
}

function invalid(message: string): S3Error {
  return new S3Error("ValidationError", message);
}
