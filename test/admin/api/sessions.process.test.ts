/** The admin API as a browser uses it, with a session cookie (invariant A1). */
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { beforeAll, describe, expect, test, vi } from "vitest";
import { sha256Hex, signRequest } from "../../../client/s3/protocol/signing.ts";
import { formatBasic } from "../../../client/s3/protocol/timestamp.ts";
import { sendHttp } from "../../gateway/http/http-fixture.ts";
import { identityPolicyJson } from "../../gateway/s3/access/fixture.ts";
import { S3Caller } from "../../gateway/s3/handlers/s3-caller.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import {
  apiClient,
  apiKeyOf,
  CookieClient,
  createUser,
  keyPairOf,
  signingClient,
} from "./api-client.ts";

const cluster = useLocalCluster("--osds", "1");
const POLL = { timeout: 30_000 };
/** A new key reaches the monitor within milliseconds, and attempts are rate-limited. */
const RETRY = { timeout: 10_000, interval: 1_000 };
let admin: CookieClient;
let bob: CookieClient;

async function signIn(name: string, key = keyPairOf(name)): Promise<CookieClient> {
  const client = new CookieClient(cluster.info.dashboard);
  await vi.waitUntil(async () => (await client.signIn(key)).status === 200, RETRY);
  return client;
}

async function listUsers(): Promise<string[]> {
  return (await admin.send("GET", "/v1/users")).json.map(({ name }: { name: string }) => name);
}

beforeAll(async () => {
  await createUser(cluster, "root", "--admin");
  await createUser(cluster, "bob");
  [admin, bob] = [await signIn("root", apiKeyOf("root")), await signIn("bob")];
});

test("the link of kelp up signs in once, with an HttpOnly and SameSite cookie", async () => {
  const token = cluster.info.dashboard.split("/").at(-1);
  const attempts = await Promise.all(
    [0, 1].map(() => new CookieClient(cluster.info.dashboard).signIn({ token })),
  );
  expect(attempts.map(({ status }) => status).toSorted()).toEqual([200, 403]);
  const cookies = attempts.flatMap(({ headers }) => headers["set-cookie"] ?? []);
  expect(cookies).toEqual([expect.stringMatching(/HttpOnly; SameSite=Strict/)]);
  expect(attempts.flatMap(({ json }) => json.user ?? [])).toMatchObject([
    { id: "default", role: "admin" },
  ]);
});

test("the page is public, under a strict content security policy", async () => {
  const response = await fetch(cluster.info.dashboard);
  const policy = response.headers.get("content-security-policy");
  expect(await response.text()).toContain("<title>Kelp</title>");
  expect(policy).toMatch(/^default-src 'none';script-src 'self' 'wasm-unsafe-eval';/);
  expect(policy).not.toContain("unsafe-inline");
});

test("a browser that opens the S3 root is pointed to the dashboard", async () => {
  const read = async (accept: string) =>
    await (await fetch(cluster.info.s3.endpoint, { headers: { accept } })).text();
  await expect.poll(() => read("text/html,*/*"), POLL).toContain(`href="${admin.origin}"`);
  expect(await read("*/*")).toContain("<ListAllMyBucketsResult");
});

describe("a change with a valid cookie is rejected", () => {
  test.each([
    ["from a page on the S3 port", () => ({ origin: cluster.info.s3.endpoint })],
    ["without an Origin", () => ({ origin: undefined })],
    ["without the session's secret", () => ({ "x-session-secret": undefined })],
    ["for a rebound host name", () => ({ host: "evil.test", origin: "http://evil.test" })],
    [
      "behind a cookie that another port has planted",
      () => ({ cookie: `${bob.cookieHeader}; ${admin.cookieHeader}` }),
    ],
    ["with another session's secret", () => ({ "x-session-secret": bob.secret })],
  ])("%s", async (_name, headers) => {
    const { status } = await admin.send("POST", "/v1/users", { name: "mallory" }, headers());
    expect(status).toBe(403);
    expect(await listUsers()).not.toContain("mallory");
  });
});

test("either half of a session token is useless alone, and a planted cookie selects no user", async () => {
  for (const headers of [
    { "x-session-secret": undefined },
    { "x-session-secret": "" },
    { cookie: undefined },
    { cookie: bob.cookieHeader },
  ]) {
    const { json } = await admin.send("GET", "/v1/session", undefined, headers);
    expect([json.user, json.secret]).toEqual([undefined, undefined]);
    expect((await admin.send("GET", "/v1/users", undefined, headers)).status).toBe(403);
  }
});

test("the key that kelp up prints signs in with the role user, and cannot obtain more", async () => {
  const { accessKey, secretKey } = cluster.info.s3;
  const browser = await signIn("default", { accessKey, secretKey });
  expect((await browser.send("GET", "/v1/session")).json.user).toMatchObject({
    id: "default",
    role: "user",
  });
  const script = apiClient(cluster.info.dashboard, "default", { accessKey, secretKey });
  for (const client of [browser, script]) {
    expect((await client.send("POST", "/v1/users/default/api-keys")).status).toBe(403);
  }
  const asBob = await browser.send("POST", "/v1/s3/presigned-urls", { method: "GET", user: "bob" });
  expect(asBob.status).toBe(403);
});

test("a read from a page on another port is rejected", async () => {
  const response = await admin.send("GET", "/v1/users", undefined, {
    "sec-fetch-site": "same-site",
  });
  expect(response.status).toBe(403);
});

test("a signature error does not disclose the cookie", async () => {
  const date = formatBasic(Date.now());
  const credential = `Credential=root/${date.slice(0, 8)}/us-east-1/s3/aws4_request`;
  const signature = `SignedHeaders=cookie;host;x-amz-date, Signature=${"0".repeat(64)}`;
  const headers = {
    authorization: `AWS4-HMAC-SHA256 ${credential}, ${signature}`,
    "x-amz-date": date,
  };
  const { json } = await admin.send("GET", "/v1/users", undefined, headers);
  expect(json.code).toBe("SignatureDoesNotMatch");
  expect(JSON.stringify(json)).not.toContain(admin.cookieHeader);
});

test("losing the admin role ends an event stream and stops a request whose body is arriving", async () => {
  await createUser(cluster, "carol", "--admin");
  const carol = await signIn("carol", apiKeyOf("carol"));
  const stream = carol.open("GET", "/v1/events");
  stream.request.end();
  const events = text(await stream.response);
  const held = carol.open("POST", "/v1/users", { "content-type": "application/json" });
  held.request.write('{"name":');
  await cluster.kelp("user", "modify", "carol", "--role", "user");
  expect(await events).toContain("event: status");
  held.request.end('"mallory"}');
  expect((await held.response).statusCode).toBe(403);
  expect(await listUsers()).not.toContain("mallory");
});

test("a session ends with signing out, and with its key even if that is created again", async () => {
  await createUser(cluster, "dave");
  const [first, second] = [await signIn("dave"), await signIn("dave")];
  const userOf = async (client: CookieClient, cookie = client.cookieHeader) =>
    (await client.send("GET", "/v1/session", undefined, { cookie })).json.user?.name;
  const stolen = first.cookieHeader;
  await first.send("DELETE", "/v1/session");
  expect([await userOf(first, stolen), await userOf(second)]).toEqual([undefined, "dave"]);
  await admin.send("DELETE", "/v1/users/dave/keys/dave");
  await admin.send("POST", "/v1/users/dave/keys", { accessKey: "dave" });
  expect(await userOf(second)).toBeUndefined();
});

test("only its owner and admins share a bucket, and only admins set its quota", async () => {
  const statusOf = async (...args: Parameters<CookieClient["send"]>) =>
    (await bob.send(...args)).status;
  await signingClient(cluster.info.s3.endpoint, "root").put("/roots");
  await signingClient(cluster.info.s3.endpoint, "bob").put("/bobs");
  expect((await bob.send("GET", "/v1/buckets?user=root")).json.buckets).toMatchObject([
    { name: "bobs" },
  ]);
  const grantee = { type: "user", name: "bob" };
  const grant = { access: "write", prefix: "a/", ...grantee };
  await admin.send("POST", "/v1/buckets/roots/grants", grant);
  const { usage, settings, callerGrants } = (await bob.send("GET", "/v1/buckets/roots")).json;
  expect([usage, settings, callerGrants.length]).toEqual([undefined, undefined, 1]);
  for (const [bucket, status] of Object.entries({ roots: 403, bobs: 200 })) {
    const path = `/v1/buckets/${bucket}`;
    expect(await statusOf("POST", `${path}/grants`, grant)).toBe(status);
    expect(await statusOf("POST", `${path}/revocations`, grantee)).toBe(status);
    expect(await statusOf("PATCH", path, { tags: [] })).toBe(status);
    expect(await statusOf("PATCH", path, { quota: { bytesMax: 0 } })).toBe(403);
  }
  await admin.send("POST", "/v1/users", { name: "guest", tenant: "partner" });
  const byId = { type: "user", name: "partner$guest" };
  expect(await statusOf("POST", "/v1/buckets/bobs/grants", { ...grant, ...byId })).toBe(200);
  expect(await statusOf("POST", "/v1/buckets/bobs/revocations", byId)).toBe(200);
  const invalid = { isVersioned: true, tags: [{ key: "", value: "" }] };
  expect(await statusOf("PATCH", "/v1/buckets/bobs", invalid)).toBe(400);
  expect(await statusOf("POST", "/v1/buckets/bobs/grants", { ...grant, prefix: "\udc00" })).toBe(
    400,
  );
  expect((await bob.send("GET", "/v1/buckets/bobs")).json).toMatchObject({
    versioning: "off",
    settings: { grants: [] },
  });
});

test("a user's own key has no more rights than the user's session", async () => {
  const create = (body: object) => bob.send("POST", "/v1/account/keys", body);
  for (const body of [{ readsAllBuckets: true }, { user: "root" }, { accessKey: "chosen" }])
    expect((await create(body)).status).toBe(400);
  expect((await bob.send("DELETE", "/v1/account/keys/root")).status).toBe(404);
  const { json: key } = await create({ scope: { bucket: "bobs", access: "write", prefix: "a/" } });
  const connect = ({ host }: URL) =>
    new S3Caller({
      host,
      credentials: key,
      wallMs: Date.now,
      send: (request, body) => sendHttp(host, request, body),
    });
  const s3 = connect(new URL(cluster.info.s3.endpoint));
  await expect.poll(async () => (await s3.put("/bobs/a/key")).status, POLL).toBe(200);
  for (const path of ["/bobs/key", "/roots/a/key"]) expect((await s3.put(path)).status).toBe(403);
  const api = connect(new URL(cluster.info.dashboard));
  expect((await api.post("/v1/account/keys", "{}")).status).toBe(403);
  expect((await bob.send("DELETE", `/v1/account/keys/${key.accessKey}`)).status).toBe(204);
});

test("a signed request for a limited key cannot be replayed without its body", async () => {
  const body = JSON.stringify({ scope: { bucket: "bobs", access: "read" } });
  const request = { endpoint: `${bob.origin}/v1/account`, bucket: "keys", method: "POST" };
  const { path, headers } = signRequest(
    { ...request, nowMs: Date.now(), headers: {}, payload: sha256Hex(body) },
    keyPairOf("bob"),
  );
  const stranger = new CookieClient(bob.origin);
  expect((await stranger.send("POST", path, undefined, headers)).status).toBe(403);
  const { json: key } = await stranger.send("POST", path, JSON.parse(body), headers);
  expect((await bob.send("DELETE", `/v1/account/keys/${key.accessKey}`)).status).toBe(204);
});

test("presigned URLs allow only the user's own buckets", async () => {
  await signingClient(cluster.info.s3.endpoint, "root").send("PUT", "/secrets");
  const presign = (body: object) => bob.send("POST", "/v1/s3/presigned-urls", body);
  const { url } = (await presign({ method: "GET", bucket: "secrets" })).json;
  expect((await bob.send("GET", url.slice(bob.origin.length))).status).toBe(403);
  expect((await presign({ method: "GET", bucket: "secrets", user: "root" })).status).toBe(403);
  expect((await presign({ method: "PUT", bucket: "unlogged" })).status).toBe(400);
  expect((await bob.send("GET", "/v1/buckets/secrets")).status).toBe(403);
  expect((await bob.send("GET", "/v1/buckets/secrets/options")).status).toBe(403);
  const stream = bob.open("GET", "/v1/events");
  stream.request.end();
  const response = await stream.response;
  expect(`${await once(response, "data")}`).toMatch(/^event: heartbeat\ndata: \{\}/);
  response.destroy();
});

test("a policy ends a key's access, and applies when an admin acts as its user", async () => {
  const policy = identityPolicyJson({ Action: "s3:GetObject" });
  await admin.send("POST", "/v1/users", { name: "erin", role: "admin", ...keyPairOf("erin") });
  const erin = await signIn("erin");
  const statusOf = async () =>
    (await erin.send("POST", "/v1/s3/presigned-urls", { method: "GET" })).status;
  expect(await statusOf()).toBe(200);
  expect((await admin.send("PUT", "/v1/users/erin/policy", { policy })).status).toBe(400);
  const changed = await admin.send("PUT", "/v1/users/erin/keys/erin/policy", { policy });
  expect(changed.json.keys).toMatchObject([{ policy }]);
  await expect.poll(statusOf, POLL).toBe(403);
  expect((await erin.signIn(keyPairOf("erin"))).json.message).toContain("has a policy");
  const signer = signingClient(cluster.info.dashboard, "erin");
  expect((await signer.get("/v1/users")).text).toContain("has a policy");

  const presign = () =>
    admin.send("POST", "/v1/s3/presigned-urls", { method: "GET", user: "erin", shareSeconds: 900 });
  // The user has only a scoped key, so this URL has temporary credentials.
  const { url } = (await presign()).json;
  await admin.send("POST", "/v1/users/erin/keys", keyPairOf("erin2"));
  await expect.poll(async () => (await fetch(url)).status, POLL).toBe(200);
  await admin.send("PATCH", "/v1/users/erin", { role: "user" });
  await admin.send("PUT", "/v1/users/erin/policy", { policy });
  await expect.poll(async () => (await fetch(url)).status, POLL).toBe(403);
  const second = signingClient(cluster.info.dashboard, "erin2");
  await expect
    .poll(async () => (await second.get("/v1/buckets/a")).text, POLL)
    .toContain("has a policy");
});

test("a session is valid on every monitor, and survives a restart", async () => {
  const { origin } = admin;
  const { dashboards } = (await admin.send("GET", "/v1/session")).json;
  expect(dashboards).toHaveLength(3);
  for (const { url } of dashboards) {
    admin.origin = url;
    expect(await listUsers()).toContain("root");
  }
  admin.origin = origin;
  const pid = await cluster.pidOf("mon.1");
  process.kill(pid, "SIGKILL");
  await expect.poll(() => cluster.pidOf("mon.1"), POLL).not.toBe(pid);
  await expect.poll(listUsers, POLL).toContain("root");
});

test("sign-in attempts are rate-limited", async () => {
  const client = new CookieClient(cluster.info.dashboard);
  const statuses = new Set<number | undefined>();
  for (let attempt = 0; attempt < 25; attempt++) {
    statuses.add(
      (await client.signIn({ accessKey: "root", secretKey: `guess-${attempt}` })).status,
    );
  }
  expect([...statuses]).toEqual([403, 429]);
  expect((await client.signIn(keyPairOf("root"))).status).toBe(429);
});

test("clients behind a trusted proxy have separate sign-in limits", async () => {
  const client = new CookieClient(cluster.info.dashboard);
  const attempt = async (address: string) =>
    (await client.send("POST", "/v1/session", { token: "guess" }, { "x-forwarded-for": address }))
      .status;
  const exhaust = async (suffix: string) => {
    const attempts = Array.from({ length: 45 }, (_, index) => `192.0.2.${index}${suffix}`);
    expect(await Promise.all(attempts.map(attempt))).toContain(429);
  };
  await exhaust("");
  await cluster.kelp("config", "set", "gateway", "trusted-proxies", "127.0.0.1");
  await expect.poll(() => attempt("198.51.100.1"), POLL).toBe(403);
  await exhaust(", 198.51.100.1");
  expect(await attempt("198.51.100.2")).toBe(403);
});
