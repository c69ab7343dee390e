import { once } from "node:events";
import { get as httpGet } from "node:http";
import { connect } from "node:net";
import { afterEach, beforeEach, describe, expect, expectTypeOf, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { HttpPort } from "../../../cluster/runtime/http-port.ts";
import {
  type Counter,
  counter,
  gauge,
  histogram,
  MAX_LABEL_LENGTH,
  Metrics,
  OTHER,
} from "../../../cluster/runtime/metrics.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";

const table = {
  operations: counter({
    name: "operations_total",
    help: "Client operations by kind and outcome.",
    labels: ["operation", "status"],
    maxSeries: 3,
  }),
  restarts: counter({ name: "restarts_total", help: "Restarts." }),
  latency: histogram({ name: "latency_seconds", help: "Latency.", buckets: [0.01, 0.1, 1] }),
  queue: gauge({ name: "queue_bytes", help: "Queued bytes.", labels: ["peer"], maxSeries: 2 }),
  epoch: gauge({ name: "map_epoch", help: "Epoch of the map." }),
};

/** The samples of a scrape: "name{labels}" to value. */
async function samples(metrics: Metrics): Promise<Record<string, number>> {
  const { text } = await metrics.expose();
  const lines = text.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  return Object.fromEntries(
    lines.map((line) => {
      const space = line.lastIndexOf(" ");
      return [line.slice(0, space), Number(line.slice(space + 1))];
    }),
  );
}

let metrics: Metrics;

beforeEach(() => {
  metrics = new Metrics();
});

test("a scrape has the type, help and prefix that Prometheus expects", async () => {
  metrics.add(table).restarts.add(1);
  const { contentType, text } = await metrics.expose();
  expect(contentType).toBe("text/plain; version=0.0.4; charset=utf-8");
  expect(text).toContain(
    "# HELP kelp_restarts_total Restarts.\n# TYPE kelp_restarts_total counter",
  );
});

test("counters add up per combination of labels", async () => {
  const { operations, restarts } = metrics.add(table);
  restarts.add(1);
  restarts.add(2);
  operations.add(1, { operation: "read", status: "ok" });
  operations.add(4, { status: "ok", operation: "read" });
  operations.add(1, { operation: "read", status: "failed" });
  expect(await samples(metrics)).toMatchObject({
    kelp_restarts_total: 3,
    'kelp_operations_total{operation="read",status="ok"}': 5,
    'kelp_operations_total{operation="read",status="failed"}': 1,
  });
  expect(() => restarts.add(-1)).toThrow(AssertionError);
});

test("histograms count into every bucket at or above the value", async () => {
  const { latency } = metrics.add(table);
  for (const seconds of [0.005, 0.1, 0.5, 7]) latency.observe(seconds);
  expect(await samples(metrics)).toMatchObject({
    'kelp_latency_seconds_bucket{le="0.01"}': 1,
    'kelp_latency_seconds_bucket{le="0.1"}': 2,
    'kelp_latency_seconds_bucket{le="1"}': 3,
    'kelp_latency_seconds_bucket{le="+Inf"}': 4,
    kelp_latency_seconds_count: 4,
  });
});

describe("gauges", () => {
  test("are read at every scrape", async () => {
    let epoch = 7;
    metrics.add(table).epoch.read((set) => set(epoch));
    expect(await samples(metrics)).toMatchObject({ kelp_map_epoch: 7 });
    epoch = 8;
    expect(await samples(metrics)).toMatchObject({ kelp_map_epoch: 8 });
  });

  test("drop series that are no longer set", async () => {
    const queues = new Map([
      ["osd.1", 10],
      ["osd.2", 20],
    ]);
    metrics.add(table).queue.read((set) => {
      for (const [peer, bytes] of queues) set(bytes, { peer });
    });
    expect(await samples(metrics)).toMatchObject({ 'kelp_queue_bytes{peer="osd.2"}': 20 });
    queues.delete("osd.2");
    expect(await samples(metrics)).not.toHaveProperty(['kelp_queue_bytes{peer="osd.2"}']);
  });

  test("expose the last value set for a series, not the sum", async () => {
    const { queue, epoch } = metrics.add(table);
    epoch.read((set) => {
      set(5);
      set(7);
    });
    queue.read((set) => {
      set(5, { peer: "a" });
      set(7, { peer: "a" });
    });
    expect(await samples(metrics)).toMatchObject({
      kelp_map_epoch: 7,
      'kelp_queue_bytes{peer="a"}': 7,
    });
  });

  test("are not exposed until they are set", async () => {
    metrics.add({ epoch: table.epoch, queue: table.queue });
    expect(await samples(metrics)).toEqual({});
  });

  test.each([
    [Number.NaN, "NaN"],
    [Number.POSITIVE_INFINITY, "+Inf"],
    [Number.NEGATIVE_INFINITY, "-Inf"],
  ])("format %d as Prometheus does", async (value, formatted) => {
    const help = "Help text that ends in Nan";
    const odd = gauge({ name: "odd", help, labels: ["of"] });
    metrics.add({ odd }).odd.read((set) => set(value, { of: "a Nan" }));
    const { text } = await metrics.expose();
    expect(text).toContain(`# HELP kelp_odd ${help}\n`);
    expect(text).toContain(`\nkelp_odd{of="a Nan"} ${formatted}\n`);
  });

  test('sum the series beyond the limit under the label "other", separately for each scrape', async () => {
    let peers = ["a", "b", "c", "d"];
    metrics.add(table).queue.read((set) => {
      for (const peer of peers) set(10, { peer });
    });
    expect(await samples(metrics)).toMatchObject({
      'kelp_queue_bytes{peer="a"}': 10,
      'kelp_queue_bytes{peer="b"}': 10,
      'kelp_queue_bytes{peer="other"}': 20,
    });
    peers = ["d"];
    expect(await samples(metrics)).toMatchObject({ 'kelp_queue_bytes{peer="d"}': 10 });
  });
});

describe("client-controlled labels", () => {
  test("are limited in cardinality without losing counts", async () => {
    const { operations } = metrics.add(table);
    for (let index = 0; index < 1_000; index++) {
      operations.add(1, { operation: `op${index % 100}`, status: "ok" });
    }
    const counts = Object.entries(await samples(metrics)).filter(([name]) =>
      name.startsWith("kelp_operations_total"),
    );
    expect(counts).toHaveLength(3 + 1);
    expect(counts.reduce((sum, [, count]) => sum + count, 0)).toBe(1_000);
    expect(Object.fromEntries(counts)).toMatchObject({
      'kelp_operations_total{operation="op2",status="ok"}': 10,
      [`kelp_operations_total{operation="${OTHER}",status="${OTHER}"}`]: 970,
    });
  });

  test("are truncated", async () => {
    metrics.add(table).operations.add(1, { operation: "x".repeat(100_000), status: "ok" });
    const truncated = "x".repeat(MAX_LABEL_LENGTH);
    expect(await samples(metrics)).toHaveProperty([
      `kelp_operations_total{operation="${truncated}",status="ok"}`,
    ]);
  });
});

test("two registries of one process share nothing", async () => {
  const [first, second] = [new Metrics(), new Metrics()];
  const live = first.add(table);
  second.add(table).restarts.add(5);
  live.restarts.add(1);
  expect(await samples(first)).toMatchObject({ kelp_restarts_total: 1 });
  expect(await samples(second)).toMatchObject({ kelp_restarts_total: 5 });
});

test("rejects a duplicate metric name", () => {
  metrics.add(table);
  expect(() => metrics.add(table)).toThrow();
});

test("process metrics are opt-in", async () => {
  expect(await samples(metrics)).toEqual({});
  metrics.addProcessMetrics();
  expect(await samples(metrics)).toHaveProperty(["kelp_process_resident_memory_bytes"]);
});

test("labels are required by the types", () => {
  const { operations, restarts } = new Metrics().add(table);
  expectTypeOf(operations).toEqualTypeOf<Counter<"operation" | "status">>();
  expectTypeOf(restarts.add).parameters.toEqualTypeOf<[amount: number]>();
});

describe("HttpPort", () => {
  const ports: HttpPort[] = [];

  async function start(whyNotReady: () => string | undefined = () => undefined) {
    const { scrapes } = metrics.add({
      scrapes: gauge({ name: "scrapes", help: "Number of scrapes." }),
    });
    let scrapeCount = 0;
    scrapes.read((set) => set(scrapeCount));
    metrics.beforeScrape(() => {
      scrapeCount += 1;
    });
    const port = new HttpPort({
      metrics,
      whyNotReady,
      localPaths: ["/slow"],
      pages: { "/slow": () => ({ slowest: [] }) },
    });
    ports.push(port);
    const address = await port.listen("127.0.0.1:0");
    return async (path: string, method = "GET") => {
      const response = await fetch(`http://${address}${path}`, { method });
      return { status: response.status, text: await response.text(), headers: response.headers };
    };
  }

  afterEach(async () => {
    await Promise.all(ports.splice(0).map((port) => port.close()));
  });

  test("metrics are collected for each scrape", async () => {
    const get = await start();
    await get("/metrics");
    const { status, text, headers } = await get("/metrics?x=1");
    expect([status, headers.get("content-type")]).toEqual([
      200,
      expect.stringContaining("text/plain; version=0.0.4"),
    ]);
    expect(text).toContain("kelp_scrapes 2");
  });

  test("/healthz always succeeds, and /readyz reflects readiness", async () => {
    let reason: string | undefined = "there is no quorum";
    const get = await start(() => reason);
    expect(await get("/healthz")).toMatchObject({ status: 200, text: "ok\n" });
    expect(await get("/readyz")).toMatchObject({ status: 503, text: "there is no quorum\n" });
    reason = undefined;
    expect(await get("/readyz")).toMatchObject({ status: 200, text: "ok\n" });
    expect(await get("/readyz", "HEAD")).toMatchObject({ status: 200, text: "" });
  });

  test("serves additional pages as JSON", async () => {
    const get = await start();
    const { status, text, headers } = await get("/slow");
    expect([status, headers.get("content-type")]).toEqual([200, "application/json"]);
    expect(JSON.parse(text)).toEqual({ slowest: [] });
  });

  test.runIf(process.platform === "linux")("refuses local pages to other hosts", async () => {
    const pages = { "/slow": () => [], "/status": () => ({}) };
    const options = { metrics, whyNotReady: () => undefined, pages, localPaths: ["/slow"] };
    const port = new HttpPort(options);
    ports.push(port);
    const address = await port.listen("127.0.0.1:0");
    const statuses = ["/slow", "/status", "/metrics"].map(async (path) => {
      const request = httpGet(`http://${address}${path}`, { localAddress: "127.0.0.2" });
      const [response] = await once(request, "response");
      return response.resume().statusCode;
    });
    expect(await Promise.all(statuses)).toEqual([403, 200, 200]);
  });

  test("idle connections are evicted instead of failing a probe", async () => {
    const port = new HttpPort({ metrics, whyNotReady: () => undefined });
    ports.push(port);
    const url = new URL(`http://${await port.listen("127.0.0.1:0")}/healthz`);
    const idle = Array.from({ length: 100 }, () =>
      connect(Number(url.port), url.hostname).on("error", () => {}),
    );
    await Promise.all(idle.map((socket) => once(socket, "connect")));
    expect((await fetch(url)).status).toBe(200);
    await expect.poll(() => idle.filter(({ closed }) => !closed).length).toBeLessThan(64);
  });

  test("rejects unknown paths and methods", async () => {
    const get = await start();
    expect(await get("/commands/stat")).toMatchObject({
      status: 404,
      text: expect.stringMatching(/: \/metrics, \/healthz, \/readyz, \/slow\n$/),
    });
    expect((await get("/toString")).status).toBe(404);
    expect((await get("/metrics", "POST")).status).toBe(405);
  });

  test("fails with CANNOT_LISTEN if the address is in use", async () => {
    const options = { metrics, whyNotReady: () => undefined };
    const first = new HttpPort(options);
    ports.push(first);
    const address = await first.listen("127.0.0.1:0");
    await expectRejection(new HttpPort(options).listen(address), "CANNOT_LISTEN");
  });
});
