/**
 * Operations on OpenID Connect providers, and on the identities of users.
 *
 * An *identity* is an issuer and a subject. Binding one to a user lets that subject's tokens act as
 * the user (invariant A6).
 */
import { createPublicKey, X509Certificate } from "node:crypto";
import { equalBytes } from "../../cluster/base/bytes.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { errorWithHint, OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { tryReadEndpoint } from "../../cluster/coordination/endpoint.ts";
import { httpUrlOf, readRegistrations } from "../../cluster/coordination/registration.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { fetchDiscovery } from "../../gateway/oidc/issuers.ts";
import {
  type Provider,
  providerRecord,
  readProviders,
  sealClientSecret,
  updateProviders,
} from "../../gateway/oidc/provider.ts";
import { arnOf } from "../../gateway/s3/access/condition-keys.ts";
import type { OperationContext, Session } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { unknownNameError } from "../view/did-you-mean.ts";
import { json, text } from "../view/json-schema.ts";
import {
  CALLBACK_PATH,
  type ProviderView,
  providerFields,
  providerView,
} from "../view/oidc-schemas.ts";
import { userView } from "../view/schemas.ts";
import { editUser, endSignIns, getUser } from "./users.ts";

export const listProviders = defineOperation({
  name: "oidc.list",
  summary: "List OIDC providers",
  allow: ["apiAdmin"],
  input: {},
  output: json.array(providerView),
  async run(context) {
    const providers = await readProviders(context.session.client);
    return await Promise.all(providers.map((provider) => toView(context, provider)));
  },
  audit: "read-only",
});

export const putProvider = defineOperation({
  name: "oidc.put",
  summary: "Add an OIDC provider, or replace one and end its dashboard sessions",
  allow: ["apiAdmin"],
  input: providerFields,
  output: providerView,
  async run(context, { clientSecret, replace, ...input }) {
    const { session } = context;
    const { client, keyring } = session;
    const { name, issuer } = input;
    if (!replace && (await readProviders(client)).some((each) => each.name === name))
      throw existsError(name);
    const provider: Provider = {
      ...input,
      sealedSecret:
        clientSecret === undefined
          ? undefined
          : sealClientSecret(keyring, issuer, clientSecret, session.machine),
      audiences: input.audiences ?? [],
      scopes: input.scopes ?? [],
      groupsClaim: input.groupsClaim ?? "groups",
      groupPrefix: input.groupPrefix ?? "",
      adminGroups: input.adminGroups ?? [],
      readOnlyGroups: input.readOnlyGroups ?? [],
      userGroups: input.userGroups ?? [],
    };
    await checkProvider(provider);
    await updateProviders(client, (all) => {
      // Check again, because of concurrent additions. An identical record is not a conflict: it
      // may be this call's own write, whose response was lost.
      const existing = all.find((each) => each.name === name);
      if (!replace && existing && !isSameProvider(existing, provider)) throw existsError(name);
      const others = all.filter((each) => each.name !== name);
      const rival = others.find((each) => each.issuer === issuer);
      if (rival === undefined) return [...others, provider];
      throw new OperationError(
        "EXISTS",
        `OIDC provider ${rival.name} already has the issuer ${issuer}`,
      );
    });
    await endSessions(session, name);
    return await toView(context, provider);
  },
  // Always announce: even without admin groups, the provider's keys can sign in as any admin that
  // is bound to its issuer.
  announce: () => "access",
  audit: (_, { name, issuer, adminGroups }) =>
    `set OIDC provider ${name} to ${issuer}, with the admin groups ${JSON.stringify(adminGroups)}`,
});

export const removeProvider = defineOperation({
  name: "oidc.remove",
  summary: "Remove an OIDC provider and end its dashboard sessions, but keep its users",
  allow: ["apiAdmin"],
  input: { name: text },
  output: "internal",
  async run(context, { name }) {
    await readProvider(context, name);
    context.caller.confirm?.(`removing ${name} locks out the people and workloads that use it`);
    // Read the session first: `context.session` throws once the caller's own provider is removed.
    const { session } = context;
    await updateProviders(session.client, (all) => all.filter((each) => each.name !== name));
    await endSessions(session, name);
    return { name, removed: true };
  },
  audit: ({ name }) => `removed OIDC provider ${name}`,
});

export const bindIdentity = defineOperation({
  name: "oidc.bind",
  summary: "Let a subject of an OIDC provider act as a user",
  allow: ["apiAdmin"],
  input: { ...getUser.input, provider: text, subject: text },
  output: json.object({ roleArn: text }),
  async run(context, { user, provider, subject }) {
    const { issuer } = await readProvider(context, provider);
    const bound = await editUser(context, user, (old) => ({ ...old, oidc: { issuer, subject } }));
    return { roleArn: arnOf(bound).replace(":user/", ":role/") };
  },
  audit: ({ user, provider, subject }) => `bound user ${user} to ${provider} subject ${subject}`,
});

export const unbindIdentity = defineOperation({
  name: "oidc.unbind",
  summary: "Remove a user's OIDC identity, which ends its sessions and temporary credentials",
  allow: ["apiAdmin"],
  input: getUser.input,
  output: userView,
  run: (context, { user }) => editUser(context, user, (old) => ({ ...old, oidc: undefined })),
  audit: (_, { name }) => `removed the OIDC identity of user ${name}`,
});

function existsError(name: string): OperationError {
  const hint = "To replace all of its settings, add --replace (admin API: replace).";
  return errorWithHint("EXISTS", `OIDC provider ${name} already exists`, hint);
}

function isSameProvider(left: Provider, right: Provider): boolean {
  return equalBytes(encode(providerRecord, left), encode(providerRecord, right));
}

async function readProvider({ session }: OperationContext, name: string): Promise<Provider> {
  const providers = await readProviders(session.client);
  const found = providers.find((each) => each.name === name);
  if (found !== undefined) return found;
  const names = providers.map((each) => each.name);
  throw unknownNameError("provider", name, names);
}

function endSessions(session: Session, name: string): Promise<void> {
  return endSignIns(session, ({ method, source }) => method === "oidc" && source === name);
}

/** Contacts the provider, so that a mistake shows now instead of at the first sign-in. */
async function checkProvider(provider: Provider): Promise<void> {
  const { issuer, clientId, audiences, adminGroups, readOnlyGroups, ca, jwks } = provider;
  if (clientId === undefined && audiences.length === 0) {
    throw usageError("specify a client ID for the dashboard, or an audience for workloads");
  }
  if ([...adminGroups, ...readOnlyGroups].includes("*")) {
    throw usageError("only the role user can be given to everyone with *; name a group instead");
  }
  const check = async (problem: string, attempt: () => unknown) => {
    try {
      await attempt();
    } catch (cause) {
      throw usageError(`${problem}: ${messageOf(cause)}`, cause);
    }
  };
  if (ca !== undefined) await check("invalid CA certificate", () => new X509Certificate(ca));
  if (jwks !== undefined) await check("invalid key set", () => checkPublicKeys(jwks));
  await check(`cannot use the issuer ${issuer}`, () => fetchDiscovery(provider));
}

/** See RFC 7518, section 6. An RSA key can be recovered without "d", for example from "p". */
const PRIVATE_JWK_MEMBERS = ["d", "p", "q", "dp", "dq", "qi", "oth"];

/**
 * Throws unless the JWKS has only valid public keys. Gateways can read the key set, so a private
 * key would let them forge an admin's token.
 */
function checkPublicKeys(jwks: string): void {
  const { keys } = JSON.parse(jwks);
  if (!Array.isArray(keys) || keys.length === 0) throw new Error("it has no keys");
  for (const key of keys) {
    createPublicKey({ key, format: "jwk" });
    // `createPublicKey` accepts a private key too.
    if (PRIVATE_JWK_MEMBERS.some((member) => member in key))
      throw new Error("it contains a private key");
  }
}

async function toView(
  { session }: OperationContext,
  { sealedSecret, ca, jwks, ...shown }: Provider,
): Promise<ProviderView> {
  const origins = shown.clientId === undefined ? [] : await listDashboardOrigins(session);
  const uris = origins.map((origin) => `${origin}${CALLBACK_PATH}/${shown.name}`);
  return {
    ...shown,
    hasClientSecret: sealedSecret !== undefined,
    hasCa: ca !== undefined,
    hasStaticKeys: jwks !== undefined,
    redirectUris: [...new Set(uris)].toSorted(),
  };
}

async function listDashboardOrigins({ client }: Session): Promise<string[]> {
  const dashboards = await readRegistrations(client, "dashboard");
  const origins = [...dashboards.values()].map((each) => httpUrlOf(each));
  const endpoint = await tryReadEndpoint(client);
  if (endpoint?.dashboardUrl) origins.push(endpoint.dashboardUrl);
  return origins;
}
