/** The limits in docs/reference/gateway.md hold in combination. */
import { expect, test } from "vitest";
import { ENABLE_VERSIONING, startBucket } from "./gateway-fixture.ts";

const times = <T>(count: number, make: (index: number) => T) =>
  Array.from({ length: count }, (_, index) => make(index));
const longKey = (index: number) => String(index).padStart(1024, "0");
/** Tag limits count characters, and each of these takes three bytes. */
const longTag = (index: number) => [String(index).padStart(128, "\u20ac"), "\u20ac".repeat(256)];
const tagging = (count: number) => {
  const tags = times(count, longTag).map(
    ([key, value]) => `<Tag><Key>${key}</Key><Value>${value}</Value></Tag>`,
  );
  return `<Tagging><TagSet>${tags.join("")}</TagSet></Tagging>`;
};
const lifecycle = (prefixLength: number) => {
  const rule = (index: number) =>
    `<Rule><ID>${String(index).padStart(255, "0")}</ID><Status>Enabled</Status><Prefix>${"0".repeat(prefixLength)}</Prefix><Expiration><Days>1</Days></Expiration></Rule>`;
  return `<LifecycleConfiguration>${times(1_000, rule).join("")}</LifecycleConfiguration>`;
};

const GRANTS = { "x-amz-grant-read": times(100, () => "id=bob").join(",") };
const OBJECT_HEADERS = {
  ...GRANTS,
  "x-amz-meta-m": "m".repeat(2_047),
  "x-amz-tagging": times(10, (index) => `${String(index).repeat(128)}=${"v".repeat(256)}`).join(
    "&",
  ),
  "content-disposition": "d".repeat(22_000),
};

test("lists and deletes 1,000 keys of 1,024 bytes in one request each", async () => {
  const alice = (await startBucket()).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const keys = times(1_000, longKey);
  for (const key of keys) await alice.put(`/bucket/${key}`);
  for (const query of ["list-type=2&fetch-owner=true", "encoding-type=url", "versions"]) {
    expect((await alice.get(`/bucket?${query}`)).all("Key")).toEqual(keys);
  }
  const objects = keys.map((key) => `<Object><Key>${key}</Key></Object>`);
  const deleted = await alice.post("/bucket?delete", `<Delete>${objects.join("")}</Delete>`);
  expect(deleted.all("DeleteMarker")).toHaveLength(1_000);
  expect((await alice.get("/bucket")).all("Key")).toEqual([]);
});

test("stores and copies an inline object with maximum key, metadata, tags and grants", async () => {
  const alice = (await startBucket()).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const [source, copy, body] = [
    `/bucket/${longKey(0)}`,
    `/bucket/${longKey(1)}`,
    "b".repeat(64 << 10),
  ];
  expect((await alice.put(source, body, OBJECT_HEADERS)).status).toBe(200);
  expect((await alice.put(`${source}?tagging`, tagging(10))).status).toBe(200);
  expect((await alice.put(copy, "", { ...GRANTS, "x-amz-copy-source": source })).status).toBe(200);
  const { text, headers } = await alice.get(copy);
  expect([text, headers["x-amz-meta-m"]]).toEqual([body, OBJECT_HEADERS["x-amz-meta-m"]]);
  expect((await alice.get(`${copy}?tagging`)).all("Key")).toHaveLength(10);
  expect((await alice.get(`${copy}?acl`)).all("Permission")).toHaveLength(100);
});

test("lists 1,000 multipart uploads with maximum keys, metadata, tags and grants", async () => {
  const alice = (await startBucket()).caller();
  const keys = times(1_000, longKey);
  for (const key of keys) await alice.post(`/bucket/${key}?uploads`, "", OBJECT_HEADERS);
  const listing = await alice.get("/bucket?uploads");
  expect([listing.outcome, listing.one("IsTruncated")]).toEqual(["200", "false"]);
  expect(listing.all("Key")).toEqual(keys);
});

test("a bucket works with all of its settings at their maximum", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const Statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "*" };
  const corsRule = `<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>${"o".repeat(565)}</AllowedOrigin></CORSRule>`;
  const settings = {
    policy: JSON.stringify({ Statement }).padEnd(20 << 10),
    tagging: tagging(50),
    cors: `<CORSConfiguration>${corsRule.repeat(100)}</CORSConfiguration>`.padEnd(64 << 10),
    lifecycle: lifecycle(750),
  };
  expect((await alice.put("/bucket?acl", "", GRANTS)).status).toBe(200);
  for (const [name, body] of Object.entries(settings)) {
    expect((await alice.put(`/bucket?${name}`, body)).status, name).toBeLessThan(300);
  }
  const tooLarge = await alice.put("/bucket?lifecycle", lifecycle(1024));
  expect(tooLarge.outcome).toBe("400 MaxMessageLengthExceeded");
  const other = fixture.caller("alice", fixture.startGateway());
  expect((await other.put(`/bucket/${longKey(0)}`)).headers).toHaveProperty("x-amz-expiration");
  for (const name of Object.keys(settings)) {
    expect((await other.get(`/bucket?${name}`)).status, name).toBe(200);
  }
});
