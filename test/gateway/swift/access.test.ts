import { describe, expect, test } from "vitest";
import { Secret } from "../../../cluster/config/config-value.ts";
import type { GatewayFixture } from "../s3/handlers/gateway-fixture.ts";
import {
  logIn,
  requestToken,
  startContainer,
  statusOf,
  swiftCaller,
  tempUrl,
} from "./swift-caller.ts";

const PUBLIC = { "x-container-read": ".r:*,.rlistings" };

function policy(Effect: string, Action: string, Resource: string, more: object = {}): string {
  const Statement = { Effect, Action, Resource: `arn:aws:s3:::${Resource}`, ...more };
  return JSON.stringify({ Version: "2012-10-17", Statement });
}

function deny(action: string, resource: string, Condition?: object): string {
  return policy("Deny", action, resource, { Principal: "*", Condition });
}

function setKey(fixture: GatewayFixture, secret: string, keyPolicy?: string): void {
  const key = {
    accessKey: "alice",
    secretKey: new Secret(secret),
    createdMs: 0,
    policy: keyPolicy,
  };
  fixture.changeUser("alice", { keys: [key] });
}

describe("TempAuth", () => {
  test("exchanges a key pair for a token that every gateway accepts until it expires", async () => {
    const { fixture } = await startContainer();
    const { headers } = await requestToken(fixture.gateway, "carol:carol", "carol");
    expect(headers["x-storage-url"]).toBe("http://s3.test/v1/AUTH_acme%24carol");
    const token = headers["x-auth-token"];
    const carol = swiftCaller(fixture.startGateway(), { account: "AUTH_acme%24carol", token });
    expect(await statusOf(carol.put("/box"))).toBe(201);
    fixture.clock.advance(86_400_000);
    expect(await statusOf(carol.head("/box"))).toBe(401);
  });

  test("rejects wrong credentials and altered tokens", async () => {
    const { gateway } = (await startContainer()).fixture;
    expect(await statusOf(requestToken(gateway, "alice", "bob"))).toBe(401);
    expect(await statusOf(requestToken(gateway, "bob:alice", "alice"))).toBe(401);
    expect(await statusOf(requestToken(gateway, "nobody"))).toBe(401);
    const { "x-auth-token": valid = "" } = (await requestToken(gateway, "bob")).headers;
    const [key, expires, mac] = valid.split(".");
    const alicesKey = `AUTH_tk${Buffer.from("alice").toString("base64url")}`;
    for (const token of [
      `${alicesKey}.${expires}.${mac}`,
      `${key}.9${expires}.${mac}`,
      "AUTH_tk",
      "x",
    ]) {
      const caller = swiftCaller(gateway, { account: "AUTH_alice", token });
      expect(await statusOf(caller.head("/")), token).toBe(401);
    }
  });
});

test("container ACLs grant reads, listings and writes separately", async () => {
  const { alice, bob, anonymous } = await startContainer("a");
  const probe = async (acl: Record<string, string>, caller = bob, headers = {}) => {
    await alice.post("/box", "", { "x-container-read": "", "x-container-write": "", ...acl });
    const reads = ["/box/a", "/box/missing", "/box"].map((path) => caller.get(path, headers));
    return (await Promise.all([...reads, caller.put("/box/new", "x")].map(statusOf))).join(" ");
  };
  expect(await probe({})).toBe("403 403 403 403");
  expect(await probe({ "x-container-read": "bob" })).toBe("200 404 200 403");
  expect(await probe({ "x-container-write": "AUTH_bob" })).toBe("403 403 403 201");
  expect(await probe({ "x-container-read": ".r:*" }, anonymous)).toBe("200 404 401 401");
  expect(await probe(PUBLIC, anonymous)).toBe("200 404 200 401");
  expect((await anonymous.head("/box")).headers).not.toHaveProperty("x-container-read");
  const site = { "x-container-read": ".referrer:*.a.test, .r:-bad.a.test" };
  expect(await probe(site, anonymous, { referer: "http://www.a.test/" })).toBe("200 404 401 401");
  expect(await probe(site, anonymous, { referer: "http://bad.a.test/" })).toBe("401 401 401 401");
  expect(await statusOf(alice.post("/box", "", { "x-container-write": ".r:*" }))).toBe(400);
  expect(await statusOf(bob.get("/missing"))).toBe(403);
  expect(await statusOf(bob.get("/"))).toBe(403);
  expect((await alice.get("/box/new")).text).toBe("x");
});

describe("G13: Swift cannot bypass", () => {
  test("a Deny in the bucket policy", async () => {
    const { alice, anonymous, s3 } = await startContainer("a");
    await alice.post("/box", "", { ...PUBLIC, "x-container-meta-temp-url-key": "secret" });
    await alice.put("/box/static?multipart-manifest=put", '[{"path":"/box/a"}]');
    await alice.put("/box/dynamic", "", { "x-object-manifest": "box/a" });
    await s3.put("/box?policy", deny("s3:GetObject", "box/a"));
    const responses = [
      ...["/box/a", "/box/static", "/box/dynamic"].map((path) => alice.get(path)),
      alice.put("/box/b", "", { "x-copy-from": "box/a" }),
      anonymous.get(tempUrl("GET", "/box/a")),
      anonymous.get("/box/a"),
    ];
    expect(await Promise.all(responses.map(statusOf))).toEqual([403, 409, 409, 403, 403, 401]);
  });

  test("the conditions of a policy", async () => {
    const { alice, s3 } = await startContainer("a");
    await s3.put(
      "/box?policy",
      deny("s3:ListBucket", "box", { StringNotLike: { "s3:prefix": "p/*" } }),
    );
    expect(await statusOf(alice.get("/box?prefix=p/"))).toBe(204);
    expect(await statusOf(alice.get("/box?prefix=p/&path="))).toBe(403);
    await s3.put(
      "/box?policy",
      deny("s3:PutObject", "box/*", { Null: { "s3:if-none-match": true } }),
    );
    expect(await statusOf(alice.put("/box/b", "", { "if-none-match": "*" }))).toBe(201);
    expect(await statusOf(alice.post("/box/a"))).toBe(403);
    expect(await statusOf(alice.post("/box/a", "", { "if-none-match": "*" }))).toBe(400);
  });

  test("the public access block and BucketOwnerEnforced", async () => {
    const { alice, bob, anonymous, s3 } = await startContainer("a");
    await alice.post("/box", "", { "x-container-read": ".r:*,bob" });
    expect((await s3.get("/box?policyStatus")).one("IsPublic")).toBe("true");
    const flags =
      "<BlockPublicAcls>true</BlockPublicAcls><IgnorePublicAcls>true</IgnorePublicAcls>";
    const root = "PublicAccessBlockConfiguration";
    await s3.put("/box?publicAccessBlock", `<${root}>${flags}</${root}>`);
    expect((await s3.get("/box?policyStatus")).one("IsPublic")).toBe("false");
    expect(await statusOf(anonymous.get("/box/a"))).toBe(401);
    expect(await statusOf(bob.get("/box/a"))).toBe(200);
    expect(await statusOf(alice.post("/box", "", { "x-container-read": ".r:a.test" }))).toBe(403);
    const rule = "<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>";
    await s3.put("/box?ownershipControls", `<OwnershipControls>${rule}</OwnershipControls>`);
    expect(await statusOf(bob.get("/box/a"))).toBe(403);
    expect(await statusOf(alice.post("/box", "", { "x-container-read": "bob" }))).toBe(400);
  });

  test("the ownership of another user's object", async () => {
    const { fixture, alice, anonymous, s3 } = await startContainer();
    await s3.put("/box?acl", "", { "x-amz-grant-write": "id=bob" });
    await fixture.caller("bob").put("/box/bobs", "private");
    await alice.post("/box", "", PUBLIC);
    expect(await statusOf(anonymous.get("/box/bobs"))).toBe(401);
    expect(await statusOf(alice.get("/box/bobs"))).toBe(200);
  });

  test("the policy of an access key", async () => {
    const { fixture, alice } = await startContainer("a");
    await alice.put("/vault");
    await alice.put("/vault/a", "classified");
    await alice.put("/box/large", "", { "x-object-manifest": "vault/" });
    await alice.post("/box", "", { "x-container-meta-temp-url-key": "secret" });
    setKey(fixture, "alice", policy("Allow", "s3:*", "box*"));
    expect((await alice.get("/box/a")).text).toBe("a");
    expect((await alice.head("/box")).headers).not.toHaveProperty("x-container-meta-temp-url-key");
    const attempts = [
      alice.get("/"),
      alice.put("/new"),
      alice.get("/vault/a"),
      alice.get("/box/large"),
      alice.put("/box/b", "", { "x-copy-from": "vault/a" }),
      alice.put("/box/b", "", { "x-object-manifest": "vault/" }),
      alice.post("/", "", { "x-account-meta-temp-url-key": "mine" }),
      alice.post("/box", "", { "x-container-meta-temp-url-key": "mine" }),
      alice.post("/box", "", PUBLIC),
      alice.post("/box", "", { "x-versions-location": "vault" }),
    ];
    expect(await Promise.all(attempts.map(statusOf))).toEqual(attempts.map(() => 403));
    const manifest = await alice.put("/box/b?multipart-manifest=put", '[{"path":"/vault/a"}]');
    expect(manifest.text).toContain("403 Forbidden");
    expect((await alice.post("/?bulk-delete", "vault/a")).text).toContain("403 Forbidden");
  });

  test("the permission to read segments, by copying a manifest through S3", async () => {
    const { fixture, alice, anonymous, s3 } = await startContainer("secret");
    await alice.post("/", "", { "x-account-meta-temp-url-key": "secret" });
    await alice.put("/box/pub/large", "", { "x-object-manifest": "box/secret" });
    setKey(fixture, "alice", policy("Allow", "s3:*", "box/pub/*"));
    expect(await statusOf(s3.put("/box/pub/a", "", { "x-amz-copy-source": "box/pub/large" }))).toBe(
      200,
    );
    expect((await anonymous.get(tempUrl("GET", "/box/pub/a"))).text).toBe("");
  });

  test("the permission to read segments, by writing a manifest for a temporary URL", async () => {
    const { fixture, alice, s3 } = await startContainer("secret", "p/1");
    await alice.put("/box/p/static?multipart-manifest=put", '[{"path":"/box/secret"}]');
    const putDynamic = (prefix: string) =>
      statusOf(alice.put("/box/p/a", "", { "x-object-manifest": `box/${prefix}` }));
    const Resource = ["box", "box/s", "box/p/*"].map((path) => `arn:aws:s3:::${path}`);
    setKey(fixture, "alice", policy("Allow", "s3:*", "", { Resource }));
    expect([await putDynamic("p/"), await putDynamic("s")]).toEqual([201, 403]);
    const attempts = [
      alice.put("/box/p/a?multipart-manifest=put", '[{"path":"/box/p/static"}]'),
      alice.put("/box/p/a?multipart-manifest=get", "", { "x-copy-from": "box/p/static" }),
    ];
    expect(await Promise.all(attempts.map(statusOf))).toEqual([403, 400]);
    await s3.put("/box?policy", deny("s3:GetObject", "box/p/1"));
    expect(await putDynamic("p/")).toBe(403);
  });

  test("the permission to delete, by setting an expiry time", async () => {
    const { alice, bob, s3 } = await startContainer("a");
    const expiry = { "x-delete-after": "1" };
    await alice.post("/box", "", { "x-container-write": "bob", "x-versions-enabled": "true" });
    expect(await statusOf(bob.post("/box/a", "", expiry))).toBe(403);
    await s3.put("/box?policy", deny("s3:DeleteObject", "box/*"));
    expect(await statusOf(alice.put("/box/a", "", expiry))).toBe(403);
  });

  test("object lock", async () => {
    const { alice, s3 } = await startContainer();
    await s3.put("/locked", "", { "x-amz-bucket-object-lock-enabled": "true" });
    const rule = "<DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention>";
    const content = `<ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>${rule}</Rule>`;
    await s3.put(
      "/locked?object-lock",
      `<ObjectLockConfiguration>${content}</ObjectLockConfiguration>`,
    );
    const path = `/locked/a?version-id=${(await alice.put("/locked/a", "a")).headers["x-object-version-id"]}`;
    expect(await statusOf(alice.delete(path))).toBe(403);
    expect(await statusOf(alice.post("/locked/a"))).toBe(403);
    expect(await statusOf(alice.put("/locked/b", "", { "x-delete-after": "1" }))).toBe(409);
    expect(await statusOf(alice.post("/locked", "", { "x-versions-enabled": "false" }))).toBe(409);
    expect(await statusOf(alice.delete("/locked/a"))).toBe(204);
    expect((await alice.get(path)).text).toBe("a");
  });

  const revocations: Record<string, [number, (fixture: GatewayFixture) => unknown]> = {
    "a replaced key": [401, (fixture) => setKey(fixture, "other")],
    "a suspension": [401, (fixture) => fixture.changeUser("alice", { isSuspended: true })],
    "a new key policy": [
      403,
      (fixture) => setKey(fixture, "alice", policy("Allow", "s3:Get*", "*")),
    ],
    "a new bucket policy": [
      403,
      (fixture) => fixture.newGatewayCaller().put("/box?policy", deny("s3:PutObject", "box/*")),
    ],
  };
  test.each(Object.entries(revocations))(
    "%s, by holding a PUT open",
    async (_, [status, revoke]) => {
      const { fixture, alice, anonymous } = await startContainer();
      await alice.post("/box", "", PUBLIC);
      const slow = await logIn(fixture.gateway, "alice", { beforeBody: () => revoke(fixture) });
      expect(await statusOf(slow.put("/box/a", "a"))).toBe(status);
      expect(await statusOf(alice.put("/box/a", "a"))).toBe(status);
      expect(await statusOf(anonymous.get("/box/a"))).toBe(404);
    },
  );
});

test("an ACL can name a TempAuth login", async () => {
  const { fixture, alice, bob } = await startContainer("a");
  await alice.post("/box", "", { "x-container-read": "carol:carol" });
  expect(await statusOf((await logIn(fixture.gateway, "carol")).get("/box/a"))).toBe(200);
  expect(await statusOf(bob.get("/box/a"))).toBe(403);
});

test.each([
  "nobody",
  "AUTH_nobody",
  "AUTH_",
  "*",
  "bob:carol",
  "project:user",
  "*:*",
  ".rlistings",
])("refuses the ACL %s, which cannot take effect", async (acl) => {
  const { alice, bob } = await startContainer();
  const headers = { "x-container-read": acl, "x-container-write": "bob" };
  for (const path of ["/box", "/new"])
    expect(await statusOf(alice.put(path, "", headers))).toBe(400);
  expect(await statusOf(alice.head("/new"))).toBe(404);
  expect(await statusOf(bob.put("/box/a"))).toBe(403);
});

test("a policy against presigned URLs covers temporary URLs", async () => {
  const { alice, anonymous, s3 } = await startContainer("a");
  await alice.post("/", "", { "x-account-meta-temp-url-key": "secret" });
  await s3.put(
    "/box?policy",
    deny("s3:*", "box/*", { StringEquals: { "s3:authType": "REST-QUERY-STRING" } }),
  );
  expect(await statusOf(anonymous.get(tempUrl("GET", "/box/a")))).toBe(403);
  expect(await statusOf(alice.get("/box/a"))).toBe(200);
});

test("with Swift turned off, only S3 and the health check respond", async () => {
  const {
    fixture: { gateway },
    alice,
    anonymous,
    s3,
  } = await startContainer("a");
  await alice.post("/box", "", { ...PUBLIC, "x-container-meta-temp-url-key": "secret" });
  const root = swiftCaller(gateway);
  const probe = async () => {
    const requests = [
      alice.get("/box/a"),
      anonymous.get("/box/a"),
      anonymous.get(tempUrl("GET", "/box/a")),
      requestToken(gateway, "alice"),
      root.get("/info"),
      root.send("OPTIONS", "/info"),
    ];
    return [...new Set(await Promise.all(requests.map(statusOf)))];
  };
  expect(await probe()).toEqual([200]);
  gateway.swift.isEnabled = () => false;
  expect(await probe()).toEqual([403]);
  expect(await statusOf(root.get("/healthcheck"))).toBe(200);
  expect((await s3.get("/box/a")).text).toBe("a");
});
