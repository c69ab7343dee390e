import type { ChildProcess } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { Socket } from "node:net";
import { setImmediate } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { RateLimiter } from "../../../cluster/net/rate-limiter.ts";
import { gauge, Metrics } from "../../../cluster/runtime/metrics.ts";
import { SHUTDOWN_TIMEOUT_MS } from "../../../cluster/runtime/shutdown.ts";
import { CERTIFICATE_EXPIRY, GATEWAY_METRICS } from "../../../gateway/daemon/gateway-metrics.ts";
import type { PrimaryMessage } from "../../../gateway/daemon/primary-link.ts";
import {
  DRAIN_TIMEOUT_MS,
  MAX_MISSED_HEARTBEATS,
  QUERY_TIMEOUT_MS,
  WorkerPool,
} from "../../../gateway/daemon/workers.ts";
import { QuotaAccounts } from "../../../gateway/store/quota-accounts.ts";
import { FakeClock } from "../store/fake-cluster.ts";

const MEMORY = gauge({ name: "process_resident_memory_bytes", help: "Memory." });
const REQUESTS = 'kelp_s3_requests_total{operation="Get",status="200"}';
const ALICE = { key: "user alice", scope: { owner: "alice" }, quota: { bytesMax: 10 } };
const MAX_OPEN_FILES = 200;

/** Returns the metrics of a process that has served one request. */
function createMetrics(): Metrics {
  const metrics = new Metrics();
  const live = metrics.add({ ...GATEWAY_METRICS, memory: MEMORY, expiry: CERTIFICATE_EXPIRY });
  live.requests.add(1, { operation: "Get", status: "200" });
  live.seconds.observe(0.5, { operation: "Get" });
  live.memory.read((set) => set(100));
  live.expiry.read((set) => set(7));
  return metrics;
}

class FakeWorker extends EventEmitter {
  readonly #metrics = createMetrics();
  readonly #received: string[] = [];
  connected = true;
  isHung = false;
  isReady = true;
  hasTransfers = false;

  readonly fork = () => this as unknown as ChildProcess;

  count(type: PrimaryMessage["type"]): number {
    return this.#received.filter((each) => each === type).length;
  }

  async reserve(id: number, bytes: number): Promise<string> {
    this.emit("message", { type: "reserve", id, call: 0, holder: ALICE, objects: 1, bytes });
    return (await once(this, "verdict"))[0];
  }

  async send(message: PrimaryMessage): Promise<void> {
    const { type } = message;
    if (type === "verdict") this.emit(type, message.verdict);
    this.#received.push(type);
    const { text } = await this.#metrics.expose();
    if (this.isHung) return;
    if (type === "status") this.emit("message", { type, isReady: this.isReady });
    if (type === "metrics") this.emit("message", { type, text });
    if (type === "stop" && !this.hasTransfers) this.kill();
  }

  kill(signal?: string): void {
    this.connected = false;
    this.emit("exit", 0, signal);
  }
}

async function startPool() {
  const [clock, metrics] = [new FakeClock(), createMetrics()];
  const totalUsage = vi.fn(async () => ({ objects: 0, bytes: 0, buckets: 0 }));
  const quotas = new QuotaAccounts({ totalUsage, usage: vi.fn(), getIndex: vi.fn() }, clock);
  const options = { clock, metrics, quotas, maxOpenFiles: MAX_OPEN_FILES };
  const pool = new WorkerPool({ ...options, log: SILENT_LOG, onAccessLine: () => {} });
  const [first, second] = [new FakeWorker(), new FakeWorker()];
  await pool.resize(1, first.fork);
  await pool.resize(2, second.fork);
  const advance = async (durationMs = QUERY_TIMEOUT_MS) => {
    await setImmediate();
    clock.advance(durationMs);
    await setImmediate();
  };
  const accept = (length: number) =>
    Promise.all(Array.from({ length }, () => pool.handOff(new Socket())));
  const scrape = async () => (await metrics.expose()).text.split("\n");
  return { clock, pool, first, second, advance, accept, scrape, totalUsage };
}

test("the primary and its workers share a burst of connections evenly", async () => {
  const { first, second, accept } = await startPool();
  await accept(30);
  expect([first.count("connection"), second.count("connection")]).toEqual([10, 10]);
});

test.each([{ isHung: true }, { isReady: false }])(
  "no connection goes to a worker with %o",
  async (fault) => {
    const { pool, first, advance, accept } = await startPool();
    Object.assign(first, fault);
    await Promise.all([accept(6), advance()]);
    // Later connections do not wait for another timeout.
    await accept(6);
    expect(first.count("connection")).toBe(0);
    expect(pool.readyCount).toBe(1);
  },
);

test("a hung worker is killed and its clients are disconnected, but not after a pause of the host", async () => {
  const { pool, first, second, advance } = await startPool();
  const socket = new Socket();
  await pool.handOff(socket);
  first.isHung = true;
  await advance(3_600_000);
  expect([first.connected, socket.destroyed]).toEqual([true, false]);
  for (let beat = 0; beat < MAX_MISSED_HEARTBEATS; beat++) await advance();
  expect([first.connected, socket.destroyed, second.connected]).toEqual([false, true, true]);
});

test("metrics sum counters, histograms and memory, but not timestamps", async () => {
  const { scrape } = await startPool();
  const expected = [
    `${REQUESTS} 3`,
    'kelp_s3_request_seconds_bucket{le="+Inf",operation="Get"} 3',
    "kelp_process_resident_memory_bytes 300",
    "kelp_s3_certificate_expiry_timestamp_seconds 7",
  ];
  expect(await scrape()).toEqual(expect.arrayContaining(expected));
});

test("counters neither fall nor jump when a worker hangs, exits and is replaced", async () => {
  const { pool, first, advance, scrape } = await startPool();
  await scrape();
  first.isHung = true;
  const [whileHung] = await Promise.all([scrape(), advance()]);
  expect(whileHung).toContain(`${REQUESTS} 3`);
  first.kill("SIGKILL");
  expect(await scrape()).toContain(`${REQUESTS} 3`);
  expect(await scrape()).toContain("kelp_process_resident_memory_bytes 200");
  await pool.resize(2, new FakeWorker().fork);
  expect(await scrape()).toContain(`${REQUESTS} 4`);
});

test("a worker's use of a rate limit is charged once in each other process", async () => {
  const { clock, pool, first, second } = await startPool();
  const limiter = new RateLimiter(clock, pool);
  first.emit("message", { type: "usage", usage: [["alice", 3_000]] });
  expect(limiter.delayMs("alice")).toBe(2_000);
  expect([first.count("usage"), second.count("usage")]).toEqual([0, 1]);
});

test("a worker that cannot start is reported, and the others keep serving", async () => {
  const { pool } = await startPool();
  const third = Object.assign(new FakeWorker(), { isHung: true });
  const resizing = pool.resize(3, third.fork);
  third.kill();
  await expect(resizing).rejects.toMatchObject({ code: "REMOTE_FAILED" });
  expect(pool.readyCount).toBe(2);
});

test("shutdown ends in time despite a hung worker, and starts no further worker", async () => {
  const { pool, first, advance } = await startPool();
  first.isHung = true;
  await Promise.all([pool.stop(), advance(SHUTDOWN_TIMEOUT_MS - 1)]);
  await pool.resize(2, () => expect.unreachable());
  expect(pool.readyCount).toBe(0);
});

test("the workers' connections take at most a quarter of the primary's file descriptors", async () => {
  const { first, second, accept, advance } = await startPool();
  const countPassed = async () => (await accept(MAX_OPEN_FILES)).filter(Boolean).length;
  expect([await countPassed(), await countPassed()]).toEqual([MAX_OPEN_FILES / 4, 0]);
  for (const worker of [first, second]) worker.emit("message", { type: "closed", id: 0 });
  await advance();
  expect(await countPassed()).toBe(2);
});

test("workers share a quota, all of which one write may use", async () => {
  const { first, second } = await startPool();
  expect([await first.reserve(0, 6), await first.reserve(0, 10)]).toEqual(["admitted", "admitted"]);
  expect(await second.reserve(0, 1)).toBe("exceeded");
  first.emit("message", { type: "release", id: 0, isRejected: true });
  expect(await second.reserve(0, 10)).toBe("admitted");
  second.emit("message", { type: "release", id: 0, isRejected: false });
  expect(await first.reserve(1, 1)).toBe("exceeded");
});

test("the writes of a worker that exits count only until the usage is next read", async () => {
  const { first, second, advance, totalUsage } = await startPool();
  await first.reserve(0, 4);
  await advance(5_000);
  totalUsage.mockReturnValueOnce(setImmediate({ objects: 0, bytes: 0, buckets: 0 }));
  void first.reserve(1, 1);
  first.kill("SIGKILL");
  expect(await second.reserve(0, 7)).toBe("exceeded");
  void first.reserve(2, 1);
  await advance(5_000);
  expect(await second.reserve(0, 10)).toBe("admitted");
});

test("a worker is told if the primary cannot read the usage", async () => {
  const { first, totalUsage } = await startPool();
  totalUsage.mockRejectedValueOnce(new Error("an index shard is missing"));
  expect(await first.reserve(0, 1)).toBe("usage unknown");
});

test("a surplus worker gets time for its transfers, and does not delay a new worker", async () => {
  const { pool, second, accept, advance } = await startPool();
  const third = new FakeWorker();
  second.hasTransfers = true;
  await Promise.all([pool.resize(1, third.fork), advance(DRAIN_TIMEOUT_MS - 1)]);
  await pool.resize(2, third.fork);
  await accept(6);
  expect([second.connected, second.count("connection")]).toEqual([true, 0]);
  expect(third.count("connection")).toBeGreaterThan(0);
  await advance(1);
  expect(second.connected).toBe(false);
});
