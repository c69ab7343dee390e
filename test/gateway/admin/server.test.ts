import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { DOCUMENT_TIMEOUT_MS } from "../../../gateway/s3/body/read-document.ts";
import { AdminWorld, said } from "./admin-world.ts";

let world: AdminWorld;
beforeAll(async () => {
  world = await AdminWorld.start();
});
afterAll(() => world.close());

describe("a request is answered", () => {
  test("only if an admin signed it, with its body", async () => {
    const paths = ["/v1/users", "/v1/metrics", "/v1/openapi.json", "/none"];
    for (const path of paths) {
      expect(said(await world.caller("").get(path))).toEqual([403, "AccessDenied"]);
      expect(said(await world.caller("bob").get(path))).toEqual([403, "AccessDenied"]);
    }
    expect(said(await world.caller("root", "not-the-secret").get("/v1/users"))).toEqual([
      403,
      "SignatureDoesNotMatch",
    ]);
    const unsigned = { "x-amz-content-sha256": "UNSIGNED-PAYLOAD" };
    const refused = await world.caller("").post("/v1/users", "{}", unsigned);
    expect(refused.status).toBe(403);
  });

  test("by what there is", async () => {
    expect(said(await world.ask("GET", "/none"))).toEqual([404, "NotFound"]);
    expect(said(await world.ask("GET", "/v1/users/carol"))).toEqual([404, "NOT_FOUND"]);
    expect(said(await world.ask("GET", "/v1/buckets/none"))).toEqual([404, "NoSuchBucket"]);
  });
});

test("a body that is no JSON, or too long, is refused", async () => {
  expect(said(await world.caller().post("/v1/users", "{"))).toEqual([400, "InvalidRequest"]);
  const long = await world.caller().post("/v1/users", " ".repeat(100_000));
  expect(said(long)).toEqual([400, "MaxMessageLengthExceeded"]);
});

test("a key that is revoked while the body arrives changes nothing", async () => {
  const { clock, users } = world.gateway;
  const lookUp = vi.spyOn(users, "byAccessKey");
  const after = clock.after.bind(clock);
  // The server starts the document's timer after it has authenticated the headers.
  const timers = vi.spyOn(clock, "after").mockImplementation((delayMs, ...rest) => {
    if (delayMs === DOCUMENT_TIMEOUT_MS) lookUp.mockReturnValue(undefined);
    return after(delayMs, ...rest);
  });
  const answer = await world.ask("POST", "/v1/users", { name: "mallory" }).finally(() => {
    timers.mockRestore();
    lookUp.mockRestore();
  });
  expect(said(answer)).toEqual([403, "InvalidAccessKeyId"]);
  expect((await world.ask("GET", "/v1/users/mallory")).status).toBe(404);
});

test("docs/admin-api.yaml says what there is", async () => {
  // After a change of the API: npx vitest run test/gateway/admin --update
  const text = await world.server.openApiYaml();
  await expect(text).toMatchFileSnapshot("../../../docs/admin-api.yaml");
});

test("serves the OpenAPI document", async () => {
  const { text } = await world.caller().get("/v1/openapi.json");
  expect(JSON.parse(text)).toHaveProperty(["paths", "/v1/users", "post"]);
});
