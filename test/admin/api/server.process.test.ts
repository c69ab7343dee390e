/** The admin API as a script uses it, with a key in each request. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readdir, readlink } from "node:fs/promises";
import { connect, type Socket } from "node:net";
import { text as readText } from "node:stream/consumers";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { MAX_CONNECTIONS } from "../../../admin/api/server.ts";
import { withCluster } from "../../../cli/connect/coordinator.ts";
import { registerDaemon } from "../../../cluster/coordination/registration.ts";
import { userPath } from "../../../gateway/users/user-journal.ts";
import { UserSeal } from "../../../gateway/users/user-seal.ts";
import type { ClientResponse } from "../../gateway/s3/handlers/s3-caller.ts";
import { startReceiver } from "../../gateway/webhooks/receiver.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { apiClient, createUser, signingClient } from "./api-client.ts";

const cluster = useLocalCluster("--monitors", "1", "--osds", "1");

beforeAll(async () => {
  await createUser(cluster, "root", "--admin");
  await createUser(cluster, "bob");
  await createUser(cluster, "viewer", "--role", "read-only");
}, 60_000);

/** Sends a request to the monitor as root, with `body` as JSON. */
function request(method: string, path: string, body?: unknown): Promise<ClientResponse> {
  const client = apiClient(cluster.info.dashboard, "root");
  return client.send(method, path, body === undefined ? "" : JSON.stringify(body));
}

function json({ text }: ClientResponse) {
  return text === "" ? undefined : JSON.parse(text);
}

/** The status and the error code, such as "404 NOT_FOUND". */
function outcomeOf(response: ClientResponse): string {
  return `${response.status} ${json(response)?.code}`;
}

async function listRoutes() {
  const { paths } = json(await request("GET", "/v1/openapi.json"));
  return Object.entries<Record<string, { "x-audience": string }>>(paths).flatMap(
    ([path, methods]) =>
      Object.entries(methods).map(([method, { "x-audience": audience }]) => ({
        method: method.toUpperCase(),
        path: path.replaceAll(/\{\w{1,20}\}/g, "0"),
        audience,
      })),
  );
}

test("every operation rejects callers outside its audience, including an admin's S3 key", async () => {
  const operations = await listRoutes();
  const list = (audience: string) =>
    operations.filter((each) => each.audience === audience).map((o) => `${o.method} ${o.path}`);
  expect(list("signedOut")).toEqual([
    "GET /v1/session",
    "POST /v1/session",
    "POST /v1/session/oidc/0",
  ]);
  expect(list("user")).toEqual([
    "DELETE /v1/session",
    "GET /v1/account",
    "POST /v1/account/keys",
    "DELETE /v1/account/keys/0",
    "GET /v1/history",
    "GET /v1/history/entries",
    "GET /v1/history/timeline",
    "GET /v1/restores",
    "POST /v1/restores",
    "GET /v1/restores/0",
    "DELETE /v1/restores/0",
    "GET /v1/space/scan",
    "GET /v1/buckets",
    "GET /v1/buckets/0",
    "PATCH /v1/buckets/0",
    "POST /v1/buckets/0/conversion",
    "DELETE /v1/buckets/0/conversion",
    "POST /v1/buckets/0/grants",
    "POST /v1/buckets/0/revocations",
    "GET /v1/buckets/0/location",
    "GET /v1/buckets/0/options",
    "POST /v1/s3/presigned-urls",
    "POST /v1/s3/bucket-changes",
    "GET /v1/events",
  ]);
  for (const { method, path, audience } of operations) {
    for (const name of { admin: ["", "bob", "root"], user: [""], prometheus: ["", "root"] }[
      audience
    ] ?? []) {
      const response = await signingClient(cluster.info.dashboard, name).send(method, path);
      expect(outcomeOf(response), `${method} ${path} as "${name}"`).toBe("403 AccessDenied");
    }
  }
});

test("the role read-only may use every GET route but those of znodes, objects and files, and no other", async () => {
  const viewer = apiClient(cluster.info.dashboard, "viewer");
  for (const { method, path, audience } of await listRoutes()) {
    if (audience === "prometheus" || /^\/v1\/(?:session|events)/.test(path)) continue;
    const { status, text } = await viewer.send(method, path.replace("/users/0", "/users/root"));
    expect(status === 403, `${method} ${path}`).toBe(
      method !== "GET" ||
        /\/(?:znodes|location|files|content|entries|scan|timeline|restores\/0)$/.test(path),
    );
    expect(text, path).not.toMatch(/-secret-key|secretHash/);
  }
});

test("an API key works until it is revoked, and nothing that a gateway reads replaces it", async () => {
  const key = json(await request("POST", "/v1/users/root/api-keys"));
  const statusOf = async (secretKey: string) =>
    (await apiClient(cluster.info.dashboard, "root", { ...key, secretKey }).get("/v1/users"))
      .status;
  await expect.poll(() => statusOf(key.secretKey)).toBe(200);
  const user = await withCluster({ dir: cluster.directory }, async ({ client, keyring }) =>
    new UserSeal(keyring).open(userPath("root"), (await client.getData(userPath("root"))).data),
  );
  for (const value of user.apiKeys.flatMap(Object.values)) expect(await statusOf(value)).toBe(403);
  await request("DELETE", `/v1/users/root/api-keys/${key.accessKey}`);
  await expect.poll(() => statusOf(key.secretKey)).toBe(403);
});

test.each(["javascript:alert(1)", "https://a;script-src-elem"])(
  "ignores a gateway that registers the URL %s",
  (publicUrl) =>
    withCluster({ dir: cluster.directory }, async ({ client }) => {
      const daemon = { address: "", nonce: 0, host: "", version: "", uuid: "rogue" };
      const marker = `http://${randomUUID()}.test`;
      const register = (name: string, url: string) =>
        new Promise<void>((onRegistered, onFailure) =>
          registerDaemon({
            client,
            kind: "gateway",
            name,
            daemon: { ...daemon, publicUrl: url },
            onRegistered,
            onFailure,
          }),
        );
      await register("0", publicUrl);
      await register("z", marker);
      const listGateways = async () => (await request("GET", "/v1/s3/gateways")).text;
      await expect.poll(listGateways).toContain(marker);
      expect(json(await request("GET", "/v1/session")).s3Url).toBe(cluster.info.s3.endpoint);
    }),
);

test("rejects invalid changes of master keys, and records valid ones", async () => {
  const create = (name: string) => request("POST", "/v1/kms/keys", { name });
  expect(json(await create("a"))).toMatchObject({ name: "a", isEnabled: true, versionCount: 1 });
  expect(outcomeOf(await create("a"))).toBe("409 EXISTS");
  expect(outcomeOf(await create("a b"))).toBe("400 INVALID");
  expect(outcomeOf(await request("POST", "/v1/kms/keys/b/versions"))).toBe("404 NOT_FOUND");
  expect((await request("GET", "/v1/log")).text).toContain("created master key a");
});

test("the Prometheus token lists the daemons, and allows nothing else", async () => {
  const token = (await cluster.kelp("auth", "prometheus-token")).trim();
  const get = (path: string, bearer: string) =>
    fetch(new URL(path, cluster.info.dashboard), {
      headers: { authorization: `Bearer ${bearer}` },
    });
  for (const wrong of [
    "",
    token.slice(1),
    "0".repeat(token.length),
    "\u00e9".repeat(token.length),
  ]) {
    expect((await get("/v1/prometheus/targets", wrong)).status).toBe(403);
  }
  expect((await get("/v1/status", token)).ok).toBe(false);
  const response = await get("/v1/prometheus/targets", token);
  const groups = (await response.json()) as { labels: { daemon_kind: string } }[];
  const kinds = new Set(groups.map(({ labels }) => labels.daemon_kind));
  expect([...kinds]).toEqual(["monitor", "osd", "gateway", "nbd", "nfs"]);
});

test("lists and removes a webhook, which only the CLI can add", async () => {
  const paths: (string | undefined)[] = [];
  const url = await startReceiver((_, response, { url: path }) => {
    paths.push(path);
    response.end();
  });
  const add = ["bucket", "webhook", "add", "hook", `${url}/hidden`, "--allow", "bob"];
  expect(await cluster.kelp(...add)).toBe("arn:aws:sns:::hook\n");
  await expect(cluster.kelp(...add)).rejects.toThrow("already exists");
  await cluster.kelp("bucket", "webhook", "test", "hook");
  expect(paths).toEqual(["/hidden"]);
  const listed = await request("GET", "/v1/webhooks");
  expect(json(listed)).toMatchObject([{ name: "hook", origin: url, owners: ["bob"] }]);
  expect(listed.text).not.toContain("hidden");
  expect(JSON.parse(await cluster.kelp("bucket", "webhook", "ls", "--json"))).toEqual(json(listed));
  expect((await request("DELETE", "/v1/webhooks/hook")).status).toBe(204);
  expect(outcomeOf(await request("DELETE", "/v1/webhooks/hook"))).toBe("404 NOT_FOUND");
});

test("returns 404 for unknown routes, users and buckets", async () => {
  expect(outcomeOf(await request("GET", "/none"))).toBe("404 NoSuchRoute");
  expect(outcomeOf(await request("GET", "/v1/users/carol"))).toBe("404 NOT_FOUND");
  expect(outcomeOf(await request("GET", "/v1/buckets/none"))).toBe("404 NoSuchBucket");
});

test("rejects a body that is not JSON or is too long", async () => {
  const client = apiClient(cluster.info.dashboard, "root");
  expect(outcomeOf(await client.post("/v1/users", "{"))).toBe("400 INVALID");
  const long = await client.post("/v1/users", " ".repeat(100_000));
  expect(outcomeOf(long)).toBe("400 MaxMessageLengthExceeded");
});

function openSocket(): Socket {
  const { hostname, port } = new URL(cluster.info.dashboard);
  const socket = connect(Number(port), hostname).on("error", () => {});
  onTestFinished(() => void socket.destroy());
  return socket;
}

const GET_LOGO = "GET /logo.svg HTTP/1.1\r\nHost: localhost\r\n\r\n";

test("answers pipelined requests", async () => {
  const socket = openSocket();
  socket.write(GET_LOGO.repeat(3) + GET_LOGO.replace("Host", "Connection: close\r\nHost"));
  expect((await readText(socket)).match(/HTTP\/1\.1 200/g)).toHaveLength(4);
});

test.runIf(process.platform === "linux")("aborted pipelined requests leak no file", async () => {
  for (const count of [5, 5, 5, 500]) {
    const socket = openSocket();
    socket.write(GET_LOGO.repeat(count));
    await new Promise((resolve) => socket.once("data", resolve).once("close", resolve));
    socket.destroy();
  }
  await request("GET", "/v1/users");
  const directory = `/proc/${await cluster.pidOf("mon.1.admin")}/fd`;
  const listFiles = async () => {
    const read = (name: string) => readlink(`${directory}/${name}`).catch(() => "");
    return await Promise.all((await readdir(directory)).map(read));
  };
  await expect.poll(listFiles).not.toContainEqual(expect.stringContaining("logo.svg"));
});

test("idle connections do not lock out an admin", async () => {
  for (let count = 0; count < MAX_CONNECTIONS; count++) {
    const socket = openSocket();
    socket.write("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n");
    await once(socket, "data");
  }
  expect((await request("GET", "/v1/users")).status).toBe(200);
}, 60_000);

test("docs/reference/admin-api.yaml matches the routes", async () => {
  // After changing the API, run: npm run test:process -- test/admin/api/server --update
  const { text } = await request("GET", "/v1/openapi.yaml");
  await expect(text).toMatchFileSnapshot("../../../docs/reference/admin-api.yaml");
});

test("creates, updates and deletes a user, and returns its secret key only once", async () => {
  const created = await request("POST", "/v1/users", { name: "alice", email: "a@example.com" });
  expect([created.status, json(created)]).toMatchObject([201, { name: "alice", role: "user" }]);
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
    ["bob", "default", "root", "viewer"],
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
  ["POST", "/v1/users", { name: "bob" }, 409, "EXISTS"],
  ["POST", "/v1/users", { name: "carol", is_admin: true }, 400, "INVALID"],
  ["POST", "/v1/users", [], 400, "INVALID"],
  ["PATCH", "/v1/users/bob", { role: "root" }, 400, "INVALID"],
  ["PATCH", "/v1/users/bob", { quota: { bytesMax: -1 } }, 400, "INVALID"],
  ["PUT", "/v1/users/bob/policy", { policy: "{}" }, 400, "MalformedPolicy"],
  ["POST", "/v1/users/bob/keys", { policy: "" }, 400, "MalformedPolicy"],
  ["DELETE", "/v1/users/bob/keys/none/policy", undefined, 404, "NOT_FOUND"],
  ["PATCH", "/v1/users/bob", { name: "carol" }, 400, "INVALID"],
  ["POST", "/v1/users", { name: "carol", displayName: "\ud800" }, 400, "INVALID"],
  ["POST", "/v1/commands", { type: "format" }, 400, "INVALID"],
  ["POST", "/v1/commands", { type: "osdOut", osds: [2 ** 31] }, 400, "INVALID"],
  ["POST", "/v1/commands", { type: "osdOut", osds: [7] }, 409, "NOT_FOUND"],
  ["POST", "/v1/osds/7/kill", undefined, 404, "NOT_FOUND"],
  ["DELETE", "/v1/osds/7", undefined, 404, "NOT_FOUND"],
  ["POST", "/v1/osds", { host: "default" }, 409, "Rejected"],
  ["POST", "/v1/s3/presigned-urls", { method: "GET", query: { "a\n": 1 } }, 400, "INVALID"],
  ["PUT", "/v1/config/controller/balancer-interval", { text: "soon" }, 400, "INVALID"],
  ["GET", "/v1/znodes?path=kelp", undefined, 400, "INVALID"],
  ["GET", "/v1/buckets/a%2Fb", undefined, 400, "INVALID"],
])(
  "%s %s with %j fails with %i %s and changes nothing",
  async (method, path, body, status, code) => {
    const before = (await request("GET", "/v1/users")).text;
    expect(outcomeOf(await request(method, path, body))).toBe(`${status} ${code}`);
    expect((await request("GET", "/v1/users")).text).toBe(before);
  },
);

test("reports buckets, usage, object locations, health and a gateway's metrics", async () => {
  const s3 = signingClient(cluster.info.s3.endpoint, "bob");
  const created = [...Array.from({ length: 20 }, (_, index) => `more${index + 10}`), "one"];
  for (const name of created) await s3.send("PUT", `/${name}`);
  await s3.send("PUT", "/one/key", "hello");
  const names: string[] = [];
  let after = "";
  do {
    const page = json(await request("GET", `/v1/buckets${after}`));
    names.push(...page.buckets.map(({ name }: { name: string }) => name));
    after = page.next === undefined ? "" : `?after=${page.next}`;
  } while (after !== "");
  expect(names).toEqual(created);
  const usage = { objects: 1, bytes: 5 };
  expect(json(await request("GET", "/v1/buckets/one"))).toMatchObject({ owner: "bob", usage });
  expect(json(await request("GET", "/v1/users/bob/usage"))).toEqual(usage);
  // An earlier request may have cached the total.
  const readTotal = async () => json(await request("GET", "/v1/s3/usage"));
  await expect.poll(readTotal, { interval: 1_000 }).toMatchObject({ buckets: 21, ...usage });
  const { pieces } = json(await request("GET", "/v1/buckets/one/location?key=key"));
  expect(pieces).toMatchObject([{ role: "index", length: 5, acting: [0] }]);
  const { status } = JSON.parse(await cluster.kelp("health", "--json"));
  expect(json(await request("GET", "/v1/health")).status).toBe(status);
  const metrics = await apiClient(cluster.info.admin, "root").get("/v1/metrics");
  expect(metrics.text).toContain('kelp_s3_requests_total{operation="PutObject",status="200"} 1');
});

test("a preview changes nothing, and each change is in the cluster log with its author", async () => {
  const command = { type: "flagSet", flags: ["noout"] };
  expect(json(await request("POST", "/v1/previews/command", command))).toMatchObject({ pgs: 0 });
  expect(JSON.parse(await cluster.kelp("map", "dump")).flags).not.toContain("noout");
  const { epoch, isChanged } = json(await request("POST", "/v1/commands", command));
  const repeated = json(await request("POST", "/v1/commands", command));
  expect([isChanged, repeated.isChanged]).toEqual([true, false]);
  const [newest] = json(await request("GET", `/v1/epochs?to=${epoch}`));
  expect(newest).toMatchObject({ epoch, isUndoable: true, causes: [{ author: "root@127.0.0.1" }] });
  await request("PUT", "/v1/config/controller/balancer-interval", { text: "1h" });
  await request("PUT", "/v1/health/mutes/OSD_DOWN", {});
  await request("PATCH", "/v1/users/bob", { bucketsMax: 70 });
  await request("POST", "/v1/s3/bucket-changes", { method: "PUT", bucket: "three", user: "bob" });
  const changes = ["noout", "balancer-interval to 1h", "OSD_DOWN", "bucketsMax", "bucket three"];
  const listUnlogged = async () => {
    const lines = JSON.parse(await cluster.kelp("log", "--json")) as { text: string }[];
    const own = lines.filter(({ text }) => text.includes("root@127.0.0.1"));
    return changes.filter((change) => !own.some(({ text }) => text.includes(change)));
  };
  await expect.poll(listUnlogged, { timeout: 20_000 }).toEqual([]);
}, 60_000);

test("a connection that is waiting for the API process closes when that process dies", async () => {
  const pid = await cluster.pidOf("mon.1.admin");
  process.kill(pid, "SIGSTOP");
  const socket = openSocket().resume();
  await once(socket, "connect");
  // The monitor passes the socket on before it serves this command.
  await cluster.kelp("health", "--json");
  process.kill(pid, "SIGKILL");
  await expect.poll(() => socket.destroyed, { timeout: 10_000 }).toBe(true);
  expect((await request("GET", "/v1/users")).status).toBe(200);
}, 60_000);
