import { randomBytes } from "node:crypto";
import { beforeAll, describe, expect, test, vi } from "vitest";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import type { HealthReport } from "../../cluster/message/query.ts";
import { Metrics } from "../../cluster/runtime/metrics.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { AdminServer } from "../../admin/api/server.ts";
import { addGatewayMetrics } from "../../gateway/daemon/gateway-metrics.ts";
import { Authenticator } from "../../gateway/s3/auth/authenticator.ts";
import { DOCUMENT_TIMEOUT_MS } from "../../gateway/s3/body/upload-body.ts";
import type { Gateway } from "../../gateway/s3/handlers/gateway.ts";
import { createKeyPair, newUser } from "../../gateway/users/user.ts";
import { UserDirectory } from "../../gateway/users/user-directory.ts";
import { UserSeal } from "../../gateway/users/user-seal.ts";
import { UserStore } from "../../gateway/users/user-store.ts";
import { KelpCluster } from "../cli/kelp-cluster.ts";
import { sendHttp } from "../gateway/http/http-fixture.ts";
import { GatewayFixture } from "../gateway/s3/handlers/gateway-fixture.ts";
import { type ClientResponse, S3Caller, type Send } from "../gateway/s3/handlers/s3-caller.ts";
import { INDEX_POOL } from "../gateway/store/fake-cluster.ts";

const HEALTH: HealthReport = {
  status: "HEALTH_WARN",
  checks: [
    {
      code: "OSD_DOWN",
      severity: "HEALTH_WARN",
      summary: "1 OSD is down",
      explanation: "The OSD does not respond to heartbeats.",
      command: "kelp osd tree",
      count: 1,
      details: ["osd.3"],
      isMuted: false,
    },
  ],
};

let server: AdminServer;
let gateway: Gateway;
let host: string;

// Creates the admin user root and the ordinary user bob. Access keys equal the user names.
beforeAll(async () => {
  const cluster = await KelpCluster.start({ withController: false });
  const { client } = cluster;
  const seal = new UserSeal(cluster.key);
  const store = new UserStore({ client, seal, randomBytes });
  for (const name of ["root", "bob"]) {
    const keyPair = { accessKey: name, secretKey: secretOf(name), createdMs: 1, randomBytes };
    const isAdmin = name === "root";
    await store.create(newUser({ name, isAdmin, keys: [createKeyPair(keyPair)], createdMs: 1 }));
  }
  const users = new UserDirectory({
    client,
    seal,
    log: SILENT_LOG,
    onFailure: (error) => expect.unreachable(`${error}`),
  });
  await users.loaded();
  const backend = new GatewayFixture(realClock);
  const metrics = new Metrics();
  gateway = {
    ...backend.gateway,
    users,
    authenticator: new Authenticator({ findKey: (accessKey) => users.byAccessKey(accessKey) }),
    observe: addGatewayMetrics(metrics),
  };
  const listing = { client: backend.gateway.client, pool: INDEX_POOL };
  const health = async () => HEALTH;
  server = await AdminServer.create({ gateway, store, listing, metrics, health });
  host = await server.listen("127.0.0.1:0");
  return async () => {
    await server.close();
    await users.stop();
    await cluster.stop();
  };
});

/** Returns a client for the named user. With an empty name, requests are unsigned. */
function caller(name = "root", secretKey = secretOf(name)): S3Caller {
  const credentials = name === "" ? undefined : { accessKey: name, secretKey };
  const send: Send = (httpRequest, body) => sendHttp(host, httpRequest, body);
  return new S3Caller({ host, credentials, wallMs: Date.now, send });
}

/** Sends a request as root, with `body` as JSON. */
function request(method: string, path: string, body?: unknown): Promise<ClientResponse> {
  return caller().send(method, path, body === undefined ? "" : JSON.stringify(body));
}

function json({ text }: ClientResponse) {
  return text === "" ? undefined : JSON.parse(text);
}

/** The status and the error code, such as "404 NOT_FOUND". */
function outcomeOf(response: ClientResponse): string {
  return `${response.status} ${json(response)?.code}`;
}

function secretOf(name: string): string {
  return `${name}-${name}`.padEnd(8, "-");
}

describe("request handling", () => {
  test("requires a signature by an admin user", async () => {
    const paths = ["/v1/users", "/v1/metrics", "/v1/openapi.json", "/none"];
    for (const path of paths) {
      expect(outcomeOf(await caller("").get(path))).toBe("403 AccessDenied");
      expect(outcomeOf(await caller("bob").get(path))).toBe("403 AccessDenied");
    }
    expect(outcomeOf(await caller("root", "not-the-secret").get("/v1/users"))).toBe(
      "403 SignatureDoesNotMatch",
    );
    const unsigned = { "x-amz-content-sha256": "UNSIGNED-PAYLOAD" };
    const rejected = await caller("").post("/v1/users", "{}", unsigned);
    expect(rejected.status).toBe(403);
  });

  test("returns 404 for unknown routes, users and buckets", async () => {
    expect(outcomeOf(await request("GET", "/none"))).toBe("404 NotFound");
    expect(outcomeOf(await request("GET", "/v1/users/carol"))).toBe("404 NOT_FOUND");
    expect(outcomeOf(await request("GET", "/v1/buckets/none"))).toBe("404 NoSuchBucket");
  });
});

test("rejects a body that is not JSON or is too long", async () => {
  expect(outcomeOf(await caller().post("/v1/users", "{"))).toBe("400 InvalidRequest");
  const long = await caller().post("/v1/users", " ".repeat(100_000));
  expect(outcomeOf(long)).toBe("400 MaxMessageLengthExceeded");
});

test("a key that is revoked while the body arrives changes nothing", async () => {
  const { clock, users } = gateway;
  const lookUp = vi.spyOn(users, "byAccessKey");
  const after = clock.after.bind(clock);
  // The server starts the document's timer after it has authenticated the headers.
  const timers = vi.spyOn(clock, "after").mockImplementation((delayMs, ...rest) => {
    if (delayMs === DOCUMENT_TIMEOUT_MS) lookUp.mockReturnValue(undefined);
    return after(delayMs, ...rest);
  });
  const response = await request("POST", "/v1/users", { name: "mallory" }).finally(() => {
    timers.mockRestore();
    lookUp.mockRestore();
  });
  expect(outcomeOf(response)).toBe("403 InvalidAccessKeyId");
  expect((await request("GET", "/v1/users/mallory")).status).toBe(404);
});

test("docs/reference/admin-api.yaml matches the routes", async () => {
  // After changing the API, run: npx vitest run test/gateway/admin --update
  const text = await server.openApiYaml();
  await expect(text).toMatchFileSnapshot("../../../docs/reference/admin-api.yaml");
});

test("serves the OpenAPI document", async () => {
  const { text } = await caller().get("/v1/openapi.json");
  expect(JSON.parse(text)).toHaveProperty(["paths", "/v1/users", "post"]);
});

test("creates, updates and deletes a user, and returns its secret key only once", async () => {
  const created = await request("POST", "/v1/users", { name: "alice", email: "a@example.com" });
  expect([created.status, json(created)]).toMatchObject([201, { name: "alice", isAdmin: false }]);
  const { secretKey } = json(created);
  expect(secretKey).toMatch(/^\w{40}$/);
  const quota = { bytesMax: 1_000 };
  const changed = await request("PATCH", "/v1/users/alice", { quota, isSuspended: true });
  expect(json(changed)).toMatchObject({ email: "a@example.com", quota, isSuspended: true });
  const secondKey = json(await request("POST", "/v1/users/alice/keys", { accessKey: "AK2" }));
  expect(secondKey.accessKey).toBe("AK2");
  const shown = await request("GET", "/v1/users/alice");
  expect(json(shown).keys.map((key: object) => Object.keys(key))).toEqual([
    ["accessKey", "createdMs"],
    ["accessKey", "createdMs"],
  ]);
  expect(shown.text + (await request("GET", "/v1/users")).text).not.toContain(secretKey);
  expect((await request("DELETE", "/v1/users/alice/keys/AK2")).status).toBe(204);
  expect(outcomeOf(await request("DELETE", "/v1/users/alice/keys/AK2"))).toBe("404 NOT_FOUND");
  expect((await request("DELETE", "/v1/users/alice")).status).toBe(204);
  expect(json(await request("GET", "/v1/users")).map(({ name }: { name: string }) => name)).toEqual(
    ["bob", "root"],
  );
});

test("re-creating a removed user needs reuseId", async () => {
  const create = (flags = {}) => request("POST", "/v1/users", { name: "dave", ...flags });
  await create();
  await request("DELETE", "/v1/users/dave");
  expect(outcomeOf(await create())).toBe("409 ID_RETIRED");
  expect((await create({ reuseId: true })).status).toBe(201);
  await request("DELETE", "/v1/users/dave");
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
    const before = (await request("GET", "/v1/users")).text;
    expect(outcomeOf(await request(method, path, body))).toBe(`${status} ${code}`);
    expect((await request("GET", "/v1/users")).text).toBe(before);
  },
);

test("reports buckets, usage, health and metrics", async () => {
  const fields = { tenant: "", owner: "bob", bucketsMax: 2, settings: new Map() };
  for (const name of ["one", "two"]) {
    await gateway.buckets.create({ ...fields, name });
  }
  const names: string[] = [];
  let after = "";
  do {
    const page = json(await request("GET", `/v1/buckets${after}`));
    names.push(...page.buckets.map(({ name }: { name: string }) => name));
    after = page.next === undefined ? "" : `?after=${page.next}`;
  } while (after !== "");
  expect(names.toSorted()).toEqual(["one", "two"]);
  const usage = { objects: 0, bytes: 0 };
  expect(json(await request("GET", "/v1/buckets/one"))).toMatchObject({ owner: "bob", usage });
  expect(json(await request("GET", "/v1/users/bob/usage"))).toEqual(usage);
  expect(json(await request("GET", "/v1/health"))).toEqual(HEALTH);
  gateway.observe({ operation: "GetObject", status: 200, latencyMs: 3 });
  expect((await request("GET", "/v1/metrics")).text).toContain(
    'kelp_s3_requests_total{operation="GetObject",status="200"} 1',
  );
});
