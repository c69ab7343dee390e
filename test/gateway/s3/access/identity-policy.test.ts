/** Policies of users and access keys, as S3 clients see them (invariant G16). */
import { describe, expect, test } from "vitest";
import { Secret } from "../../../../cluster/config/config-value.ts";
import { compactIdentityPolicy } from "../../../../gateway/s3/access/identity-policy.ts";
import { parseBucketPolicy } from "../../../../gateway/s3/access/policy.ts";
import { slowCallerTo } from "../../http/assembled-gateway.ts";
import { type GatewayFixture, startBucket } from "../handlers/gateway-fixture.ts";
import { identityPolicyJson, policyJson, variable } from "./fixture.ts";

const DENIED = "403 AccessDenied";
const ARN = "arn:aws:s3:::bucket";
const PUBLIC = { "x-amz-acl": "public-read" };

function restrict(fixture: GatewayFixture, ...statements: object[]) {
  fixture.changeUser("alice", { policy: identityPolicyJson(...statements) });
  return fixture.caller();
}

test("a request needs an Allow in both the user's and the key's policy", async () => {
  const fixture = await startBucket("a", "b", "c");
  const policy = identityPolicyJson({ NotResource: `${ARN}/a`, Resource: undefined });
  const key = { accessKey: "alice", secretKey: new Secret("alice"), createdMs: 0, policy };
  fixture.changeUser("alice", { keys: [key] });
  const alice = restrict(fixture, {}, { Effect: "Deny", Resource: `${ARN}/b` });
  const responses = await Promise.all(["a", "b", "c"].map((name) => alice.get(`/bucket/${name}`)));
  expect(responses.map(({ outcome }) => outcome)).toEqual([DENIED, DENIED, "200"]);
});

test("a policy grants nothing, and grants do not override it", async () => {
  const fixture = await startBucket("key");
  fixture.changeUser("bob", { policy: identityPolicyJson({ Action: "s3:GetObject" }) });
  const bob = fixture.caller("bob");
  expect((await bob.get("/bucket/key")).outcome).toBe(DENIED);
  await fixture.caller().put("/bucket?policy", policyJson({}));
  expect((await bob.get("/bucket/key")).outcome).toBe("200");
  expect((await bob.delete("/bucket/key")).outcome).toBe(DENIED);
});

test("an owner who may only read and write one prefix has no other route", async () => {
  const fixture = await startBucket("secret", "own/a");
  await fixture.caller().put("/bucket/own/tagged", "", { "x-amz-tagging": "k=v" });
  const Action = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"];
  const alice = restrict(fixture, { Action, Resource: `${ARN}/own/*` });
  const copy = (source: string) => ({ "x-amz-copy-source": `/bucket/${source}` });
  expect((await alice.put("/bucket/own/b", "", copy("own/a"))).outcome).toBe("200");
  const upload = (await alice.post("/bucket/own/c?uploads")).one("UploadId");
  for (const [method, path, body = "", headers = {}] of [
    ["GET", "/"],
    ["GET", "/?usage"],
    ["PUT", "/other"],
    ["GET", "/bucket"],
    ["PUT", "/bucket?policy", policyJson({})],
    ["DELETE", "/bucket?policy"],
    ["GET", "/bucket?replication"],
    ["GET", "/bucket/secret?torrent"],
    ["GET", "/bucket/secret"],
    ["GET", "/bucket/missing"],
    ["GET", "/bucket/own/missing"],
    ["PUT", "/bucket/own/b", "", copy("secret")],
    ["PUT", "/bucket/own/b", "", copy("missing")],
    ["PUT", "/bucket/own/b", "", copy("own/tagged")],
    ["PUT", `/bucket/own/c?uploadId=${upload}&partNumber=1`, "", copy("secret")],
    ["DELETE", `/bucket/own/c?uploadId=${upload}`],
    ["PUT", "/bucket/own/b", "", PUBLIC],
    ["PUT", "/bucket/own/b", "", { "x-amz-tagging": "k=v" }],
  ] as [string, string, string?, Record<string, string>?][]) {
    const { outcome } = await alice.send(method, path, body, headers);
    expect(outcome, `${method} ${path} ${JSON.stringify(headers)}`).toBe(DENIED);
  }
  const keys = ["secret", "own/a"].map((key) => `<Object><Key>${key}</Key></Object>`);
  const { text } = await alice.post("/bucket?delete", `<Delete>${keys.join("")}</Delete>`);
  expect(text).toContain("<Deleted><Key>own/a</Key>");
  expect(text).toContain("<Error><Key>secret</Key><Code>AccessDenied</Code>");
});

test("a missing key is reported only where the policy allows both listing and reading", async () => {
  const home = `${variable("aws:username")}/*`;
  const alice = restrict(
    await startBucket(),
    { Action: "s3:GetObject", NotResource: `${ARN}/alice/hidden`, Resource: undefined },
    { Action: "s3:ListBucket", Resource: ARN, Condition: { StringLike: { "s3:prefix": home } } },
  );
  expect((await alice.get("/bucket/alice/a")).outcome).toBe("404 NoSuchKey");
  expect((await alice.get("/bucket/alice/hidden")).outcome).toBe(DENIED);
  expect((await alice.get("/bucket/bob/a")).outcome).toBe(DENIED);
});

test("ListBuckets and CreateBucket need their actions, as do a new bucket's settings", async () => {
  const alice = restrict(
    await startBucket(),
    { Action: "s3:ListAllMyBuckets", Resource: "arn:aws:s3:::*" },
    { Action: "s3:CreateBucket", Resource: "arn:aws:s3:::app-*" },
  );
  expect((await alice.put("/app-1", "", { "x-amz-acl": "private" })).outcome).toBe("200");
  expect((await alice.put("/other")).outcome).toBe(DENIED);
  expect((await alice.put("/app-2", "", PUBLIC)).outcome).toBe(DENIED);
  const ownership = { "x-amz-object-ownership": "ObjectWriter" };
  expect((await alice.put("/app-2", "", ownership)).outcome).toBe(DENIED);
  expect((await alice.get("/")).all("Name")).toEqual(["app-1", "bucket"]);
});

test("a resource without a tenant does not match another tenant's bucket", async () => {
  const fixture = await startBucket("key");
  await fixture.caller("carol").put("/bucket", "", PUBLIC);
  const list = async (Resource: string) => {
    const alice = restrict(fixture, { Resource });
    return [(await alice.get("/bucket")).status, (await alice.get("/acme%3Abucket")).status];
  };
  expect(await list(ARN)).toEqual([200, 403]);
  expect(await list("arn:aws:s3::acme:bucket")).toEqual([403, 200]);
  expect(await list("arn:aws:s3::*:bucket")).toEqual([200, 200]);
});

test("a stored policy that does not parse denies everything", async () => {
  const fixture = await startBucket("key");
  const alice = restrict(fixture, {}, { Effect: "Deny", Action: "s3:FutureAction" });
  expect((await alice.get("/bucket/key")).outcome).toBe(DENIED);
  expect(fixture.errors).toEqual([]);
});

describe("a policy that is set while a request is open", () => {
  const DELETE = "<Delete><Object><Key>key</Key></Object></Delete>";

  test.each([
    ["PUT", "/bucket/key", "new", "s3:PutObject"],
    ["PUT", "/bucket/key", "new", "s3:PutObjectAcl"],
    ["POST", "/bucket?delete", DELETE, "s3:DeleteObject"],
    ["PUT", "/bucket?policy", policyJson({}), "s3:PutBucketPolicy"],
    ["PUT", "/other", "", "s3:CreateBucket"],
  ])("stops %s %s only if it denies it (%#)", async (method, path, body, Action) => {
    const fixture = await startBucket("key");
    const send = async (denied: string) => {
      const change = async () => restrict(fixture, {}, { Effect: "Deny", Action: denied });
      fixture.changeUser("alice", { policy: undefined });
      const slow = slowCallerTo(fixture.gateway, "alice", change);
      return (await slow.send(method, path, body, PUBLIC)).one("Code");
    };
    expect(await send(Action)).toBe("AccessDenied");
    expect((await fixture.caller().get("/bucket/key")).text).toBe("key");
    expect(await send("s3:DeleteBucket")).toBe("");
  });

  test("stops a copy whose source it denies", async () => {
    const fixture = await startBucket();
    const alice = fixture.caller();
    await alice.put("/bucket/key", Buffer.alloc(300_000));
    fixture.gateway.client.before("intend", async () => restrict(fixture, { Action: "s3:Put*" }));
    const copied = await alice.put("/bucket/copy", "", { "x-amz-copy-source": "/bucket/key" });
    expect(copied.one("Message")).toBe("Access Denied: s3:GetObject on bucket/key");
  });
});

describe("a new policy", () => {
  test("is stored without whitespace, which does not count towards the limit", () => {
    const text = identityPolicyJson({ Resource: `${ARN}/a " : b` });
    const indented = JSON.stringify(JSON.parse(text), undefined, 8).replace('":', '"\t:');
    expect(compactIdentityPolicy(indented, text.length)).toBe(text);
    expect(() => compactIdentityPolicy(text, text.length - 1)).toThrow("the limit is");
  });

  test.each([
    [identityPolicyJson({ Principal: "*" }), "Principal"],
    [identityPolicyJson({ Action: "sts:AssumeRole" }), '"sts:AssumeRole"'],
    [identityPolicyJson({ Resource: "arn:aws:s3::ac*:bucket" }), '"ac*"'],
    ['{"Statement":[]}', "Missing required field Statement"],
    ['{"Statement":[],"Statement":[]}', "occurs twice"],
    ['{"Id":"\ud800"}', "not valid Unicode"],
    ["", "not valid JSON"],
  ])("is rejected: %j", (text, message) => {
    expect(() => compactIdentityPolicy(text, 1_000)).toThrow(
      expect.objectContaining({
        code: "MalformedPolicy",
        message: expect.stringContaining(message),
      }),
    );
  });

  test("of a bucket cannot name ListAllMyBuckets, which an older gateway could not parse", () => {
    const text = policyJson({ Action: "s3:ListAllMyBuckets" });
    expect(() => parseBucketPolicy(text, { name: "bucket", tenant: "" })).toThrow("not a valid");
  });
});
