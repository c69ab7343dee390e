/** Webhooks, the destinations of bucket notifications. Only the operator defines them. */
import { X509Certificate } from "node:crypto";
import { list, optional, record, str, type TypeOf, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { secret } from "../users/user.ts";

export const MAX_WEBHOOKS = 100;
/** Writes that would add an event are refused while a webhook has this many undelivered ones. */
export const MAX_BACKLOG = 100_000;
export const SECRET_PREFIX = "whsec_";

const MAX_OWNERS = 100;
const MAX_URL_LENGTH = 2_048;
const MAX_CA_LENGTH = 64 << 10;

export const webhookRecord = versioned(
  1,
  record({
    /** Never reused, so a new webhook does not get the events of a removed one of the same name. */
    id: str,
    name: str,
    url: str,
    /** The bucket owners that may use the webhook: user IDs, `tenant$*` or `*`. */
    owners: list(str, { max: MAX_OWNERS }),
    token: optional(secret),
    /** In the format of the Standard Webhooks specification. */
    signingSecret: optional(secret),
    /** PEM certificates that replace the default CAs. */
    ca: optional(str),
  }),
);
export type Webhook = TypeOf<typeof webhookRecord>;
export type WebhookSettings = Omit<Webhook, "id">;

/** The undelivered events of one webhook, as the last sweep counted them. */
export const backlogRecord = record({ count: u53, oldestMs: u53, lastError: optional(str) });
export type Backlog = TypeOf<typeof backlogRecord>;

export function isBacklogFull(backlog: Backlog | undefined): boolean {
  return (backlog?.count ?? 0) >= MAX_BACKLOG;
}

export function isWebhookName(name: string): boolean {
  return /^\w[\w-]{0,63}$/.test(name);
}

export function formatWebhookArn(name: string): string {
  return `arn:aws:sns:::${name}`;
}

export function allowsOwner({ owners }: Webhook, owner: string): boolean {
  const tenant = owner.slice(0, owner.indexOf("$") + 1);
  return owners.some((allowed) => allowed === "*" || allowed === owner || allowed === `${tenant}*`);
}

/** Describes a webhook without its secrets. The path and query of a URL often contain one too. */
export function summarizeWebhook(webhook: Webhook, backlog: Backlog | undefined) {
  const { name, url, owners, token, signingSecret, ca } = webhook;
  return {
    name,
    arn: formatWebhookArn(name),
    origin: new URL(url).origin,
    owners,
    hasToken: token !== undefined,
    isSigned: signingSecret !== undefined,
    hasCa: ca !== undefined,
    pendingEvents: backlog?.count ?? 0,
    oldestEventMs: backlog?.oldestMs,
    lastError: backlog?.lastError,
    isFull: isBacklogFull(backlog),
  };
}

/** Describes the first invalid setting without revealing a secret, or returns undefined. */
export function validateWebhook(settings: WebhookSettings): string | undefined {
  return findUrlProblem(settings) ?? findSettingProblem(settings);
}

export function findUrlProblem({ url, ca }: Pick<Webhook, "url" | "ca">): string | undefined {
  const parsed = url.length <= MAX_URL_LENGTH && URL.canParse(url) ? new URL(url) : undefined;
  if (parsed?.protocol !== "http:" && parsed?.protocol !== "https:") {
    return `the URL must be an http:// or https:// URL of at most ${MAX_URL_LENGTH} characters`;
  }
  if (parsed.username !== "" || parsed.password !== "") {
    return "the URL must not contain a user name or password; pass credentials separately";
  }
  if (ca === undefined) return undefined;
  if (parsed.protocol !== "https:") return "a CA applies only to an https:// URL";
  return isCertificate(ca) ? undefined : "the CA must be at most 64 KiB of PEM certificates";
}

function findSettingProblem({
  name,
  owners,
  token,
  signingSecret,
}: WebhookSettings): string | undefined {
  if (!isWebhookName(name)) {
    return `invalid webhook name "${name}": use up to 64 letters, digits, hyphens and underscores`;
  }
  if (owners.length === 0 || owners.length > MAX_OWNERS) {
    return `a webhook must allow 1 to ${MAX_OWNERS} bucket owners, not ${owners.length}`;
  }
  const owner = owners.find((text) => !/^(?:\w{1,64}\$)?(?:\*|[\w.@+=,-]{1,128})$/.test(text));
  if (owner !== undefined) return `invalid owner "${owner}": use a user ID, TENANT$* or *`;
  if (token !== undefined && !/^[!-~]{1,4096}$/.test(token.reveal())) {
    return "the token must be 1 to 4096 printable ASCII characters without spaces";
  }
  const secretText = signingSecret?.reveal();
  if (secretText !== undefined && !/^whsec_[A-Za-z0-9+/]{32,86}={0,2}$/.test(secretText)) {
    return `the signing secret must be ${SECRET_PREFIX} followed by 24 to 64 bytes in base64`;
  }
  return undefined;
}

function isCertificate(pem: string): boolean {
  try {
    return pem.length <= MAX_CA_LENGTH && new X509Certificate(pem).raw.byteLength > 0;
  } catch {
    return false;
  }
}
