/** The role provisioner (invariants A8 and A9). */
import { beforeAll, expect, test, vi } from "vitest";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { apiClient, apiKeyOf, CookieClient, createUser, signingClient } from "./api-client.ts";

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 });

const size = 1 << 20;
const DENIED = { status: 403, code: "AccessDenied" };
const cluster = useLocalCluster("--monitors", "1", "--osds", "1");

beforeAll(async () => {
  await createUser(cluster, "root", "--admin");
  for (const name of ["ann", "eve"]) await createUser(cluster, name, "--role", "provisioner");
});

/** `line` is a method and a path below /v1. */
function clientOf(user: string) {
  return async (line: string, body?: object) => {
    const [method = "", path] = line.split(" ");
    const client = apiClient(cluster.info.dashboard, user);
    const { status, text } = await client.send(method, `/v1${path}`, JSON.stringify(body) ?? "");
    return { status, ...JSON.parse(text || "{}") };
  };
}
const [root, ann, eve] = [clientOf("root"), clientOf("ann"), clientOf("eve")];

/** Only admins may read the files in a snapshot. */
const FILE_ROUTE = /\/(?:files|content|tickets)$/;

async function listRoutes(): Promise<string[]> {
  const { paths } = await root("GET /openapi.json");
  return Object.entries<object>(paths).flatMap(([path, methods]) =>
    Object.keys(methods).map((method) => `${method.toUpperCase()} ${path.slice("/v1".length)}`),
  );
}

test("reports the capacity before the pool exists, and within a quota", async () => {
  await expect
    .poll(async () => (await ann("GET /capacity")).availableBytes, { timeout: 30_000 })
    .toBeGreaterThan(size);
  expect(await cluster.kelp("pool", "ls")).not.toContain("volumes");
  await cluster.kelp("pool", "create", "small", "--application", "block");
  await root("POST /commands", {
    type: "poolSet",
    name: "small",
    quotaBytes: size,
    confirm: false,
  });
  await expect
    .poll(() => ann("GET /capacity?pool=small"), { timeout: 30_000 })
    .toEqual({ status: 200, totalBytes: size, availableBytes: size });
  expect(await ann("GET /capacity?pool=other")).toMatchObject({ status: 404 });
});

test("may use only the routes of volumes, file systems and capacity", async () => {
  for (const route of await listRoutes()) {
    // These routes need no key.
    if (/^(?:GET|POST) \/session/.test(route)) continue;
    const { status } = await eve(route.replaceAll(/\{\w{1,20}\}/g, "0"));
    expect(status !== 403, route).toBe(
      / \/(?:volumes|file-systems|capacity)/.test(route) && !FILE_ROUTE.test(route),
    );
  }
  const { dashboard } = cluster.info;
  expect((await signingClient(dashboard, "eve").get("/v1/volumes")).status).toBe(403);
  expect((await new CookieClient(dashboard).signIn(apiKeyOf("eve"))).status).toBe(403);
});

test.each(["ann", "root"])("no route finds or changes the resources of %s", async (name) => {
  const owner = clientOf(name);
  await owner("POST /volumes", { name, size });
  await owner(`POST /volumes/${name}/snapshots`, { name: "s" });
  await owner("POST /file-systems", { name });
  const snapshot = await owner(`POST /file-systems/${name}/snapshots`, { snapshot: "s" });
  expect(snapshot).toMatchObject({ status: 201 });
  const before = await owner(`GET /volumes/${name}`);
  expect(before).toMatchObject({ status: 200, snapshotCount: 1 });
  const values: Record<string, string> = {
    volume: name,
    name,
    snapshot: "s",
    initiator: "iqn.2026-01.test:a",
    host: "a",
  };
  const bodies: Record<string, object> = {
    "PUT /file-systems/{name}/grants/{host}": { addresses: ["10.0.0.1"] },
    "POST /file-systems/{name}/snapshots": { snapshot: "t" },
    "POST /file-systems/{name}/snapshots/{snapshot}/clones": { clone: "stolen" },
    "PATCH /volumes/{volume}": { size: 2 * size },
    "POST /volumes/{volume}/clones": { name: "stolen" },
    "POST /volumes/{volume}/snapshots": { name: "t" },
    "POST /volumes/{volume}/snapshots/{snapshot}/clones": { name: "stolen" },
  };
  for (const route of await listRoutes()) {
    if (!/ \/(?:volumes|file-systems)\//.test(route) || route === "PUT /volumes/{volume}") continue;
    if (FILE_ROUTE.test(route)) continue;
    const line = route.replaceAll(/\{(\w{1,20})\}/g, (_, field) => values[field] ?? "0");
    const body = route.startsWith("P") ? (bodies[route] ?? {}) : undefined;
    expect(await eve(line, body), route).toMatchObject({ status: 404, code: "NOT_FOUND" });
  }
  expect(await eve(`PUT /volumes/${name}`, { size })).toMatchObject({ code: "EXISTS" });
  expect(await eve("PUT /volumes/stolen", { source: name })).toMatchObject({ code: "NOT_FOUND" });
  expect(await eve("POST /volumes", { name, size })).toMatchObject({ code: "EXISTS" });
  expect(await eve("POST /file-systems", { name })).toMatchObject({ code: "EXISTS" });
  for (const query of ["", `?prefix=${name}`]) {
    expect(await eve(`GET /volumes${query}`)).toEqual({ status: 200, volumes: [] });
    expect(await eve(`GET /file-systems${query}`)).toEqual({ status: 200, fileSystems: [] });
  }
  expect(await owner(`GET /volumes/${name}`)).toEqual(before);
  expect(await owner(`PATCH /file-systems/${name}`, { maxFiles: 9 })).toMatchObject({
    status: 200,
  });
});

test("owns what it creates, but does not see an admin's clone of it", async () => {
  expect(await ann("POST /file-systems", { name: "base" })).toMatchObject({ owner: "ann" });
  expect(await ann("POST /volumes", { name: "base", size })).toMatchObject({ owner: "ann" });
  await ann("POST /volumes/base/snapshots", { name: "s" });
  const clone = "POST /volumes/base/snapshots/s/clones";
  expect(await ann(clone, { name: "mine" })).toMatchObject({ owner: "ann" });
  expect(await ann("PUT /volumes/live", { source: "base" })).toMatchObject({ owner: "ann" });
  expect(await root("PUT /volumes/live", { source: "base" })).toMatchObject({ code: "EXISTS" });
  expect(await root(clone, { name: "private" })).toMatchObject({ status: 201 });
  expect(await ann("GET /volumes/base")).toMatchObject({ snapshots: [{ clones: ["mine"] }] });
  expect(await cluster.kelp("volume", "info", "base")).toMatch(/^Provisioner\W+ann$/m);
  expect(await cluster.kelp("fs", "info", "base")).toMatch(/^Provisioner\W+ann$/m);
  await expect(cluster.kelp("user", "assign", "eve", "volume", "mine")).rejects.toThrow("clone");
  expect(JSON.stringify(await ann("DELETE /volumes/base"))).not.toContain("private");
});

test.each([
  ["volume", "volumes", { size }],
  ["fs", "file-systems", {}],
])("an operator chooses the pools for a %s, and can assign one", async (kind, path, fields) => {
  const pool = `${kind}-data`;
  await cluster.kelp("pool", "create", pool);
  expect(await ann(`POST /${path}`, { name: "a", pool, ...fields })).toMatchObject(DENIED);
  await root(`POST /${path}`, { name: "b", pool, ...fields });
  expect(await ann(`POST /${path}`, { name: "a", pool, ...fields })).toMatchObject({ pool });
  await cluster.kelp("user", "assign", "ann", kind, "b");
  expect(await ann(`DELETE /${path}/b`)).toMatchObject({ status: 202, owner: "ann" });
});

test.each([
  ["volume", "volumes", { size }, "initiators/iqn.2026-01.test:a", {}],
  ["fs", "file-systems", {}, "grants/a", { addresses: ["10.0.0.1"] }],
])("an attached %s stays with its provisioner", async (kind, path, fields, grant, body) => {
  await ann(`POST /${path}`, { name: "used", ...fields });
  await ann(`PUT /${path}/used/${grant}`, body);
  await expect(cluster.kelp("user", "assign", "eve", kind, "used")).rejects.toThrow("revoke");
  expect((await ann(`DELETE /${path}/used/${grant}`)).status).toBeLessThan(300);
  await cluster.kelp("user", "assign", "eve", kind, "used");
  expect(await eve(`DELETE /${path}/used`)).toMatchObject({ owner: "eve" });
});

test("an API admin cannot act as a provisioner", async () => {
  expect(await root("POST /users", { name: "csi", role: "provisioner" })).toMatchObject({
    status: 201,
  });
  expect(await root("POST /users/csi/api-keys")).toMatchObject(DENIED);
  await root("PATCH /users/csi", { role: "user" });
  const { accessKey } = await root("POST /users/csi/api-keys");
  expect(await root("PATCH /users/csi", { role: "provisioner" })).toMatchObject(DENIED);
  expect(await root("PATCH /users/ann", { displayName: "Ann" })).toMatchObject({ status: 200 });

  // A session that does not depend on an API key must not gain the role either.
  await root(`DELETE /users/csi/api-keys/${accessKey}`);
  const link = JSON.parse(await cluster.kelp("dashboard", "--user", "csi", "--json")).dashboard;
  const browser = new CookieClient(link);
  await browser.signIn({ token: link.split("/").at(-1) });
  const readRole = async () => (await browser.send("GET", "/v1/session")).json.user?.role;
  expect(await readRole()).toBe("user");
  await root("PATCH /users/csi", { role: "provisioner" });
  await expect.poll(readRole, { timeout: 10_000 }).toBeUndefined();
});

test("kelp user provisioner is idempotent, rotates the key, and takes over no other user", async () => {
  const [first, second] = ["a".repeat(32), "b".repeat(32)];
  const put = (name: string, secret: string, ...flags: string[]) =>
    cluster.kelp(
      "user",
      "provisioner",
      name,
      "--access-key",
      `${name}-1`,
      "--secret-key",
      secret,
      "--json",
      ...flags,
    );
  const statusOf = async (secretKey: string) =>
    (
      await apiClient(cluster.info.dashboard, "", { accessKey: "helm-1", secretKey }).get(
        "/v1/volumes",
      )
    ).status;
  await expect(put("helm", "guessable")).rejects.toThrow("32");
  await expect(put("root", first)).rejects.toThrow("has the role admin");
  expect(JSON.parse(await put("helm", first))).toEqual(JSON.parse(await put("helm", first)));
  await put("helm", second);
  await expect.poll(() => statusOf(second), { timeout: 10_000 }).toBe(200);
  expect(await statusOf(first)).toBe(403);
  await root("DELETE /users/helm");
  await expect(put("helm", first)).rejects.toThrow("--reuse-id");
  await put("helm", first, "--reuse-id");
});
