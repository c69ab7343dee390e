import { afterAll, beforeAll, expect, test } from "vitest";
import { AdminFixture, json, statusAndCode } from "./admin-fixture.ts";

let fixture: AdminFixture;
beforeAll(async () => {
  fixture = await AdminFixture.start();
});
afterAll(() => fixture.close());

test("creates, updates and deletes a user, and returns its secret key only once", async () => {
  const created = await fixture.request("POST", "/v1/users", {
    name: "alice",
    email: "a@example.com",
  });
  expect([created.status, json(created)]).toMatchObject([201, { name: "alice", isAdmin: false }]);
  const { secretKey } = json(created);
  expect(secretKey).toMatch(/^\w{40}$/);
  const quota = { bytesMax: 1_000 };
  const changed = await fixture.request("PATCH", "/v1/users/alice", { quota, isSuspended: true });
  expect(json(changed)).toMatchObject({ email: "a@example.com", quota, isSuspended: true });
  const secondKey = json(
    await fixture.request("POST", "/v1/users/alice/keys", { accessKey: "AK2" }),
  );
  expect(secondKey.accessKey).toBe("AK2");
  const shown = await fixture.request("GET", "/v1/users/alice");
  expect(json(shown).keys.map((key: object) => Object.keys(key))).toEqual([
    ["accessKey", "createdMs"],
    ["accessKey", "createdMs"],
  ]);
  expect(shown.text + (await fixture.request("GET", "/v1/users")).text).not.toContain(secretKey);
  expect((await fixture.request("DELETE", "/v1/users/alice/keys/AK2")).status).toBe(204);
  expect(statusAndCode(await fixture.request("DELETE", "/v1/users/alice/keys/AK2"))).toEqual([
    404,
    "NOT_FOUND",
  ]);
  expect((await fixture.request("DELETE", "/v1/users/alice")).status).toBe(204);
  expect(
    json(await fixture.request("GET", "/v1/users")).map(({ name }: { name: string }) => name),
  ).toEqual(["bob", "root"]);
});

test("re-creating a removed user needs reuseId", async () => {
  const create = (flags = {}) => fixture.request("POST", "/v1/users", { name: "dave", ...flags });
  await create();
  await fixture.request("DELETE", "/v1/users/dave");
  expect(statusAndCode(await create())).toEqual([409, "ID_RETIRED"]);
  expect((await create({ reuseId: true })).status).toBe(201);
  await fixture.request("DELETE", "/v1/users/dave");
});

test.each([
  ["POST", "/v1/users", { name: "x y" }, 400, "INVALID"],
  ["POST", "/v1/users", { name: "bob" }, 409, "TAKEN"],
  ["POST", "/v1/users", { name: "carol", is_admin: true }, 400, "INVALID"],
  ["POST", "/v1/users", [], 400, "INVALID"],
  ["PATCH", "/v1/users/bob", { isAdmin: "true" }, 400, "INVALID"],
  ["PATCH", "/v1/users/bob", { quota: { bytesMax: -1 } }, 400, "INVALID"],
  ["PATCH", "/v1/users/bob", { name: "carol" }, 400, "INVALID"],
  ["GET", "/v1/buckets?after=x", undefined, 400, "INVALID"],
])(
  "%s %s with %j fails with %i %s and changes nothing",
  async (method, path, body, status, code) => {
    const before = (await fixture.request("GET", "/v1/users")).text;
    expect(statusAndCode(await fixture.request(method, path, body))).toEqual([status, code]);
    expect((await fixture.request("GET", "/v1/users")).text).toBe(before);
  },
);
