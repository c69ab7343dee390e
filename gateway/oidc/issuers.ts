/**
 * Verifies the tokens of the configured OIDC providers (invariant A6).
 *
 * A token only selects a provider, by its exact issuer. URLs come from the provider's configuration
 * and discovery document, and the token's jku, jwk and x5u headers are ignored. jose is loaded on
 * first use, because most clusters have no provider.
 */
import type { JSONWebKeySet, JWTPayload, JWTVerifyGetKey } from "jose";
import type { ServerMetadata } from "openid-client";
import { PromiseCache } from "../../cluster/base/cache.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { messageOf } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import { isLoopbackHost } from "../../cluster/net/address.ts";
import { type FetchOptions, fetchBounded } from "../../cluster/net/bounded-fetch.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { OidcIdentity } from "../users/user.ts";
import { MAX_PROVIDERS, type Provider, readProviders } from "./provider.ts";

const PROVIDERS_TTL_MS = 1_000;
/** A key that its provider has withdrawn is accepted for at most this long. */
export const KEYS_TTL_MS = 10 * 60_000;
/** Minimum time between two discoveries of a provider, whether they succeed or fail. */
export const DISCOVERY_INTERVAL_MS = 10_000;
const CLOCK_TOLERANCE_S = 30;
/** Only asymmetric algorithms, because gateways and their clients can read the keys. */
const ALGORITHMS = "RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA Ed25519".split(" ");

interface Discovery {
  readonly metadata: ServerMetadata;
  readonly findKey: JWTVerifyGetKey;
}

export interface IssuersOptions {
  readonly readProviders: () => Promise<readonly Provider[]>;
  readonly clock: Pick<Clock, "nowMs" | "wallMs">;
  readonly log: Log;
}

/** Fails at once while the coordinator is unreachable, so that anonymous requests cannot pile up. */
export function openIssuers(client: ZooKeeperClient, log: Log): Issuers {
  const read = async () => {
    if (client.status === "connected") return await readProviders(client);
    throw new OperationError("FAILED", "The monitors are unreachable. Try again.");
  };
  return new Issuers({ readProviders: read, clock: client.clock, log });
}

export class Issuers {
  readonly #options: IssuersOptions;
  readonly #providers: PromiseCache<readonly Provider[]>;
  readonly #discoveries: PromiseCache<Discovery>;
  /** The latest discovery of each provider. Undefined if it failed. */
  readonly #attempts: PromiseCache<Discovery | undefined>;

  constructor(options: IssuersOptions) {
    const { clock } = options;
    const maxSize = 2 * MAX_PROVIDERS;
    this.#options = options;
    this.#providers = new PromiseCache(clock, { ttlMs: PROVIDERS_TTL_MS, maxSize: 1 });
    this.#discoveries = new PromiseCache(clock, { ttlMs: KEYS_TTL_MS, maxSize });
    this.#attempts = new PromiseCache(clock, { ttlMs: DISCOVERY_INTERVAL_MS, maxSize });
  }

  listProviders(): Promise<readonly Provider[]> {
    return this.#providers.get("", this.#options.readProviders);
  }

  /** Throws FAILED. Only the log has the cause, because the caller is anonymous. */
  discover(provider: Provider): Promise<Discovery> {
    return this.#discoveries.get(cacheKeyOf(provider), async () => {
      const found = await this.#attempt(provider);
      if (found !== undefined) return found;
      throw new OperationError(
        "FAILED",
        `OIDC provider ${provider.name} is unavailable. See Kelp's log.`,
      );
    });
  }

  /** Verifies a workload's token. Throws like `verify`. */
  async identify(token: string): Promise<OidcIdentity> {
    const { iss } = await import("jose").then((jose) => jose.decodeJwt(token)).catch(rejectToken);
    const provider = (await this.listProviders()).find(({ issuer }) => issuer === iss);
    if (provider === undefined || provider.audiences.length === 0) {
      rejectToken(
        new Error("its issuer is not a provider with an audience; see kelp user oidc ls"),
      );
    }
    const { sub } = await this.verify(provider, token, provider.audiences);
    return { issuer: provider.issuer, subject: sub };
  }

  /** Throws DENIED with the reason InvalidToken or ExpiredToken, or FAILED if there are no keys. */
  async verify(
    provider: Provider,
    token: string,
    audiences: readonly string[],
  ): Promise<JWTPayload & { sub: string }> {
    const { jwtVerify } = await import("jose");
    const { payload } = await jwtVerify(token, (...args) => this.#findKey(provider, args), {
      issuer: provider.issuer,
      audience: [...audiences],
      algorithms: ALGORITHMS,
      requiredClaims: ["exp"],
      currentDate: new Date(this.#options.clock.wallMs()),
      clockTolerance: CLOCK_TOLERANCE_S,
    }).catch(rejectToken);
    const { sub } = payload;
    return typeof sub === "string"
      ? { ...payload, sub }
      : rejectToken(new Error("it has no subject"));
  }

  async #findKey(provider: Provider, args: Parameters<JWTVerifyGetKey>) {
    const { findKey } = await this.discover(provider);
    try {
      return await findKey(...args);
    } catch (error) {
      // The provider may have a new key. If it is unavailable, the cached keys stay in use.
      if ((await this.#attempt(provider)) === undefined) throw error;
      this.#discoveries.delete(cacheKeyOf(provider));
      return await (await this.discover(provider)).findKey(...args);
    }
  }

  #attempt(provider: Provider): Promise<Discovery | undefined> {
    return this.#attempts.get(cacheKeyOf(provider), () =>
      fetchDiscovery(provider).catch((error: unknown) => {
        this.#options.log.warn(`OIDC provider ${provider.name} is unavailable`, { error });
        return undefined;
      }),
    );
  }
}

function cacheKeyOf({ issuer, clientId, ca, jwks }: Provider): string {
  return JSON.stringify([issuer, clientId, ca, jwks]);
}

function rejectToken(cause: unknown): never {
  if (isOperationError(cause)) throw cause;
  const reason = Object(cause).code === "ERR_JWT_EXPIRED" ? "ExpiredToken" : "InvalidToken";
  throw new OperationError("DENIED", `The token is not valid: ${messageOf(cause)}.`, {
    cause,
    reason,
  });
}

/** Sends no request for a provider that has static keys and serves only workloads. */
export async function fetchDiscovery(provider: Provider): Promise<Discovery> {
  const { issuer, clientId, jwks } = provider;
  const url = `${issuer.replace(/\/$/, "")}/.well-known/openid-configuration`;
  const isStatic = jwks !== undefined && clientId === undefined;
  const metadata = isStatic ? { issuer } : ((await fetchJson(provider, url)) as ServerMetadata);
  if (metadata.issuer !== issuer) throw new Error(`${url} names the issuer ${metadata.issuer}`);
  const keys =
    jwks === undefined ? await fetchJson(provider, `${metadata.jwks_uri}`) : JSON.parse(jwks);
  const { createLocalJWKSet } = await import("jose");
  return { metadata, findKey: createLocalJWKSet(keys as JSONWebKeySet) };
}

async function fetchJson(provider: Provider, url: string): Promise<unknown> {
  const response = await fetchFromProvider(provider, url);
  if (response.status !== 200) throw new Error(`${url} returned HTTP status ${response.status}`);
  return await response.json().catch(() => Promise.reject(new Error(`${url} did not return JSON`)));
}

export function fetchFromProvider(
  provider: Provider,
  url: string,
  options?: FetchOptions,
): Promise<Response> {
  return fetchBounded(checkEndpoint(provider, url), { ...options, ca: provider.ca });
}

/** Requires HTTPS, except within the origin of an issuer on loopback. */
export function checkEndpoint({ issuer }: Provider, text: string): URL {
  const url = new URL(text);
  const isLocal = url.origin === new URL(issuer).origin && isLoopbackHost(url.hostname);
  if (url.protocol === "https:" || (url.protocol === "http:" && isLocal)) return url;
  throw new Error(`${text} does not use HTTPS`);
}
