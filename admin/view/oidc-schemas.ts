/** The requests and responses of the admin API for OpenID Connect. */
import { json, noExtraProperties, text, type View } from "./json-schema.ts";

/** A provider's redirect URI is DASHBOARD/oidc/NAME. */
export const CALLBACK_PATH = "/oidc";

export const providerName = json.matching(/^[A-Za-z0-9][\w-]{0,31}$/);

const word = (description: string) => json.string({ minLength: 1, maxLength: 256, description });
const words = (description: string) =>
  json.array(json.string({ minLength: 1, maxLength: 256 }), { maxItems: 32, description });
const file = (description: string) =>
  json.string({ minLength: 1, maxLength: 32 << 10, description });

const identity = {
  name: providerName,
  issuer: json.matching(/^[!-~]{1,512}$/, { description: "Exactly as in the iss claim." }),
  clientId: json.optional(word("Enables sign-in to the dashboard.")),
};

const settings = {
  audiences: words("The audiences that AssumeRoleWithWebIdentity accepts."),
  scopes: words("Requested in addition to openid, profile and email."),
  groupsClaim: word("The claim that lists groups. Dots select a nested claim. Default: groups."),
  groupPrefix: json.matching(/^(?:\w[\w./-]{0,31})?$/, {
    description: "Put before the provider's group names, to keep them apart from others.",
  }),
  adminGroups: words("Values of the groups claim that give the role admin."),
  readOnlyGroups: words("Values of the groups claim that give the role read-only."),
  userGroups: words("Values of the groups claim that give the role user. * admits everyone."),
};

export const providerFields = {
  ...identity,
  ...json.partial({
    ...settings,
    clientSecret: json.string({ minLength: 1, maxLength: 4_096 }),
    ca: file("PEM certificates to trust instead of the default CAs."),
    jwks: file("Public keys, as a JSON Web Key Set, to use instead of fetching them."),
    replace: json.boolean({ description: "Replace all settings of an existing provider." }),
  }),
};

export const providerView = json.object({
  ...identity,
  ...settings,
  hasClientSecret: json.boolean(),
  hasCa: json.boolean(),
  hasStaticKeys: json.boolean(),
  redirectUris: json.array(text, { description: "Register these with the provider." }),
});
export type ProviderView = View<typeof providerView>;

const seed = json.matching(/^[\w-]{32}$/, { description: "The secret of one sign-in attempt." });

export const oidcStartView = json.object({ url: text, seed });
export type OidcStart = View<typeof oidcStartView>;

export const oidcResponse = json.object(
  {
    provider: providerName,
    seed,
    query: json.string({ description: "The query that the redirect URI received." }),
  },
  noExtraProperties,
);
export type OidcResponse = View<typeof oidcResponse>;
