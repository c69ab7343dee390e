/**
 * SASL authentication of a client connection. As in ZooKeeper, a connection has one exchange, and
 * a client must authenticate again after it reconnects.
 */
import type { Identity } from "../tree/batch.ts";
import { addIdentity } from "./credentials.ts";
import { createChallenge, NONCE_SIZE, type SaslUsers, verifyResponse } from "./digest-md5.ts";

export interface SaslOptions {
  readonly users: SaslUsers;
  /** Users that bypass all ACLs. */
  readonly superUsers: ReadonlySet<string>;
  /** Keep the connection open after a failed exchange. */
  readonly allowFailedClients: boolean;
  /** A cryptographic source of nonces. */
  readonly randomBytes: (size: number) => Uint8Array;
}

export type SaslExchange =
  { readonly phase: "new" | "finished" } | { readonly phase: "challenged"; readonly nonce: string };

export const NEW_EXCHANGE: SaslExchange = { phase: "new" };

interface SaslClient {
  sasl: SaslExchange;
  identities: readonly Identity[];
}

/**
 * Advances the client's exchange, and adds its identity on success. Returns the token to send, or
 * the reason for the failure.
 */
export function evaluateSaslToken(
  options: SaslOptions,
  client: SaslClient,
  token: Uint8Array,
): { readonly token: Uint8Array } | { readonly problem: string } {
  const exchange = client.sasl;
  // A failure also ends the exchange, so each nonce allows one guess.
  client.sasl = { phase: "finished" };
  if (exchange.phase === "challenged") {
    const result = verifyResponse(token, exchange.nonce, options.users);
    if ("problem" in result) return result;
    const identity = { scheme: "sasl", id: result.user };
    const identities = addIdentity(
      client.identities,
      identity,
      options.superUsers.has(result.user),
    );
    if (identities === undefined) return { problem: "the client has too many identities" };
    client.identities = identities;
    return result;
  }
  if (exchange.phase === "finished") return { problem: "the exchange has already finished" };
  // The first token is ignored. If it tries to reuse an earlier nonce, the client must start over.
  const challenge = createChallenge(options.randomBytes(NONCE_SIZE));
  client.sasl = { phase: "challenged", nonce: challenge.nonce };
  return challenge;
}
