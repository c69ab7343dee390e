/** Invariant G41, for requests that are not in the SDK's model. */
import { Readable } from "node:stream";
import { describe, expect, test } from "vitest";
import { respond } from "../../../../gateway/http/respond.ts";
import { REQUEST_IDS } from "../../http/assembled-gateway.ts";
import { FORM_TYPE, formBody, startContainer } from "../../swift/swift-caller.ts";
import { httpRequest, presignV4 } from "../auth/signer.ts";
import { startBucket } from "../handlers/gateway-fixture.ts";
import { startOnePartUpload } from "../handlers/s3-caller.ts";

type Case = [method: string, path: string, headers?: Record<string, string>];

const REFUSED = "501 NotImplemented";
const HOLD = "x-amz-object-lock-event-hold";
const DATE = new Date(0).toUTCString();
const HARMLESS = ["123456", "v=3", "_=", "nocache", "utm_source=a&utm_term=", "session=a", "x-app"];

describe("S3", () => {
  test.each<Case>([
    ["PUT", "/new?futureSetting"],
    ["DELETE", "/empty?futureSetting="],
    ["DELETE", "/empty/?versionId=null"],
    ["DELETE", "/empty/?x-id=DeleteObject"],
    ["PUT", "/bucket/key?x-id=CopyObject"],
    ["PUT", "/bucket/key?Tagging"],
    ["DELETE", "/bucket/key?tagging&future"],
    ["DELETE", "/bucket/key?version-id=1"],
    ["DELETE", "/bucket/key?partNumber=1"],
    ["DELETE", "/bucket/key?annotation=null"],
    ["DELETE", "/bucket/key?generation=5"],
    ["DELETE", "/bucket/key?Tagging=x"],
    ["DELETE", "/bucket/key?future_setting"],
    ["GET", "/bucket/key?annotation"],
    ["GET", "/bucket?futureSetting"],
    ["GET", "/bucket?list-type=3"],
    ["PUT", "/bucket/key?x-amz-server-side-encryption=AES256"],
    ["PUT", "/bucket/key?If-Match=a"],
    ["PUT", "/bucket/key", { "x-amz-object-lock-future": "1" }],
    ["PUT", "/bucket/key", { "x-amz-server-side-encryption-future": "1" }],
    ["PUT", "/bucket/key", { "content-range": "bytes 4-7/8" }],
    ["PUT", "/bucket/key", { "if-unmodified-since": DATE }],
    ["PUT", "/bucket/key", { "x-amz-if-match-size": "1" }],
    ["DELETE", "/bucket/key", { "if-none-match": "*" }],
    ["DELETE", "/bucket/key?tagging", { "if-match": "a" }],
    ["POST", "/bucket?delete", { "if-match": "a" }],
  ])("refuses %s %s %j", async (method, path, headers = {}) => {
    const alice = (await startBucket("key")).caller();
    await alice.put("/empty");
    expect((await alice.send(method, path, "", headers)).outcome).toBe(REFUSED);
    expect((await alice.get("/bucket/key")).text).toBe("key");
    expect((await alice.get("/")).all("Name")).toEqual(["bucket", "empty"]);
  });

  test.each(["if-match", "if-none-match"])(
    "an upload keeps the %s that it began with",
    async (name) => {
      const alice = (await startBucket()).caller();
      const headers = { [name]: name === "if-match" ? (await alice.put("/bucket/key")).etag : "*" };
      const first = await startOnePartUpload(alice, "/bucket/key", { headers });
      const second = await startOnePartUpload(alice, "/bucket/key", { headers, body: "late" });
      const other = await alice.put(`${first.path}&partNumber=1`, "other", { [name]: "other" });
      expect(other.outcome).toBe(REFUSED);
      expect((await alice.post(first.path, first.completion)).status).toBe(200);
      expect((await alice.post(second.path, second.completion)).status).toBe(412);
      expect((await alice.get("/bucket/key")).text).toBe("part");
    },
  );

  test.each([
    ["ON", 501],
    ["OFF", 200],
  ])("an event hold that is %s gets %i in a presigned URL and a form", async (value, status) => {
    const fixture = await startBucket();
    const signing = { accessKey: "alice", secretKey: "alice", nowMs: fixture.clock.wallMs() };
    const url = `http://s3.test/bucket/key?${HOLD}=${value}`;
    const request = presignV4(httpRequest("PUT", url, { "content-length": "0" }), signing, 60);
    const incoming = { ...REQUEST_IDS, request, body: Readable.from([]) };
    expect((await respond(fixture.gateway, incoming)).status).toBe(status);
    await fixture.caller().put("/bucket?acl", "", { "x-amz-acl": "public-read-write" });
    const fields = { key: "key", success_action_status: "200", [HOLD]: value };
    const form = formBody(fields, { file: "new" }).replace('"f"', '"file"');
    expect((await fixture.caller("").post("/bucket", form, FORM_TYPE)).status).toBe(status);
  });

  test.each([
    ["/key?retention", "Retention", "EventHold"],
    ["?object-lock", "ObjectLockConfiguration", "Future"],
    ["-new", "CreateBucketConfiguration/Tags", "Future"],
    ["?encryption", "ServerSideEncryptionConfiguration/Rule", "Future"],
  ])("refuses PUT /locked%s with %s/%s", async (path, parents, element) => {
    const alice = (await startBucket()).caller();
    await alice.put("/locked", "", { "x-amz-bucket-object-lock-enabled": "true" });
    await alice.put("/locked/key");
    const wrap = (inner: string, name: string) => `<${name}>${inner}</${name}>`;
    const body = parents.split("/").reduceRight(wrap, wrap("ON", element));
    expect((await alice.put(`/locked${path}`, body)).one("Message")).toContain(element);
  });

  test.each(HARMLESS)("ignores ?%s and unrelated headers", async (query) => {
    const alice = (await startBucket()).caller();
    const headers = { "x-amz-user-agent": "a", "x-amz-foo": "b", "if-modified-since": DATE };
    await alice.put(`/bucket/key?${query}`, "data", headers);
    expect((await alice.get(`/bucket/key?${query}&iefix`)).text).toBe("data");
    expect((await alice.get(`/bucket?${query}&prefix=&delimiter=`)).all("Key")).toEqual(["key"]);
    expect((await alice.delete(`/bucket/key?${query}`, headers)).status).toBe(204);
  });
});

describe("Swift", () => {
  test.each<Case>([
    ["DELETE", "/box/key?future"],
    ["DELETE", "/box/key?versionId=1"],
    ["DELETE", "/box/key?multipart-manifest=put"],
    ["DELETE", "/box/key?extract-archive=tar"],
    ["DELETE", "/empty?version-id=null"],
    ["DELETE", "/empty?multipart-manifest=delete"],
    ["PUT", "/box/key?multipart-manifest=append"],
    ["PUT", "/box/key?bulk-delete=true"],
    ["PUT", "/box/key", { destination: "box/other" }],
    ["PUT", "/box/key", { "content-range": "bytes 4-7/8" }],
    ["POST", "/box/key", { "x-copy-from": "box/other" }],
    ["DELETE", "/box/key", { "if-none-match": "*" }],
  ])("refuses %s %s %j", async (method, path, headers = {}) => {
    const { alice } = await startContainer("key");
    await alice.put("/empty");
    expect((await alice.send(method, path, "", headers)).status).toBe(400);
    expect((await alice.get("/box/key")).text).toBe("key");
    expect((await alice.head("/empty")).status).toBe(204);
  });

  test.each([...HARMLESS, "symlink=get", "format=json", "inline"])("ignores ?%s", async (query) => {
    const { alice } = await startContainer();
    await alice.put(`/box/key?${query}`, "data");
    expect((await alice.get(`/box/key?${query}&iefix`)).text).toBe("data");
    expect((await alice.delete(`/box/key?${query}`)).status).toBe(204);
  });
});
