/**
 * Composes alert messages from notices (see alert-state.ts), and sends them over SMTP or HTTP. The
 * clients for both are loaded on first use.
 */
import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { toWellFormed } from "../../cluster/base/bytes.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { sanitize, truncate } from "../../cluster/base/format.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { REDACTED } from "../../cluster/runtime/log-fields.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { describeIncident } from "../view/incidents.ts";
import type { Notice } from "./alert-state.ts";
import { type Destination, describeTarget, readMailAddresses } from "./destination.ts";

const MAIL_TIMEOUT_MS = 20_000;
const SMTP_PORTS = { relay: 25, submission: 587, tls: 465 };
/** Discord rejects more than 2,000 characters, and ntfy more than 4,096 bytes. */
const MAX_CHAT_LENGTH = 1_800;
const MAX_ERROR_LENGTH = 250;
/** The prefix of each event's headline. A message lists its notices in the order of these keys. */
const PREFIXES = {
  announced: "Notice: ",
  worsened: "Worse: ",
  opened: "",
  resolved: "Resolved: ",
  ongoing: "Still open: ",
};

export interface Message {
  readonly title: string;
  readonly text: string;
  readonly incidents: readonly Notice[];
  /** Announcements are never resolved, so a webhook must not take them for incidents. */
  readonly announcements?: readonly Notice[];
}

/** Returns the headline, followed by the other paragraphs. */
export function describeNotice(notice: Notice): string[] {
  const lines = [`${PREFIXES[notice.event]}${notice.headline}.`];
  if (notice.event !== "resolved" && notice.event !== "announced") {
    lines.push(...describeIncident(notice));
    if (notice.command) lines.push(`  ${notice.command}`);
  }
  return lines.map(sanitize);
}

/**
 * `notices` must be either all announcements or all incidents. An empty list yields the note that
 * follows a failed delivery.
 */
export function composeMessage(notices: readonly Notice[]): Message {
  const sorted = Object.keys(PREFIXES).flatMap((event) =>
    notices.filter((notice) => notice.event === event),
  );
  const sections = sorted.map(describeNotice);
  const headline = sections[0]?.[0];
  if (headline === undefined) return composeNote("Alerts reach this destination again.");
  const title = notices.length > 1 ? `${headline} (+${notices.length - 1} more)` : headline;
  const text = sections.map((lines) => lines.join("\n")).join("\n\n");
  if (notices[0]?.event !== "announced") return { title, text, incidents: sorted };
  return { title, text, incidents: [], announcements: notices };
}

/** Returns a message about the destination itself. */
export function composeNote(text: string): Message {
  return { title: sanitize(text), text: sanitize(text), incidents: [] };
}

/** Throws FAILED, without a cause and without secrets (invariant A13). */
export async function sendMessage(destination: Destination, message: Message): Promise<void> {
  try {
    if (destination.kind === "mail") await sendMail(destination, message);
    else await post(destination, message);
  } catch (error) {
    throw toRedactedError(destination, error);
  }
}

function toRedactedError(destination: Destination, error: unknown): OperationError {
  const password = destination.password?.reveal();
  const text = password ? messageOf(error).replaceAll(password, REDACTED) : messageOf(error);
  const reason = toWellFormed(truncate(sanitize(text), MAX_ERROR_LENGTH));
  const isUntrusted = /self.signed|unable to (?:verify|get)/.test(text);
  const advice = isUntrusted ? "; give the server's CA certificate (--ca-file)" : "";
  const problem = `cannot send to ${describeTarget(destination)}: ${reason}${advice}`;
  return new OperationError("FAILED", problem);
}

async function sendMail(destination: Destination, { title, text }: Message): Promise<void> {
  const { createTransport } = await import("nodemailer");
  const { user, password, ca } = destination;
  const url = new URL(destination.url.reveal());
  const secure = url.protocol === "smtps:" || Number(url.port) === SMTP_PORTS.tls;
  // Require verified TLS if the URL asks for it, a password is sent or a CA is given. Other mail
  // uses opportunistic TLS (RFC 7435), because relays rarely have a valid certificate.
  const needsTls = secure || password !== undefined || ca !== undefined;
  const startTlsPort = user ? SMTP_PORTS.submission : SMTP_PORTS.relay;
  const defaultPort = secure ? SMTP_PORTS.tls : startTlsPort;
  const transport = createTransport({
    host: url.hostname.replaceAll(/[[\]]/g, ""),
    port: Number(url.port) || defaultPort,
    secure,
    requireTLS: needsTls,
    tls: { ca, rejectUnauthorized: needsTls },
    ...(user && password && { auth: { user, pass: password.reveal() } }),
  });
  const signal = AbortSignal.timeout(MAIL_TIMEOUT_MS);
  const mail = { subject: `[Kelp] ${title}`, text: withSender(text), signal };
  await transport.sendMail({ ...mail, ...readMailAddresses(destination) }).catch((error) => {
    if (signal.aborted) throw new Error(`no response within ${MAIL_TIMEOUT_MS / 1_000} s`);
    // Replace these messages, which could quote the encoded password or another service's banner.
    if (error.code === "EAUTH") throw new Error("the server rejected the user name or password");
    if (error.code === "EPROTOCOL") throw new Error("the server refused the SMTP session");
    throw error;
  });
}

async function post(destination: Destination, message: Message): Promise<void> {
  const { WebhookClient } = await import("../../gateway/webhooks/webhook-client.ts");
  const { kind, user, password } = destination;
  const url = new URL(destination.url.reveal());
  if (user && password) {
    url.username = encodeURIComponent(user);
    url.password = encodeURIComponent(password.reveal());
  }
  const client = new WebhookClient(realClock);
  const target = { ...destination, url: url.href, token: user ? undefined : password };
  await client
    .post(target, { id: randomUUID(), ...formatRequest(kind, message) })
    .finally(() => client.close());
}

function formatRequest(kind: Destination["kind"], message: Message) {
  const text = withSender(truncate(message.text, MAX_CHAT_LENGTH));
  switch (kind) {
    case "slack":
      // Escape "<", because Slack turns a name in angle brackets into a link or a mention.
      return { body: JSON.stringify({ text: text.replaceAll("<", "&lt;") }) };
    case "ntfy": {
      const isUrgent = message.incidents.some(
        (notice) => notice.event !== "resolved" && notice.severity === "HEALTH_ERR",
      );
      const priority = isUrgent ? "high" : "default";
      return { body: text, headers: { "content-type": "text/plain", title: "Kelp", priority } };
    }
    case "webhook":
      return { body: JSON.stringify({ ...message, host: hostname() }) };
    default:
      // A heartbeat, which carries no message. Mail never reaches this function.
      return { body: JSON.stringify({ host: hostname() }) };
  }
}

function withSender(text: string): string {
  return `${text}\n\nSent by Kelp on ${hostname()}.`;
}
