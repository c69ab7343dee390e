/** Bucket grants and the key that reads all buckets, through S3 and Swift (invariants G22, G23). */
import { describe, expect, test, vi } from "vitest";
import { Secret } from "../../../../cluster/config/config-value.ts";
import { encode } from "../../../../cluster/wire/codec.ts";
import { formatAccessPolicy } from "../../../../gateway/s3/access/grants.ts";
import {
  type BucketGrant,
  type GrantRecipient,
  groupGranteeId,
  storedGrants,
  userGranteeId,
} from "../../../../gateway/store/bucket-grants.ts";
import { omapEntriesOf } from "../../../../gateway/store/operation.ts";
import { slowCallerTo } from "../../http/assembled-gateway.ts";
import { logIn, statusOf } from "../../swift/swift-caller.ts";
import { customerKeyHeaders } from "../handlers/customer-key.ts";
import {
  ENABLE_VERSIONING,
  type GatewayFixture,
  startBucket,
} from "../handlers/gateway-fixture.ts";
import { type S3Caller, startOnePartUpload } from "../handlers/s3-caller.ts";

const TO_BOB: BucketGrant = {
  type: "user",
  name: "bob",
  granteeId: userGranteeId({ id: "bob" }),
  access: "write",
  prefix: "",
};
const TO_STAFF = { type: "group", name: "staff", granteeId: groupGranteeId("staff") } as const;
const BOBS_KEY = { accessKey: "bob", secretKey: new Secret("bob"), createdMs: 0 };

async function setGrants(
  { buckets }: GatewayFixture["gateway"],
  ...grants: Partial<BucketGrant>[]
) {
  const value = encode(
    storedGrants,
    grants.map((grant) => ({ ...TO_BOB, ...grant })),
  );
  await buckets.set(await buckets.get({ tenant: "", name: "bucket" }), "grants", value);
}

async function share(...grants: Partial<BucketGrant>[]) {
  const fixture = await startBucket("key", "bob/key");
  const { gateway } = fixture;
  await setGrants(gateway, ...grants);
  return { fixture, gateway, alice: fixture.caller(), bob: fixture.caller("bob") };
}

function policy(Effect: string, Action: string, more: object = { Principal: "*" }): string {
  return JSON.stringify({ Statement: { Effect, Action, Resource: "*", ...more } });
}

async function listBuckets(caller: S3Caller) {
  return (await caller.get("/")).all("Name");
}

/** Returns the buckets that the dashboard shows to a user. */
async function listVisible({ buckets }: GatewayFixture["gateway"], user: GrantRecipient) {
  const names: string[] = [];
  for await (const { name } of buckets.listVisibleTo(user)) names.push(name);
  return names;
}

test.each([
  ["read", 403],
  ["write", 204],
] as const)("a %s grant applies over S3 and Swift", async (access, deletion) => {
  const { gateway, bob } = await share({ access });
  for (const [caller, key] of [
    [bob, "key"],
    [await logIn(gateway, "bob"), "bob/key"],
  ] as const) {
    expect((await caller.get("/bucket")).text).toContain(key);
    expect((await caller.get(`/bucket/${key}`)).text).toBe(key);
    expect(await statusOf(caller.get("/bucket/missing"))).toBe(404);
    expect((await statusOf(caller.put("/bucket/new"))) < 300).toBe(access === "write");
    expect(await statusOf(caller.delete(`/bucket/${key}`))).toBe(deletion);
  }
});

test.each(["docs/", "*", "?", `\${aws:username}/`, `\${`])(
  "the prefix %s is literal, and limits listings",
  async (prefix) => {
    const { bob } = await share({ prefix });
    const encoded = encodeURIComponent(prefix).replace("*", "%2A");
    expect(await statusOf(bob.put(`/bucket/${encoded.replace("%2F", "/")}new`))).toBe(200);
    expect((await bob.get(`/bucket?prefix=${encoded}`)).all("Key")).toEqual([`${prefix}new`]);
    for (const path of [
      "",
      "?prefix=",
      "?prefix=bob",
      "?versions",
      "?uploads",
      "/bob/key",
      "/missing",
    ])
      expect(await statusOf(bob.get(`/bucket${path}`)), path).toBe(403);
    expect(await statusOf(bob.put("/bucket/bob/key"))).toBe(403);
  },
);

test("uploads under a grant belong to the bucket's owner", async () => {
  const { gateway, alice, bob } = await share({});
  await bob.put("/bucket/put", "key", { "x-amz-acl": "private" });
  await bob.put("/bucket/copy", "", { "x-amz-copy-source": "/bucket/key" });
  const { path, completion } = await startOnePartUpload(bob, "/bucket/parts", { body: "key" });
  await bob.post(path, completion);
  await setGrants(gateway);
  for (const key of ["put", "copy", "parts"]) {
    expect((await alice.get(`/bucket/${key}`)).text).toBe("key");
    expect(await statusOf(bob.get(`/bucket/${key}`))).toBe(403);
  }
});

test("the bucket's owner can read an upload that a handwritten policy allowed", async () => {
  const { alice, bob } = await share();
  await alice.put("/bucket?policy", policy("Allow", "s3:PutObject"));
  await bob.put("/bucket/new", "data");
  expect((await alice.get("/bucket/new")).text).toBe("data");
  expect(await statusOf(alice.get("/bucket/new?tagging"))).toBe(200);
});

test("a write grant changes no ACL, setting, lock or old version", async () => {
  const { alice, bob } = await share({});
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await alice.put(
    "/bucket?object-lock",
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>",
  );
  const { versionId } = await bob.put("/bucket/new", "data");
  const retention =
    "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2999-01-01T00:00:00Z</RetainUntilDate></Retention>";
  const responses = await Promise.all([
    ...["acl", "policy", "versioning", "lifecycle", "object-lock"].map((name) =>
      bob.put(`/bucket?${name}`),
    ),
    bob.put("/bucket/new?acl", "", { "x-amz-acl": "public-read" }),
    bob.put("/bucket/new?retention", retention),
    bob.delete("/bucket/new?tagging"),
    bob.delete(`/bucket/new?versionId=${versionId}`),
    ...[
      { "x-amz-acl": "public-read" },
      { "x-amz-grant-read": "id=bob" },
      { "x-amz-object-lock-legal-hold": "ON" },
      customerKeyHeaders("secret"),
    ].flatMap((headers) => [
      bob.put("/bucket/other", "", headers),
      bob.post("/bucket/other?uploads", "", headers),
    ]),
  ]);
  expect(responses.map(({ outcome }) => outcome)).toEqual(responses.map(() => "403 AccessDenied"));
});

test("a key with write access can tag its uploads, but cannot change existing tags", async () => {
  const { fixture, bob } = await share({});
  const scope = { access: "write", prefix: "bob/" } as const;
  const keyPolicy = formatAccessPolicy({ tenant: "", name: "bucket" }, scope);
  fixture.changeUser("bob", { keys: [{ ...BOBS_KEY, policy: keyPolicy }] });
  const tagged = { "x-amz-tagging": "a=b" };
  await bob.put("/bucket/bob/new", "data", tagged);
  await bob.put("/bucket/bob/copy", "", { "x-amz-copy-source": "bucket/bob/new" });
  expect(await statusOf(bob.post("/bucket/bob/new?uploads", "", tagged))).toBe(200);
  expect(await statusOf(bob.put("/bucket/outside", "data", tagged))).toBe(403);
  const noTags = "<Tagging><TagSet/></Tagging>";
  expect(await statusOf(bob.put("/bucket/bob/copy?tagging", noTags))).toBe(403);
  expect((await bob.get("/bucket/bob/copy?tagging")).all("Value")).toEqual(["b"]);
});

test("a Deny, a user policy and a key policy each override a grant", async () => {
  const { fixture, alice, bob } = await share({});
  const readOnly = policy("Allow", "s3:GetObject", {});
  for (const changes of [
    { policy: readOnly },
    { policy: undefined, keys: [{ ...BOBS_KEY, policy: readOnly }] },
  ]) {
    fixture.changeUser("bob", changes);
    expect(await statusOf(bob.get("/bucket/key"))).toBe(200);
    expect(await statusOf(bob.put("/bucket/key"))).toBe(403);
  }
  await alice.put("/bucket?policy", policy("Deny", "s3:GetObject"));
  expect(await statusOf(bob.get("/bucket/key"))).toBe(403);
});

test("a later user with the same ID inherits nothing", async () => {
  const { fixture, bob } = await share({});
  fixture.changeUser("bob", { createdMs: 1 });
  expect(await statusOf(bob.get("/bucket/key"))).toBe(403);
  expect(await listVisible(fixture.gateway, { id: "bob", createdMs: 1 })).toEqual([]);
});

test.each<[string, (fixture: GatewayFixture) => Promise<void>]>([
  ["its grant is revoked", (fixture) => setGrants(fixture.startGateway())],
  ["its user leaves the group", async (fixture) => fixture.changeUser("bob", { groups: [] })],
])("an upload in flight fails if %s", async (_, revoke) => {
  const { fixture, gateway, bob } = await share(TO_STAFF);
  fixture.changeUser("bob", { groups: ["staff"] });
  expect(await statusOf(bob.put("/bucket/new", "data"))).toBe(200);
  const slow = slowCallerTo(gateway, "bob", () => revoke(fixture));
  expect(await statusOf(slow.put("/bucket/new", "data"))).toBe(403);
});

test("a grant does not change the recipient's ListBuckets", async () => {
  const { bob } = await share({});
  await bob.put("/own");
  expect(await listBuckets(bob)).toEqual(["own"]);
});

test("a shared bucket is visible once, until its grants or the bucket are gone", async () => {
  const { fixture, gateway, alice, bob } = await share({}, TO_STAFF, {
    granteeId: userGranteeId({ id: "acme$carol" }),
  });
  const recipients = [{ id: "bob", groups: ["staff"] }, { id: "acme$carol" }];
  const listAll = () => Promise.all(recipients.map((user) => listVisible(gateway, user)));
  await bob.put("/own");
  expect(await listAll()).toEqual([["own", "bucket"], ["bucket"]]);
  const carol = fixture.caller("carol");
  expect((await carol.get("/%3Abucket/key")).text).toBe("key");
  fixture.cluster.isFull = true;
  await setGrants(gateway, TO_STAFF);
  fixture.cluster.isFull = false;
  expect(await listAll()).toEqual([["own", "bucket"], []]);
  for (const path of ["/bucket/key", "/bucket/bob/key", "/bucket"]) await alice.delete(path);
  await alice.put("/bucket");
  expect(await listAll()).toEqual([["own"], []]);
});

test("listing shared buckets reads no entry of an unrelated bucket", async () => {
  const { gateway, alice } = await share({}, TO_STAFF);
  await alice.put("/unrelated");
  const operate = vi.spyOn(gateway.client, "operate");
  await listVisible(gateway, { id: "bob" });
  const steps = operate.mock.settledResults.flatMap(({ value }) => value.results ?? []);
  expect(steps.flatMap(omapEntriesOf)).toHaveLength(1);
});

describe("a key that reads all buckets", () => {
  async function start() {
    const started = await share();
    await started.bob.put("/own");
    await started.fixture.caller("carol").put("/bucket");
    started.fixture.changeUser("bob", { keys: [{ ...BOBS_KEY, readsAllBuckets: true }] });
    return started;
  }

  test("a page of buckets reads only its part of the catalog", async () => {
    const { gateway, bob } = await start();
    const listAll = gateway.buckets.listAll.bind(gateway.buckets);
    let readCount = 0;
    gateway.buckets.listAll = async function* (after) {
      for await (const bucket of listAll(after)) {
        readCount += 1;
        yield bucket;
      }
    };
    let token = "";
    for (const name of ["acme:bucket", "bucket", "own"]) {
      const page = await bob.get(`/?max-buckets=1&continuation-token=${token}`);
      expect(page.all("Name")).toEqual([name]);
      token = page.one("ContinuationToken");
    }
    expect([token, readCount]).toEqual(["", 2 + 2 + 1]);
  });

  test("lists every tenant's buckets, and reads unless a policy denies it", async () => {
    const { gateway, alice, bob } = await start();
    expect(await listBuckets(bob)).toEqual(["acme:bucket", "bucket", "own"]);
    expect((await bob.get("/bucket/key")).text).toBe("key");
    expect((await (await logIn(gateway, "bob")).get("/bucket/key")).text).toBe("key");
    await alice.put("/bucket?policy", policy("Deny", "s3:GetObject"));
    expect(await statusOf(bob.get("/bucket/key"))).toBe(403);
  });

  test("writes nothing, even to its user's buckets", async () => {
    const { gateway, bob } = await start();
    const swift = await logIn(gateway, "bob", { account: "AUTH_bob" });
    const responses = await Promise.all([
      ...["/new", "/own/key", "/own?policy", "/bucket/key"].map((path) => bob.put(path)),
      bob.delete("/bucket/key"),
      bob.delete("/own"),
      swift.put("/own/key"),
      swift.post("", "", { "x-account-meta-temp-url-key": "secret" }),
    ]);
    expect(responses.map(({ status }) => status)).toEqual(responses.map(() => 403));
  });
});
