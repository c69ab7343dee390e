/**
 * Dashboard sign-in with OpenID Connect's authorization code flow (invariant A6).
 *
 * The state, the nonce and the PKCE verifier are derived from a random seed, which the page keeps in
 * its session storage. An anonymous request therefore stores nothing, any monitor can finish the
 * attempt, and no cookie exists for another port to read or plant. Each provider has its own
 * redirect URI, which prevents mix-up attacks (RFC 9700, section 4.4).
 */
import { createHmac } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { messageOf } from "../../cluster/base/error.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { checkEndpoint, fetchFromProvider, type Issuers } from "../../gateway/oidc/issuers.ts";
import { openClientSecret, readProviders } from "../../gateway/oidc/provider.ts";
import type { OperationContext } from "../core/context.ts";
import { randomToken, type SignIn } from "../s3/sign-ins.ts";
import { CALLBACK_PATH, type OidcResponse, type OidcStart } from "../view/oidc-schemas.ts";
import { admitPerson } from "./oidc-users.ts";

type OidcContext = OperationContext & { readonly issuers: Issuers };

/** Returns the provider's authorization URL, and the seed that the page must keep. */
export async function startOidcSignIn(
  context: OidcContext,
  name: string,
  origin: string,
): Promise<OidcStart> {
  const { oidc, provider, configuration } = await openClient(context, name);
  const seed = randomToken(REAL_MACHINE);
  const { redirectUri, state, nonce, verifier } = deriveAttempt(seed, name, origin);
  const { href } = oidc.buildAuthorizationUrl(configuration, {
    redirect_uri: redirectUri,
    scope: [...new Set(["openid", "profile", "email", ...provider.scopes])].join(" "),
    state,
    nonce,
    code_challenge: await oidc.calculatePKCECodeChallenge(verifier),
    code_challenge_method: "S256",
  });
  return { url: checkEndpoint(provider, href).href, seed };
}

/** Redeems the authorization code and verifies the ID token. It may create or change the user. */
export async function finishOidcSignIn(
  context: OidcContext,
  { provider: name, seed, query }: OidcResponse,
  origin: string,
): Promise<SignIn> {
  const { oidc, provider, clientId, configuration } = await openClient(context, name);
  const { redirectUri, state, nonce, verifier } = deriveAttempt(seed, name, origin);
  const checks = { expectedState: state, expectedNonce: nonce, pkceCodeVerifier: verifier };
  const tokens = await oidc
    .authorizationCodeGrant(configuration, new URL(`${redirectUri}?${query}`), checks)
    .catch(rejectSignIn);
  // Verify the ID token's signature here: openid-client relies on TLS, and does not verify it.
  const claims = await context.issuers.verify(provider, tokens.id_token ?? "", [clientId]);
  // Many providers list groups only in the UserInfo response.
  const hasUserInfo = configuration.serverMetadata().userinfo_endpoint !== undefined;
  const userInfo = hasUserInfo
    ? await oidc.fetchUserInfo(configuration, tokens.access_token, claims.sub).catch(rejectSignIn)
    : {};
  // Throws if the provider was changed or removed, because a provider can delay its responses until
  // an admin has stopped trusting it. `SignIns.create` calls it again after storing the session.
  const revalidate = async (): Promise<void> => {
    const current = await readProviders(context.session.client);
    if (current.some((each) => isDeepStrictEqual(each, provider))) return;
    throw new OperationError(
      "DENIED",
      `OIDC provider ${name} has just been changed. Sign in again.`,
    );
  };
  await revalidate();
  // Spread `claims` last, so that the signed ID token overrides the UserInfo response.
  const user = await admitPerson(context, provider, { ...userInfo, ...claims });
  return { user, method: "oidc", source: name, revalidate };
}

function deriveAttempt(seed: string, name: string, origin: string) {
  const redirectUri = `${origin}${CALLBACK_PATH}/${name}`;
  const derive = (purpose: string) =>
    createHmac("sha256", seed).update(`${purpose} ${redirectUri}`).digest("base64url");
  return { redirectUri, state: derive("state"), nonce: derive("nonce"), verifier: derive("PKCE") };
}

async function openClient({ issuers, session }: OidcContext, name: string) {
  const provider = (await issuers.listProviders()).find((each) => each.name === name);
  if (provider?.clientId === undefined) {
    throw new OperationError("NOT_FOUND", `No OIDC provider named ${name} offers sign-in.`);
  }
  const { clientId } = provider;
  const oidc = await import("openid-client");
  const { metadata } = await issuers.discover(provider);
  const secret = openClientSecret(session.keyring, provider);
  const canPost = metadata.token_endpoint_auth_methods_supported?.includes("client_secret_post");
  const withSecret = canPost ? oidc.ClientSecretPost : oidc.ClientSecretBasic;
  const authentication = secret === undefined ? oidc.None() : withSecret(secret);
  const configuration = new oidc.Configuration(metadata, clientId, {}, authentication);
  configuration[oidc.customFetch] = (url, { method, headers, body }) =>
    fetchFromProvider(provider, url, { method, headers, body: body?.toString() });
  // This is safe because `checkEndpoint` allows plain HTTP only on loopback.
  if (provider.issuer.startsWith("http:")) oidc.allowInsecureRequests(configuration);
  return { oidc, provider, clientId, configuration };
}

/** openid-client puts the provider's error code in `error`, and the failed check in `cause`. */
function rejectSignIn(cause: Error & { error?: string }): never {
  const detail = cause.error ?? messageOf(cause.cause instanceof Error ? cause.cause : cause);
  const message = `The sign-in through the OIDC provider failed: ${detail}.`;
  throw new OperationError("DENIED", message, { cause, reason: "InvalidToken" });
}
