import { expect, test } from "vitest";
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

const READABLE = JSON.stringify({
  Version: "2012-10-17",
  Statement: [
    { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::bucket/*" },
  ],
});

test("a policy is returned verbatim and applies on every gateway within a second", async () => {
  const fixture = await startBucket("key");
  const [alice, anonymous] = [fixture.caller(), fixture.caller("", fixture.startGateway())];
  expect((await anonymous.get("/bucket/key")).outcome).toBe("403 AccessDenied");
  expect((await alice.get("/bucket?policyStatus")).one("IsPublic")).toBe("false");
  expect((await alice.put("/bucket?policy", READABLE)).outcome).toBe("204");
  expect((await alice.get("/bucket?policy")).text).toBe(READABLE);
  expect((await alice.get("/bucket?policyStatus")).text).toBe(
    '<?xml version="1.0" encoding="UTF-8"?>\n' +
      '<PolicyStatus xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><IsPublic>true</IsPublic></PolicyStatus>',
  );
  fixture.clock.advance(1_000);
  expect((await anonymous.get("/bucket/key")).text).toBe("key");
  expect((await anonymous.put("/bucket/key", "x")).outcome).toBe("403 AccessDenied");
  const ofAnother = READABLE.replace("bucket/*", "other/*");
  expect((await alice.put("/bucket?policy", ofAnother)).status).toBe(400);
});

test("rejects x-amz-confirm-remove-self-bucket-access as not implemented", async () => {
  const alice = (await startBucket()).caller();
  const put = (confirmed: string) =>
    alice.send("PUT", "/bucket?policy", READABLE, {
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
  expect((await alice.put("/bucket?policy", READABLE)).outcome).toBe("403 AccessDenied");
  const acl = { "x-amz-acl": "public-read" };
  expect((await alice.put("/bucket?acl", "", acl)).outcome).toBe("200");
  await alice.put("/bucket?publicAccessBlock", DOCUMENTS.publicAccessBlock);
  expect((await alice.put("/bucket?acl", "", acl)).outcome).toBe("403 AccessDenied");
});

test("concurrent changes of different settings both take effect", async () => {
  const fixture = await startBucket();
  const [alice, other] = [fixture.caller(), fixture.caller("alice", fixture.startGateway())];
  const outcomes = await Promise.all([
    alice.put("/bucket?tagging", DOCUMENTS.tagging),
    other.put("/bucket?cors", DOCUMENTS.cors),
  ]);
  expect(outcomes.map(({ status }) => status)).toEqual([200, 200]);
  expect((await alice.get("/bucket?tagging")).one("Key")).toBe("k");
  expect((await alice.get("/bucket?cors")).one("AllowedMethod")).toBe("GET");
});
