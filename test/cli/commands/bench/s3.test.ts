import { once } from "node:events";
import { createServer, type IncomingMessage, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { runInProcess } from "../../kelp-command.ts";

type Response = readonly [status: number, body?: string | Buffer];

/** Buckets and objects by path. */
let stored: Map<string, Buffer>;
let intercept: (request: IncomingMessage) => Response | undefined;
let server: Server;
const EXISTING = ["/photos", "/photos/16/00000000"];

function respond(method: string, url: string, body: Buffer): Response {
  const [path = "", query] = url.split("?");
  const keys = () => [...stored.keys()].filter((key) => key.startsWith(`${path}/`));
  if (query !== undefined) {
    const page = keys().slice(0, 1_000);
    return [200, page.map((key) => `<Key>${key.slice(path.length + 1)}</Key>`).join("")];
  }
  if (method === "GET") return stored.has(path) ? [200, stored.get(path) as Buffer] : [404];
  if (method === "PUT") {
    stored.set(path, body);
    return [200];
  }
  if (keys().length > 0) return [409];
  return [stored.delete(path) ? 204 : 404];
}

beforeEach(async () => {
  stored = new Map(EXISTING.map((path) => [path, Buffer.alloc(0)]));
  intercept = () => undefined;
  server = createServer((request, response) => {
    const { method = "", url = "" } = request;
    void buffer(request).then((received) => {
      const [status, body] = intercept(request) ?? respond(method, url, received);
      response.writeHead(status, { "content-type": "application/xml" }).end(body);
    });
  });
  server.maxRequestsPerSocket = 50;
  await once(server.listen(0, "127.0.0.1"), "listening");
  vi.stubEnv("AWS_ACCESS_KEY_ID", "access");
  vi.stubEnv("AWS_SECRET_ACCESS_KEY", "secret");
  vi.stubEnv("AWS_REGION", "us-east-1");
});

afterEach(() => {
  server.close();
  vi.unstubAllEnvs();
  expect([...stored.keys()]).toEqual(EXISTING);
});

function bench(...args: string[]) {
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const sizes = ["--sizes", "16", "--objects", "4", "--concurrency", "2"];
  const times = ["--duration", "20ms", "--warm-up", "0ms"];
  return runInProcess(["bench", "s3", "--endpoint", endpoint, ...sizes, ...times, ...args]);
}

test("prints a row per workload within 80 columns", async () => {
  const { out, exitCode } = await bench("--sizes", "16,1KiB", "--workloads", "get,put,delete");
  const lines = out.trimEnd().split("\n");
  expect(exitCode).toBe(0);
  expect(lines.map((line) => line.split("  ")[0])).toEqual([
    ...["workload", "PUT 16 B", "GET 16 B", "DELETE 16 B"],
    ...["PUT 1 KiB", "GET 1 KiB"],
  ]);
  expect(Math.max(...lines.map(({ length }) => length))).toBeLessThanOrEqual(80);
});

test("deletes only existing objects, for the whole duration", async () => {
  const { out } = await bench("--workloads", "delete", "--duration", "100ms", "--json");
  const [result] = JSON.parse(out).results;
  expect(result.seconds).toBeGreaterThanOrEqual(0.1);
  expect(result.perSecond).toBeCloseTo(result.count / result.seconds);
});

test.each([
  ["get", /\/16\//, [200, "short"], "GetObject returned 5 bytes instead of 16"],
  ["get", /\/16\//, [503, "<Code>SlowDown</Code>"], "GetObject failed with status 503: SlowDown"],
  ["list", /prefix/, [200, "<Key>a</Key>"], "ListObjectsV2 returned 1 of 1000 keys"],
] as const)("fails and cleans up after a wrong %s response", async (name, url, response, text) => {
  intercept = (request) =>
    request.method === "GET" && url.test(`${request.url}`) ? response : undefined;
  const { err, exitCode } = await bench("--workloads", name);
  expect(err).toContain(text);
  expect(exitCode).toBe(1);
});

test("cleans up when interrupted", async () => {
  const others = process.listeners("SIGINT");
  intercept = () => {
    const handler = process.listeners("SIGINT").find((listener) => !others.includes(listener));
    if (stored.size !== 20) return undefined;
    handler?.("SIGINT");
    return undefined;
  };
  expect(await bench("--duration", "10m")).toMatchObject({ out: "", exitCode: 130 });
});

test("explains rejected credentials", async () => {
  intercept = () => [403, "<Code>InvalidAccessKeyId</Code>"];
  const { err } = await bench();
  expect(err).toContain(
    "CreateBucket failed with status 403: InvalidAccessKeyId\n  Check the keys",
  );
});

test.each([
  ["--workloads", "put,copy", "list of put, get, list, delete"],
  ["--endpoint", "http://host/bucket", "without a path"],
  ["--sizes", "1GiB", "exceed 1.0 GiB"],
  ["--duration", "0s", "--duration must be"],
  ["--secret-key", "", "no secret key"],
])("rejects %s %j", async (flag, value, message) => {
  const { err, exitCode } = await bench(flag, value);
  expect(err).toContain(message);
  expect(exitCode).toBe(2);
});
