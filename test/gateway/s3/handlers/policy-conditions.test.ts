/** Invariant G21: policy conditions test the operation that is executed. */
import { expect, test } from "vitest";
import { FORM_TYPE, formBody } from "../../swift/swift-caller.ts";
import { identityPolicyJson, policyJson } from "../access/fixture.ts";
import { SSE } from "./customer-key.ts";
import { startBucket } from "./gateway-fixture.ts";
import { completionXml } from "./s3-caller.ts";

const DENIED = "403 AccessDenied";
const EVERYONE = "http://acs.amazonaws.com/groups/global/AllUsers";
const REDIRECT = "x-amz-website-redirect-location";
const COPY = { "x-amz-copy-source": "bucket/key" };

/** Allows everything to everyone, except for `Action` under `Condition`. */
async function startDenying(Action: string, Condition: object) {
  const fixture = await startBucket("key");
  const alice = fixture.caller();
  const policy = policyJson({}, { Effect: "Deny", Action, Condition });
  expect((await alice.put("/bucket?policy", policy)).status).toBeLessThan(300);
  const postForm = (fields: Record<string, string>) => {
    const body = formBody({ key: "key", ...fields }, { file: "new" }).replace('"f"', '"file"');
    return fixture.caller("").post("/bucket", body, FORM_TYPE);
  };
  return { alice, postForm };
}

test("a write-once policy permits no overwrite", async () => {
  const { alice, postForm } = await startDenying("s3:PutObject", {
    Null: { "s3:if-none-match": true },
    Bool: { "s3:ObjectCreationOperation": true },
  });
  const exclusive = { "if-none-match": "*" };
  expect((await postForm({})).outcome).toBe(DENIED);
  expect((await postForm(exclusive)).outcome).toBe("501 NotImplemented");
  expect((await alice.put("/bucket/key", "new", { "if-none-match": '"0"' })).outcome).toBe(DENIED);
  expect((await alice.put("/bucket/key", "new", exclusive)).status).toBe(412);
  expect((await alice.get("/bucket/key")).text).toBe("key");
  const path = `/bucket/new?uploadId=${(await alice.post("/bucket/new?uploads")).one("UploadId")}`;
  const { etag } = await alice.put(`${path}&partNumber=1`, "new");
  const completion = completionXml([{ number: 1, etag }]);
  expect((await alice.post(path, completion)).outcome).toBe(DENIED);
  expect((await alice.post(path, completion, exclusive)).outcome).toBe("200");
});

test.each(
  Object.entries({
    ...COPY,
    "x-amz-metadata-directive": "COPY",
    "x-amz-content-sha256": "0".repeat(64),
  }),
)("the ignored form field %s satisfies no condition", async (name, value) => {
  const { postForm } = await startDenying("s3:PutObject", {
    StringNotEquals: { [`s3:${name}`]: value },
  });
  expect((await postForm({ [name]: value })).outcome).toBe(DENIED);
});

test.each<[string, string, string, Record<string, string>]>([
  ["s3:prefix", "HEAD", "?prefix=a", {}],
  ["s3:prefix", "GET", "/key?prefix=a", {}],
  ["s3:prefix", "GET", "?prefix=", {}],
  ["s3:VersionId", "GET", "?versionId=null", {}],
  ["s3:RequestObjectTag/a", "DELETE", "/key?tagging", { "x-amz-tagging": "a=1" }],
  ["s3:x-amz-acl", "DELETE", "/key", { "x-amz-acl": "private" }],
  [`s3:${SSE}`, "DELETE", "/key", { [SSE]: "AES256" }],
  [`s3:${REDIRECT}`, "PUT", "/copy", COPY],
])("%s is null for %s %s", async (key, method, path, headers) => {
  const { alice } = await startDenying(method === "PUT" ? "s3:PutObject" : "s3:*", {
    Null: { [key]: true },
  });
  expect((await alice.send(method, `/bucket${path}`, "", headers)).status).toBe(403);
});

test.each<[string, string, string, string, Record<string, string>]>([
  ["s3:prefix", "", "GET", "", {}],
  ["s3:max-keys", "1000", "GET", "", {}],
  ["s3:max-keys", "7", "GET", "?max-keys=007", {}],
  ["s3:x-amz-storage-class", "STANDARD", "PUT", "/new", {}],
  ["s3:x-amz-copy-source", "bucket/key", "PUT", "/new", { "x-amz-copy-source": ":bucket/%6bey" }],
  [`s3:${REDIRECT}`, "/", "PUT", "/new", { ...COPY, [REDIRECT]: "/" }],
  ["s3:VersionId", "null", "PUT", "/new", { "x-amz-copy-source": "bucket/key?versionId=null" }],
  ["s3:x-amz-acl", "public-read", "PUT", "/new", { "x-amz-grant-read": `uri=${EVERYONE}` }],
])("%s is %j however the request spells it", async (key, value, method, path, headers) => {
  const { alice } = await startDenying("s3:*", { StringEquals: { [key]: value } });
  expect((await alice.send(method, `/bucket${path}`, "", headers)).outcome).toBe(DENIED);
  expect((await alice.get("/bucket/key")).outcome).toBe("200");
});

test.each([
  ["bucket", "acme:bucket/*", "/bucket/new"],
  ["user", "acme:bucket/*", "/bucket/new"],
  ["user", "bucket/*", "/%3Abucket/new"],
])("a %s policy denies a tenant's copy from %s to %s", async (holder, pattern, target) => {
  const fixture = await startBucket("key");
  await fixture.caller().put("/bucket?policy", policyJson({}));
  const carol = fixture.caller("carol");
  for (const path of ["/bucket", "/bucket/key"]) await carol.put(path);
  const deny = { Effect: "Deny", Condition: { StringLike: { "s3:x-amz-copy-source": pattern } } };
  if (holder === "bucket") await carol.put("/bucket?policy", policyJson(deny));
  else fixture.changeUser("carol", { policy: identityPolicyJson({}, deny) });
  const copy = async (source: string) =>
    (await carol.put(target, "", { "x-amz-copy-source": source })).outcome;
  expect(await copy("bucket/key")).toBe(DENIED);
  expect(await copy("acme:bucket/key")).toBe(DENIED);
  expect(await copy(":bucket/key")).toBe("200");
});

test("conditions on ACL headers apply to an ACL in the body", async () => {
  const { alice } = await startDenying("s3:*", { StringLike: { "s3:x-amz-grant-read": "*bob*" } });
  await alice.put("/other", "", { "x-amz-grant-read": "id=bob" });
  const shared = (await alice.get("/other?acl")).text;
  for (const path of ["/bucket?acl", "/bucket/key?acl"]) {
    expect((await alice.put(path, shared)).outcome).toBe(DENIED);
    expect((await alice.put(path, (await alice.get(path)).text)).outcome).toBe("200");
  }
});

test("a Deny of a public canned ACL applies to the grants of a new bucket", async () => {
  const fixture = await startBucket();
  const Condition = { StringLike: { "s3:x-amz-acl": "public*" } };
  fixture.changeUser("alice", { policy: identityPolicyJson({}, { Effect: "Deny", Condition }) });
  const create = (grantee: string) =>
    fixture.caller().put("/new", "", { "x-amz-grant-read": grantee });
  expect((await create(`uri=${EVERYONE}`)).outcome).toBe(DENIED);
  expect((await create("id=bob")).outcome).toBe("200");
});

test("DeleteObjects is checked with each object's own version and condition", async () => {
  const { alice } = await startDenying("s3:Delete*", {
    Null: { "s3:if-match": true },
    StringEquals: { "s3:VersionId": "null" },
  });
  const body = "<Delete><Object><Key>key</Key><VersionId>null</VersionId></Object></Delete>";
  const response = await alice.post("/bucket?delete", body);
  expect(response.all("Code")).toEqual(["AccessDenied"]);
});

test.each([
  ["s3:x-amz-acl", { "x-amz-acl": "private" }],
  ["s3:RequestObjectTag/a", { "x-amz-tagging": "a=1" }],
])("a part has the %s of its upload", async (key, headers) => {
  const alice = (await startBucket()).caller();
  const begin = async (sent = {}) =>
    `/bucket/key?partNumber=1&uploadId=${(await alice.post("/bucket/key?uploads", "", sent)).one("UploadId")}`;
  const [compliant, plain] = [await begin(headers), await begin()];
  await alice.put(
    "/bucket?policy",
    policyJson({ Effect: "Deny", Condition: { Null: { [key]: true } } }),
  );
  expect((await alice.put(compliant, "part")).outcome).toBe("200");
  expect((await alice.put(plain, "part", headers)).outcome).toBe(DENIED);
});
