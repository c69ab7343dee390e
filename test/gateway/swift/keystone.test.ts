import { expect, test } from "vitest";
import { Secret } from "../../../cluster/config/config-value.ts";
import { parseKeystoneConfig } from "../../../gateway/swift/keystone-config.ts";
import { callerTo } from "../http/assembled-gateway.ts";
import { startFixture } from "../s3/handlers/gateway-fixture.ts";
import { CONFIG_TEXT, FakeKeystone, tokenBody } from "./fake-keystone.ts";
import { logIn, statusOf, swiftCaller } from "./swift-caller.ts";

const [PROJECT, OTHER] = ["a".repeat(32), "b".repeat(32)] as const;
const ACCOUNT = `AUTH_${PROJECT}`;

function start() {
  const fixture = startFixture();
  const keystone = new FakeKeystone();
  keystone.tokens
    .set("operator", tokenBody(PROJECT, "u1", ["member"]))
    .set("reader", tokenBody(PROJECT, "u2", ["reader"]))
    .set("stranger", tokenBody(OTHER, "u3", ["member", "reader"]))
    .set("reseller", tokenBody(OTHER, "u4", ["ResellerAdmin"]));
  const gateway = fixture.startGateway(fixture.clock, keystone);
  const as = (token: string, account = ACCOUNT) => swiftCaller(gateway, { account, token });
  return { fixture, keystone, gateway, as };
}

test("operators own their project's account, and others need an ACL", async () => {
  const { as } = start();
  expect(await statusOf(as("operator").put("/box"))).toBe(201);
  expect(await statusOf(as("reader").put("/other"))).toBe(403);
  const expected = {
    "": "403 403",
    Reader: "204 403",
    [`${OTHER}:u3`]: "403 204",
    "*:u2": "204 403",
    "*:*": "204 204",
  };
  for (const [acl, statuses] of Object.entries(expected)) {
    await as("operator").post("/box", "", { "x-container-read": acl });
    const found = await Promise.all(
      ["reader", "stranger"].map((token) => statusOf(as(token).get("/box"))),
    );
    expect(found.join(" "), acl).toBe(statuses);
  }
});

test("only a reseller admin sets an account's quota", async () => {
  const { as } = start();
  const quota = { "x-account-meta-quota-bytes": "3" };
  await as("operator").put("/box");
  expect(await statusOf(as("operator").post("/", "", quota))).toBe(403);
  expect(await statusOf(as("reseller").post("/", "", quota))).toBe(204);
  expect(await statusOf(as("operator").put("/box/a", "123"))).toBe(201);
  expect(await statusOf(as("operator").put("/box/b", "4"))).toBe(413);
});

test("G13: projects and Kelp users cannot take over each other's accounts", async () => {
  const { fixture, keystone, gateway, as } = start();
  await as("operator").put("/box");
  fixture.changeUser("bob", { id: PROJECT });
  expect(await statusOf((await logIn(gateway, "bob", { account: ACCOUNT })).get("/box"))).toBe(403);
  expect(await statusOf(as("operator", `AUTH_$${PROJECT}`).get("/"))).toBe(403);
  expect(await statusOf(as("reseller", "AUTH_alice").get("/"))).toBe(403);
  fixture.changeUser("alice", { id: "acme$acme", tenant: "acme" });
  keystone.tokens.set("named", tokenBody("acme", "u1", ["member"]));
  expect(await statusOf(as("named", "AUTH_acme$acme").get("/"))).toBe(401);
});

test("a Kelp user with the project's owner ID has S3 keys to it, and can suspend it", async () => {
  const { fixture, gateway, as } = start();
  await as("operator").put("/box");
  await as("operator").put("/box/a", "a");
  const keys = [{ accessKey: "key", secretKey: new Secret("key"), createdMs: 0 }];
  const user = { id: `${PROJECT}$${PROJECT}`, tenant: PROJECT, keys };
  fixture.changeUser("alice", user);
  expect((await callerTo(gateway, "key").get("/box/a")).text).toBe("a");
  fixture.changeUser("bob", { ...user, isSuspended: true });
  expect(await statusOf(as("operator").get("/box/a"))).toBe(403);
});

test("caches valid and invalid tokens, and renews its own", async () => {
  const { fixture, keystone, as } = start();
  const head = (token: string) => statusOf(as(token).head("/"));
  expect(await Promise.all(["operator", "operator", "bad"].map(head))).toEqual([204, 204, 401]);
  keystone.tokens.delete("operator");
  expect([await head("operator"), await head("bad")]).toEqual([204, 401]);
  expect(keystone.requests.splice(0)).toEqual(["POST", "GET", "GET"]);
  fixture.clock.advance(60_000);
  keystone.serviceToken = "renewed";
  expect(await head("operator")).toBe(401);
  expect(keystone.requests).toEqual(["GET", "POST", "GET"]);
});

test.each([
  ["has expired", { expires_at: "1970-01-01T00:00:00Z" }, 401],
  ["has no project", { project: undefined }, 401],
  ["has access rules", { application_credential: { access_rules: [] } }, 401],
  ["has no user", { user: null }, 503],
  ["is too large", { padding: "x".repeat(1 << 20) }, 503],
])("refuses a token that %s", async (_, fields, status) => {
  const { keystone, as } = start();
  keystone.tokens.set("odd", tokenBody(PROJECT, "u1", ["member"], fields));
  expect(await statusOf(as("odd").head("/"))).toBe(status);
});

test("responds with 503 while Keystone is down, and TempAuth keeps working", async () => {
  const { fixture, keystone, gateway, as } = start();
  keystone.state = "hanging";
  const waiting = Array.from({ length: 3 }, (_, index) => statusOf(as(`token${index}`).head("/")));
  expect(await statusOf((await logIn(gateway, "alice")).head("/"))).toBe(204);
  fixture.clock.advance(5_000);
  expect(new Set(await Promise.all(waiting))).toEqual(new Set([503]));
  keystone.state = "refusing logins";
  fixture.clock.advance(5_000);
  for (const token of ["operator", "reader"]) expect(await statusOf(as(token).head("/"))).toBe(503);
  expect(keystone.requests).toEqual(["POST", "POST"]);
  keystone.state = "up";
  fixture.clock.advance(5_000);
  expect(await statusOf(as("operator").head("/"))).toBe(204);
});

test.each([
  [{ password: "inline" }, 'unknown field "password"'],
  [{ user: undefined }, '"user" must be'],
  [{ url: "keystone:5000" }, '"url" must be'],
  [{ operatorRoles: "admin" }, '"operatorRoles" must be'],
  [{ cacheSeconds: -1 }, '"cacheSeconds" must be'],
])("rejects the configuration %j", (fields, message) => {
  const text = JSON.stringify({ ...JSON.parse(CONFIG_TEXT), ...fields });
  expect(() => parseKeystoneConfig(text)).toThrow(message);
});

test("G13: names in an ACL match only in the account's domain, and never match an ID", async () => {
  const { keystone, as } = start();
  const named = (name: string, domain: string) => ({
    id: "c".repeat(32),
    name,
    domain: { id: domain },
  });
  const namesakes = {
    user: { user: named("user-u3", "foreign") },
    project: { project: named("project-b", "foreign") },
    id: { project: named(OTHER, "default") },
  };
  const acl = { "x-container-read": `project-b:user-u3,${OTHER}:u9` };
  expect(await statusOf(as("reseller").put("/box", "", acl))).toBe(400);
  await as("operator").put("/box", "", acl);
  expect(await statusOf(as("stranger").get("/box"))).toBe(204);
  for (const [token, fields] of Object.entries(namesakes)) {
    keystone.tokens.set(token, tokenBody(OTHER, token === "id" ? "u9" : "u3", ["member"], fields));
    expect(await statusOf(as(token).get("/box")), token).toBe(403);
  }
});

test.each(["bytes", "count"])(
  "X-Account-Quota-%s sets, shows and removes the quota",
  async (unit) => {
    const { as } = start();
    const [operator, reseller] = [as("operator"), as("reseller")];
    const name = `account-quota-${unit}`;
    await operator.put("/box");
    for (const header of [`x-${name}`, `x-remove-${name}`, `x-remove-${name}-policy-standard`])
      expect(await statusOf(operator.post("/", "", { [header]: "1" }))).toBe(403);
    for (const headers of [{ [`x-${name}`]: "many" }, { [`x-${name}-policy-standard`]: "1" }])
      expect(await statusOf(reseller.post("/", "", headers))).toBe(400);
    await reseller.post("/", "", { [`x-${name}`]: "0" });
    expect((await operator.head("/")).headers[`x-${name}`]).toBe("0");
    expect(await statusOf(operator.put("/box/a", "a"))).toBe(413);
    await reseller.post("/", "", { [`x-remove-${name}`]: "1" });
    expect(await statusOf(operator.put("/box/a", "a"))).toBe(201);
  },
);

test("an account shows its domain to the tokens of its project", async () => {
  const { as } = start();
  const name = "x-account-project-domain-id";
  expect((await as("operator").head("/")).headers[name]).toBe("default");
  expect((await as("reseller").head("/")).headers[name]).toBeUndefined();
});
