import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { DOCUMENT_TIMEOUT_MS } from "../../../gateway/s3/body/read-document.ts";
import { AdminFixture, statusAndCode } from "./admin-fixture.ts";

let fixture: AdminFixture;
beforeAll(async () => {
  fixture = await AdminFixture.start();
});
afterAll(() => fixture.close());

describe("request handling", () => {
  test("requires a signature by an admin user", async () => {
    const paths = ["/v1/users", "/v1/metrics", "/v1/openapi.json", "/none"];
    for (const path of paths) {
      expect(statusAndCode(await fixture.caller("").get(path))).toEqual([403, "AccessDenied"]);
      expect(statusAndCode(await fixture.caller("bob").get(path))).toEqual([403, "AccessDenied"]);
    }
    expect(statusAndCode(await fixture.caller("root", "not-the-secret").get("/v1/users"))).toEqual([
      403,
      "SignatureDoesNotMatch",
    ]);
    const unsigned = { "x-amz-content-sha256": "UNSIGNED-PAYLOAD" };
    const refused = await fixture.caller("").post("/v1/users", "{}", unsigned);
    expect(refused.status).toBe(403);
  });

  test("returns 404 for unknown routes, users and buckets", async () => {
    expect(statusAndCode(await fixture.request("GET", "/none"))).toEqual([404, "NotFound"]);
    expect(statusAndCode(await fixture.request("GET", "/v1/users/carol"))).toEqual([
      404,
      "NOT_FOUND",
    ]);
    expect(statusAndCode(await fixture.request("GET", "/v1/buckets/none"))).toEqual([
      404,
      "NoSuchBucket",
    ]);
  });
});

test("rejects a body that is not JSON or is too long", async () => {
  expect(statusAndCode(await fixture.caller().post("/v1/users", "{"))).toEqual([
    400,
    "InvalidRequest",
  ]);
  const long = await fixture.caller().post("/v1/users", " ".repeat(100_000));
  expect(statusAndCode(long)).toEqual([400, "MaxMessageLengthExceeded"]);
});

test("a key that is revoked while the body arrives changes nothing", async () => {
  const { clock, users } = fixture.gateway;
  const lookUp = vi.spyOn(users, "byAccessKey");
  const after = clock.after.bind(clock);
  // The server starts the document's timer after it has authenticated the headers.
  const timers = vi.spyOn(clock, "after").mockImplementation((delayMs, ...rest) => {
    if (delayMs === DOCUMENT_TIMEOUT_MS) lookUp.mockReturnValue(undefined);
    return after(delayMs, ...rest);
  });
  const response = await fixture.request("POST", "/v1/users", { name: "mallory" }).finally(() => {
    timers.mockRestore();
    lookUp.mockRestore();
  });
  expect(statusAndCode(response)).toEqual([403, "InvalidAccessKeyId"]);
  expect((await fixture.request("GET", "/v1/users/mallory")).status).toBe(404);
});

test("docs/reference/admin-api.yaml matches the routes", async () => {
  // After changing the API, run: npx vitest run test/gateway/admin --update
  const text = await fixture.server.openApiYaml();
  await expect(text).toMatchFileSnapshot("../../../docs/reference/admin-api.yaml");
});

test("serves the OpenAPI document", async () => {
  const { text } = await fixture.caller().get("/v1/openapi.json");
  expect(JSON.parse(text)).toHaveProperty(["paths", "/v1/users", "post"]);
});
