import { expect, test } from "vitest";
import {
  getAccessSettings,
  getCorsRules,
} from "../../../../gateway/s3/handlers/stored-settings.ts";
import { storedTags } from "../../../../gateway/s3/protocol/tagging.ts";
import { readSetting } from "../../../../gateway/store/buckets.ts";
import { policyJson } from "../access/fixture.ts";
import { startBucket } from "./gateway-fixture.ts";

const DOCUMENTS = {
  cors: "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>",
  lifecycle:
    "<LifecycleConfiguration><Rule><ID>r</ID><Filter/><Status>Enabled</Status><Expiration><Days>3</Days></Expiration></Rule></LifecycleConfiguration>",
  ownershipControls:
    "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>",
  publicAccessBlock:
    "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>",
  tagging: "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>",
};

test("puts, gets and deletes each configuration independently", async () => {
  const alice = (await startBucket()).caller();
  const names = Object.keys(DOCUMENTS);
  const texts: string[] = [];
  for (const name of names) {
    const missing = await alice.get(`/bucket?${name}`);
    expect([missing.status, missing.one("Code")]).toEqual([
      404,
      expect.stringMatching(/NoSuch|NotFound/),
    ]);
  }
  for (const [name, document] of Object.entries(DOCUMENTS)) {
    expect((await alice.put(`/bucket?${name}`, document)).status).toBeLessThan(205);
    texts.push((await alice.get(`/bucket?${name}`)).text);
  }
  // Each response can be put back unchanged.
  for (const [index, name] of names.entries()) {
    await alice.put(`/bucket?${name}`, texts[index]);
    expect((await alice.get(`/bucket?${name}`)).text).toBe(texts[index]);
  }
  for (const [index, name] of names.entries()) {
    expect((await alice.delete(`/bucket?${name}`)).outcome).toBe("204");
    expect((await alice.get(`/bucket?${name}`)).status).toBe(404);
    const rest = await Promise.all(
      names.slice(index + 1).map((other) => alice.get(`/bucket?${other}`)),
    );
    expect(rest.map(({ text }) => text)).toEqual(texts.slice(index + 1));
  }
});

const PUBLIC_READ = policyJson({ Action: "s3:GetObject", Resource: "arn:aws:s3:::bucket/*" });

test("a policy is returned verbatim and applies on every gateway within a second", async () => {
  const fixture = await startBucket("key");
  const [alice, anonymous] = [fixture.caller(), fixture.newGatewayCaller("")];
  expect((await anonymous.get("/bucket/key")).outcome).toBe("403 AccessDenied");
  expect((await alice.get("/bucket?policyStatus")).one("IsPublic")).toBe("false");
  expect((await alice.put("/bucket?policy", PUBLIC_READ)).outcome).toBe("204");
  expect((await alice.get("/bucket?policy")).text).toBe(PUBLIC_READ);
  expect((await alice.get("/bucket?policyStatus")).text).toBe(
    '<?xml version="1.0" encoding="UTF-8"?>\n' +
      '<PolicyStatus xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><IsPublic>true</IsPublic></PolicyStatus>',
  );
  fixture.clock.advance(1_000);
  expect((await anonymous.get("/bucket/key")).text).toBe("key");
  expect((await anonymous.put("/bucket/key", "x")).outcome).toBe("403 AccessDenied");
  const otherBucketPolicy = PUBLIC_READ.replace("bucket/*", "other/*");
  expect((await alice.put("/bucket?policy", otherBucketPolicy)).status).toBe(400);
});

test("rejects x-amz-confirm-remove-self-bucket-access as not implemented", async () => {
  const alice = (await startBucket()).caller();
  const put = (confirmed: string) =>
    alice.send("PUT", "/bucket?policy", PUBLIC_READ, {
      "x-amz-confirm-remove-self-bucket-access": confirmed,
    });
  expect((await put("true")).outcome).toBe("501 NotImplemented");
  expect((await alice.get("/bucket?policy")).outcome).toBe("404 NoSuchBucketPolicy");
  expect((await put("false")).outcome).toBe("204");
});

test("the public access block rejects public policies and ACLs", async () => {
  const alice = (await startBucket()).caller();
  const block = DOCUMENTS.publicAccessBlock.replaceAll("BlockPublicAcls", "BlockPublicPolicy");
  await alice.put("/bucket?publicAccessBlock", block);
  expect((await alice.put("/bucket?policy", PUBLIC_READ)).outcome).toBe("403 AccessDenied");
  const acl = { "x-amz-acl": "public-read" };
  expect((await alice.put("/bucket?acl", "", acl)).outcome).toBe("200");
  await alice.put("/bucket?publicAccessBlock", DOCUMENTS.publicAccessBlock);
  expect((await alice.put("/bucket?acl", "", acl)).outcome).toBe("403 AccessDenied");
});

test("concurrent changes of different settings both take effect", async () => {
  const fixture = await startBucket();
  const [alice, other] = [fixture.caller(), fixture.newGatewayCaller()];
  const outcomes = await Promise.all([
    alice.put("/bucket?tagging", DOCUMENTS.tagging),
    other.put("/bucket?cors", DOCUMENTS.cors),
  ]);
  expect(outcomes.map(({ status }) => status)).toEqual([200, 200]);
  expect((await alice.get("/bucket?tagging")).one("Key")).toBe("k");
  expect((await alice.get("/bucket?cors")).one("AllowedMethod")).toBe("GET");
});

const NAME = { tenant: "", name: "bucket" };

test("decodes settings once per cached bucket", async () => {
  const fixture = await startBucket();
  const { buckets } = fixture.gateway;
  const bucket = await buckets.get(NAME);
  expect(getAccessSettings(bucket)).toBe(getAccessSettings(bucket));
  expect(getAccessSettings(bucket)).toMatchObject({ name: "bucket", acl: { owner: "alice" } });
  expect([getCorsRules(bucket), readSetting(bucket, "tags", storedTags)]).toEqual([[], undefined]);
  await fixture.caller().put("/bucket?tagging", DOCUMENTS.tagging);
  const changed = await buckets.get(NAME);
  expect(readSetting(changed, "tags", storedTags)).toEqual([{ key: "k", value: "v" }]);
  expect(readSetting(bucket, "tags", storedTags)).toBeUndefined();
});
