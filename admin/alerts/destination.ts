/**
 * Parses and describes the *destinations* to which alerts are sent. The operator gives each as one
 * URL with its kind, address and credentials, such as `slack+https://SERVER/PATH`.
 */
import { unescape as decodeComponent } from "node:querystring";
import { usageError } from "../../cluster/base/operation-error.ts";
import { Secret } from "../../cluster/config/config-value.ts";
import { list, oneOf, optional, record, str, type TypeOf } from "../../cluster/wire/codec.ts";
import { secret } from "../../gateway/users/user.ts";
import { findUrlProblem, isWebhookName } from "../../gateway/webhooks/webhook.ts";

/** With the largest CAs, this many fit in one znode. */
export const MAX_DESTINATIONS = 10;
/** The stored form is the position in this list, so add new kinds only at the end. */
export const ALERT_KINDS = ["mail", "slack", "ntfy", "webhook", "heartbeat"] as const;

const KINDS_BY_HOST = new Map<string, Destination["kind"]>([
  ["hooks.slack.com", "slack"],
  ["ntfy.sh", "ntfy"],
  ["hc-ping.com", "heartbeat"],
]);
const SCHEME = /^(?:smtps?|(?:(slack|ntfy|heartbeat)\+)?https?):\/\//;
const MAIL_ADDRESS = /^[\w.'+=-]{1,64}@[\w.-]{1,253}$/;
const MAX_CREDENTIAL_LENGTH = 1_024;

export const alertDestination = record({
  /** Names the delivery record. A replacement gets a new ID, and so is told of open incidents. */
  id: str,
  name: str,
  kind: oneOf(...ALERT_KINDS),
  /** The URL without the kind's prefix and the credentials. Its path and query may hold a token. */
  url: secret,
  user: optional(str),
  /** The password of `user`, or a bearer token if there is no user. */
  password: optional(secret),
  /** PEM certificates that replace the default CAs. */
  ca: optional(str),
});
export type Destination = TypeOf<typeof alertDestination>;
export const alertDestinations = list(alertDestination, { max: MAX_DESTINATIONS });

interface DestinationInput extends Pick<Destination, "id" | "name" | "ca"> {
  readonly url: string;
  readonly password?: string | undefined;
}

/**
 * Throws a usage error for invalid input. The error must not quote the input, any part of which
 * could be a misplaced secret.
 */
export function parseDestination({ id, name, ca, ...input }: DestinationInput): Destination {
  if (!isWebhookName(name))
    throw usageError("invalid name: use up to 64 letters, digits, hyphens and underscores");
  const [scheme, prefix] = SCHEME.exec(input.url) ?? [];
  const text = prefix ? input.url.slice(prefix.length + 1) : input.url;
  if (scheme === undefined || !URL.canParse(text) || new URL(text).host === "") {
    throw usageError(
      "invalid URL: use smtp://USER@SERVER?to=ADDRESS, or an HTTP or HTTPS URL, " +
        "which may have the prefix slack+, ntfy+ or heartbeat+",
    );
  }
  const url = new URL(text);
  const user = decodeComponent(url.username) || undefined;
  const password = input.password || decodeComponent(url.password);
  url.username = "";
  url.password = "";
  const destination: Destination = {
    id,
    name,
    kind: inferKind(scheme, prefix, url.host),
    url: new Secret(url.href),
    user,
    password: password ? new Secret(password) : undefined,
    ca,
  };
  const problem = findProblem(destination, url);
  if (problem !== undefined) throw usageError(problem);
  return destination;
}

function inferKind(scheme: string, prefix: string | undefined, host: string): Destination["kind"] {
  if (scheme.startsWith("smtp")) return "mail";
  const namedKind = ALERT_KINDS.find((each) => each === prefix);
  return namedKind ?? KINDS_BY_HOST.get(host) ?? "webhook";
}

function findProblem(destination: Destination, url: URL): string | undefined {
  const { kind, user = "", password, ca } = destination;
  if (user.length + (password?.reveal().length ?? 0) > MAX_CREDENTIAL_LENGTH)
    return `the user name and password must be at most ${MAX_CREDENTIAL_LENGTH} characters`;
  if (password && url.protocol === "http:") return "a password needs TLS; use an https:// URL";
  if (user && !password) return "the URL has a user name; also give a password (--password -)";
  if (kind !== "mail") return findUrlProblem({ url: url.href, ca });
  if (password && !user) return "a password needs a user name, as in smtp://USER@SERVER";
  const parameters = [...url.searchParams.keys()].sort().join();
  const hasValidParameters = parameters === "to" || parameters === "from,to";
  const { to, from } = readMailAddresses(destination);
  if (!hasValidParameters || !MAIL_ADDRESS.test(to) || !MAIL_ADDRESS.test(from))
    return "a mail URL must end with ?to=ADDRESS or ?to=ADDRESS&from=ADDRESS";
  // The rules for the length, the host and the CA are those of HTTPS.
  return findUrlProblem({ url: url.href.replace(url.protocol, "https:"), ca });
}

export function readMailAddresses({ url, user }: Destination) {
  // In a mail address, "+" does not stand for a space.
  const { searchParams } = new URL(url.reveal().replaceAll("+", "%2B"));
  const to = searchParams.get("to") ?? "";
  const defaultSender = user?.includes("@") ? user : to;
  return { to, from: searchParams.get("from") ?? defaultSender };
}

/** Describes the receiver without any secret (invariant A13). */
export function describeTarget(destination: Destination): string {
  const { host } = new URL(destination.url.reveal());
  return destination.kind === "mail" ? `${readMailAddresses(destination).to} via ${host}` : host;
}
