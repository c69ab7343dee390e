/** Configuring a provider, and signing in through one that may misbehave (invariant A6). */
import { generateKeyPairSync } from "node:crypto";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { finishOidcSignIn, startOidcSignIn } from "../../../admin/api/oidc-sign-in.ts";
import { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { putProvider } from "../../../admin/s3/oidc.ts";
import { SignIns } from "../../../admin/s3/sign-ins.ts";
import { SECRET_REGISTRY } from "../../../admin/security/secret-registry.ts";
import { deriveRoleSecrets } from "../../../cluster/auth/secrets.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { OIDC_PATH } from "../../../cluster/coordination/paths.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { openIssuers } from "../../../gateway/oidc/issuers.ts";
import { openClientSecret, readProviders } from "../../../gateway/oidc/provider.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { rotationStages } from "../../cluster/auth/credential-fixture.ts";
import {
  createSigningKey,
  INVALID_TOKENS,
  signToken,
  startFakeIssuer,
  type TokenOptions,
} from "../../gateway/oidc/fake-issuer.ts";

const cluster = KelpCluster.use(beforeEach, { withController: false });
const ORIGIN = "https://kelp.test";
const DENIED = { code: "DENIED" };
const ROLES = { adminGroups: ["ops"], readOnlyGroups: ["audit"], userGroups: ["staff"] };

interface Attempt extends TokenOptions {
  readonly userInfo?: object;
  /** Overrides what the page sends to finish the sign-in. */
  readonly response?: object;
}

async function start(settings: object = ROLES, name = "corp", keyring = cluster.keyring) {
  const issuer = await startFakeIssuer();
  onTestFinished(issuer.close);
  const { client } = cluster;
  const session = {
    client,
    keyring,
    coordinator: "",
    machine: REAL_MACHINE,
    label: "",
    log: SILENT_LOG,
    fail() {},
    onClose() {},
  };
  const context = Object.assign(new OperationContext(session, { role: "admin", author: "ann" }), {
    issuers: openIssuers(client, SILENT_LOG),
  });
  const put = (more: object) =>
    runOperation(context, putProvider, { name, issuer: issuer.url, clientId: "kelp", ...more });
  await put(settings);
  const signIn = async ({ userInfo, response, ...token }: Attempt = {}) => {
    const { url, seed } = await startOidcSignIn(context, name, ORIGIN);
    const { state, nonce } = Object.fromEntries(new URL(url).searchParams);
    const claims = { nonce, sub: "1", ...token.claims };
    const id_token = await signToken(issuer.url, { ...token, claims });
    issuer.documents
      .set("/token", { id_token, access_token: "a", token_type: "Bearer" })
      .set("/userinfo", { sub: claims.sub, email: "ann@corp.test", groups: ["ops"], ...userInfo });
    const query = `code=a&state=${state}`;
    return await finishOidcSignIn(context, { provider: name, seed, query, ...response }, ORIGIN);
  };
  return {
    session,
    issuers: context.issuers,
    issuer,
    put,
    signIn,
    userOf: async (attempt?: Attempt) => (await signIn(attempt)).user,
  };
}

test.each<[string, Attempt]>([
  ...INVALID_TOKENS,
  ["another nonce", { claims: { nonce: "other" } }],
  ["no nonce", { claims: { nonce: undefined } }],
  ["another state", { response: { query: "code=a&state=other" } }],
  ["another browser's seed", { response: { seed: "other" } }],
  ["another person's UserInfo", { userInfo: { sub: "2" } }],
  ["no mapped group", { userInfo: { groups: ["guests"] } }],
])("refuses a sign-in with %s", async (_name, attempt) => {
  const { signIn } = await start();
  await expect(signIn(attempt)).rejects.toMatchObject(DENIED);
  expect(await cluster.json("user", "ls")).toEqual([]);
});

test("a response at another provider's redirect URI is refused before its code is sent", async () => {
  const [first, second] = [await start(), await start(ROLES, "other")];
  await expect(first.signIn({ response: { provider: "other" } })).rejects.toMatchObject(DENIED);
  expect([...first.issuer.requests, ...second.issuer.requests]).not.toContain("/token");
});

test("identifies a person by issuer and subject, and never by name or email address", async () => {
  const [{ userOf }, other] = [await start(), await start(ROLES, "other")];
  const local = await cluster.json("user", "create", "ann@corp", "--email", "ann@corp.test");
  const ann = await userOf();
  const users = [local, ann, await userOf({ claims: { sub: "2" } }), await other.userOf()];
  expect(new Set(users.map(({ id }) => id)).size).toBe(4);
  expect(await userOf({ userInfo: { email: "new@corp.test" } })).toEqual(ann);
  expect((await cluster.run("user", "key", "create", ann.name, "--api")).exitCode).toBe(2);
});

test("each sign-in sets the role and the groups", async () => {
  const { userOf } = await start({ ...ROLES, groupsClaim: "realm.roles", groupPrefix: "corp/" });
  const withGroups = (...roles: unknown[]) => userOf({ claims: { realm: { roles } } });
  expect(await withGroups("staff", "/a/b", "*", 1)).toMatchObject({
    role: "user",
    groups: ["corp/a/b", "corp/staff"],
  });
  expect(await withGroups("audit", "staff")).toMatchObject({ role: "read-only" });
  expect(await withGroups("audit", "ops")).toMatchObject({ role: "admin" });
  await expect(withGroups()).rejects.toMatchObject(DENIED);
  expect(await cluster.json("user", "info", "ann@corp")).toMatchObject({
    role: "user",
    groups: [],
  });
});

test("a provider without a role mapping admits only bound users", async () => {
  const { userOf } = await start({});
  await expect(userOf()).rejects.toMatchObject(DENIED);
  await cluster.out("user", "create", "bob", "--role", "read-only");
  await cluster.out("user", "oidc", "bind", "bob", "corp", "1");
  expect(await userOf()).toMatchObject({ name: "bob", role: "read-only", groups: [] });
});

test("only one of two concurrent additions of a provider succeeds", async () => {
  const { put } = await start();
  await cluster.out("user", "oidc", "rm", "corp", "--yes");
  const results = await Promise.allSettled(["a", "b"].map((clientId) => put({ clientId })));
  const [stored] = await readProviders(cluster.client);
  expect(stored?.clientId === "a" ? results : results.toReversed()).toMatchObject([
    { status: "fulfilled" },
    { status: "rejected", reason: { code: "EXISTS" } },
  ]);
});

test("the addition of a provider succeeds although the response to its write is lost", async () => {
  const { put } = await start();
  await cluster.out("user", "oidc", "rm", "corp", "--yes");
  const setData = cluster.client.setData.bind(cluster.client);
  const spy = vi.spyOn(cluster.client, "setData").mockImplementationOnce(async (...args) => {
    await setData(...args);
    throw new ClusterError("CONNECTION_LOST", "the response was lost");
  });
  onTestFinished(() => spy.mockRestore());
  await expect(put({ clientSecret: "hidden" })).resolves.toMatchObject({ name: "corp" });
});

test("removing a provider ends its sessions", async () => {
  const signIn = await (await start()).signIn();
  const signIns = new SignIns(cluster.client, cluster.keyring, REAL_MACHINE);
  const token = await signIns.create("session", signIn);
  const verify = () => signIns.verify("session", token, { byId: () => signIn.user });
  expect(await verify()).toBeDefined();
  await cluster.out("user", "oidc", "rm", "corp", "--yes");
  expect(await verify()).toBeUndefined();
});

test.each(["removed", "replaced"])(
  "a sign-in in flight fails if its provider is %s",
  async (change) => {
    const { issuers, put, signIn } = await start();
    const verify = issuers.verify.bind(issuers);
    vi.spyOn(issuers, "verify").mockImplementation(async (...args) => {
      if (change === "removed") await cluster.out("user", "oidc", "rm", "corp", "--yes");
      else await put({ ...ROLES, adminGroups: [], replace: true });
      return await verify(...args);
    });
    await expect(signIn()).rejects.toMatchObject(DENIED);
    expect(await cluster.json("user", "ls")).toEqual([]);
  },
);

test("no session is created after its provider's sessions have been ended", async () => {
  const signIn = await (await start()).signIn();
  await cluster.out("user", "oidc", "rm", "corp", "--yes");
  const signIns = new SignIns(cluster.client, cluster.keyring, REAL_MACHINE);
  await expect(signIns.create("session", signIn)).rejects.toMatchObject(DENIED);
});

test("the client secret is neither listed nor readable by a gateway", async () => {
  await start({ clientSecret: "hidden" });
  const { data } = await cluster.client.getData(OIDC_PATH);
  expect(`${Buffer.from(data)}${await cluster.out("user", "oidc", "ls", "--json")}`).not.toMatch(
    /hidden|sealed/,
  );
  expect(deriveRoleSecrets(cluster.keyring.clusterKey, "gateway").has("oidcSecrets")).toBe(false);
});

test("a rotation of the cluster key encrypts the client secret again", async () => {
  const stages = rotationStages();
  const { session } = await start({ clientSecret: "hidden" }, "corp", stages.before);
  assert(typeof SECRET_REGISTRY.oidcSecrets === "function", "client secrets must be resealed");
  await SECRET_REGISTRY.oidcSecrets({ ...session, keyring: stages.switched });
  const providers = await readProviders(cluster.client);
  expect(providers.map((each) => openClientSecret(stages.retire, each))).toEqual(["hidden"]);
  expect(() => providers.map((each) => openClientSecret(stages.before, each))).toThrow();
});

test("an invalid provider changes nothing", async () => {
  const { issuer, put } = await start();
  const before = await cluster.json("user", "oidc", "ls");
  const keys = [createSigningKey("a").privateKey.export({ format: "jwk" })];
  for (const settings of [
    { issuer: `${issuer.url}/` },
    { issuer: "http://corp.test" },
    { clientId: undefined },
    { adminGroups: ["*"] },
    { ca: "none" },
    { jwks: JSON.stringify({ keys }) },
  ]) {
    await expect(put({ ...settings, replace: true })).rejects.toMatchObject({ code: "INVALID" });
  }
  for (const name of ["corp", "twin"])
    await expect(put({ name })).rejects.toMatchObject({ code: "EXISTS" });
  expect(await cluster.json("user", "oidc", "ls")).toEqual(before);
});

test("a key set with any private member of an RSA key is refused", async () => {
  const { put } = await start();
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const { kty, n, e, ...secrets } = privateKey.export({ format: "jwk" });
  const putKey = (members: object) =>
    put({ jwks: JSON.stringify({ keys: [{ kty, n, e, ...members }] }), replace: true });
  for (const [name, value] of Object.entries({ ...secrets, oth: [{ r: secrets.p }] }))
    await expect(putKey({ [name]: value }), name).rejects.toMatchObject({ code: "INVALID" });
  await putKey({});
});
