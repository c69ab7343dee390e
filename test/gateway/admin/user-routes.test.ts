import { afterAll, beforeAll, expect, test } from "vitest";
import { AdminWorld, json, said } from "./admin-world.ts";

let world: AdminWorld;
beforeAll(async () => {
  world = await AdminWorld.start();
});
afterAll(() => world.close());

test("a user is made, changed and removed, and its secret is shown once", async () => {
  const made = await world.ask("POST", "/v1/users", { name: "alice", email: "a@example.com" });
  expect([made.status, json(made)]).toMatchObject([201, { name: "alice", isAdmin: false }]);
  const { secretKey } = json(made);
  expect(secretKey).toMatch(/^\w{40}$/);
  const quota = { bytesMax: 1_000 };
  const changed = await world.ask("PATCH", "/v1/users/alice", { quota, isSuspended: true });
  expect(json(changed)).toMatchObject({ email: "a@example.com", quota, isSuspended: true });
  const further = json(await world.ask("POST", "/v1/users/alice/keys", { accessKey: "AK2" }));
  expect(further.accessKey).toBe("AK2");
  const shown = await world.ask("GET", "/v1/users/alice");
  expect(json(shown).keys.map((key: object) => Object.keys(key))).toEqual([
    ["accessKey", "createdMs"],
    ["accessKey", "createdMs"],
  ]);
  expect(shown.text + (await world.ask("GET", "/v1/users")).text).not.toContain(secretKey);
  expect((await world.ask("DELETE", "/v1/users/alice/keys/AK2")).status).toBe(204);
  expect(said(await world.ask("DELETE", "/v1/users/alice/keys/AK2"))).toEqual([404, "NOT_FOUND"]);
  expect((await world.ask("DELETE", "/v1/users/alice")).status).toBe(204);
  expect(
    json(await world.ask("GET", "/v1/users")).map(({ name }: { name: string }) => name),
  ).toEqual(["bob", "root"]);
});

test("re-creating a removed user needs reuseId", async () => {
  const create = (flags = {}) => world.ask("POST", "/v1/users", { name: "dave", ...flags });
  await create();
  await world.ask("DELETE", "/v1/users/dave");
  expect(said(await create())).toEqual([409, "ID_RETIRED"]);
  expect((await create({ reuseId: true })).status).toBe(201);
  await world.ask("DELETE", "/v1/users/dave");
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
])("%s %s with %j changes nothing: %i %s", async (method, path, body, status, code) => {
  const before = (await world.ask("GET", "/v1/users")).text;
  expect(said(await world.ask(method, path, body))).toEqual([status, code]);
  expect((await world.ask("GET", "/v1/users")).text).toBe(before);
});
