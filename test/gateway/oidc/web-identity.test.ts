/** AssumeRoleWithWebIdentity, and the fetching of a provider's keys (invariant A6). */
import { expect, onTestFinished, test } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { MAX_RESPONSE_BYTES } from "../../../cluster/net/bounded-fetch.ts";
import { DISCOVERY_INTERVAL_MS, Issuers, KEYS_TTL_MS } from "../../../gateway/oidc/issuers.ts";
import type { Provider } from "../../../gateway/oidc/provider.ts";
import { startBucket } from "../s3/handlers/gateway-fixture.ts";
import {
  createSigningKey,
  INVALID_TOKENS,
  PUBLIC_KEYS,
  signToken,
  startFakeIssuer,
  type TokenOptions,
} from "./fake-issuer.ts";

const INVALID = "400 InvalidIdentityToken";
const UNAVAILABLE = "400 IDPCommunicationError";

async function start(settings?: Partial<Provider>) {
  const fixture = await startBucket();
  const issuer = await startFakeIssuer();
  onTestFinished(issuer.close);
  const provider: Provider = {
    ...{ name: "k8s", issuer: issuer.url, audiences: ["kelp"], groupsClaim: "", groupPrefix: "" },
    ...{ scopes: [], adminGroups: [], readOnlyGroups: [], userGroups: [], ...settings },
  };
  const time = { nowMs: 0 };
  const clock = { nowMs: () => time.nowMs, wallMs: Date.now };
  const issuers = new Issuers({ clock, log: SILENT_LOG, readProviders: async () => [provider] });
  fixture.changeUser("alice", { keys: [], oidc: { issuer: issuer.url, subject: "app" } });
  const assume = async (options?: TokenOptions, fields = {}) => {
    const WebIdentityToken = await signToken(issuer.url, options);
    const form = { Action: "AssumeRoleWithWebIdentity", Version: "2011-06-15", WebIdentityToken };
    const headers = { "content-type": "application/x-www-form-urlencoded" };
    const caller = fixture.caller("", { ...fixture.gateway, issuers });
    return await caller.post("/", `${new URLSearchParams({ ...form, ...fields })}`, headers);
  };
  const outcomeOf = async (...args: Parameters<typeof assume>) => (await assume(...args)).outcome;
  return { fixture, issuer, time, assume, outcomeOf };
}

test.each([{ oidc: undefined }, { isSuspended: true }])(
  "a token gives credentials of its user, until %o",
  async (changes) => {
    const { fixture, assume, outcomeOf } = await start();
    const response = await assume({ claims: { aud: ["other", "kelp"] } });
    const { signers } = fixture.gateway;
    const find = () => signers.find(response.one("AccessKeyId"), response.one("SessionToken"));
    expect(find()?.holder.user.id).toBe("alice");
    // The session's parent has a secret key that anyone can guess.
    expect(signers.find(`${find()?.holder.accessKey}`)).toBeUndefined();
    fixture.changeUser("alice", changes);
    expect([find(), await outcomeOf()]).toEqual([undefined, "403 AccessDenied"]);
  },
);

test.each(INVALID_TOKENS)("refuses a token with %s", async (name, options) => {
  const { outcomeOf } = await start();
  expect(await outcomeOf(options)).toBe(
    name === "a past expiry" ? "400 ExpiredTokenException" : INVALID,
  );
});

test("a token does not act as a user with its name, or with its subject at another issuer", async () => {
  const { fixture, outcomeOf } = await start();
  fixture.changeUser("bob", { oidc: { issuer: "https://other.test", subject: "bob" } });
  expect(await outcomeOf({ claims: { sub: "bob" } })).toBe("403 AccessDenied");
  expect(await outcomeOf({}, { RoleArn: "arn:aws:iam:::role/bob" })).toBe("403 AccessDenied");
});

test("refuses the dashboard's ID tokens", async () => {
  const { outcomeOf } = await start({ clientId: "kelp", audiences: [] });
  expect(await outcomeOf()).toBe(INVALID);
});

test("static keys need no request", async () => {
  const { issuer, outcomeOf } = await start({ jwks: PUBLIC_KEYS });
  expect([await outcomeOf(), issuer.requests]).toEqual(["200", []]);
});

test("tokens neither steer nor multiply the requests for keys", async () => {
  const { issuer, outcomeOf } = await start();
  const url = `${issuer.url}/evil`;
  for (const kid of ["a", "b", "c"]) {
    expect(await outcomeOf({ header: { kid, jku: url, x5u: url } })).toBe(INVALID);
  }
  expect(await outcomeOf({ claims: { iss: url } })).toBe(INVALID);
  expect(issuer.requests).toEqual(["/.well-known/openid-configuration", "/keys"]);
});

test("follows a key rotation, and keeps the keys for a limited time during an outage", async () => {
  const { issuer, time, outcomeOf } = await start();
  const { jwk, privateKey: key } = createSigningKey("second");
  const rotated = { header: { kid: "second" }, key };
  expect(await outcomeOf()).toBe("200");
  issuer.documents.set("/keys", { keys: [jwk] });
  time.nowMs += DISCOVERY_INTERVAL_MS;
  expect([await outcomeOf(rotated), await outcomeOf()]).toEqual(["200", INVALID]);
  issuer.documents.clear();
  time.nowMs += DISCOVERY_INTERVAL_MS;
  expect([await outcomeOf(), await outcomeOf(rotated)]).toEqual([INVALID, "200"]);
  time.nowMs += KEYS_TTL_MS;
  issuer.requests.length = 0;
  expect([await outcomeOf(rotated), await outcomeOf()]).toEqual([UNAVAILABLE, UNAVAILABLE]);
  expect(issuer.requests).toHaveLength(1);
});

test("refuses an oversized key set", async () => {
  const { issuer, outcomeOf } = await start();
  issuer.documents.set("/keys", { ...JSON.parse(PUBLIC_KEYS), a: "a".repeat(MAX_RESPONSE_BYTES) });
  expect(await outcomeOf()).toBe(UNAVAILABLE);
});
