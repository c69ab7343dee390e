import { describe, expect, test, vi } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import {
  MAX_CONCURRENT_REQUESTS,
  MAX_INBOUND_BYTES,
  RequestServer,
  RunningRequest,
} from "../../../cluster/net/request-server.ts";
import { RequestTable } from "../../../cluster/net/request-table.ts";
import type { RequestContext, TransportHandler } from "../../../cluster/net/transport.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";

type Handler = Pick<TransportHandler<string>, "receive" | "handleRequest">;

const NEVER: Handler = {
  receive: () => new Promise(() => {}),
  handleRequest: () => new Promise(() => {}),
};
const received = { from: peerName("osd.1"), message: "m", payload: new Uint8Array() };

function setUp(handler: Partial<Handler>) {
  const scheduler = new Scheduler();
  const events: string[] = [];
  const server = new RequestServer<string>({
    clock: virtualClock(scheduler),
    handler: { ...NEVER, ...handler },
    respond: (correlation, { message }) => events.push(`${correlation}: ${message}`),
    respondWithError: (correlation, error) =>
      events.push(`${correlation}: ${error.code} ${error.message}`),
    changed: () => {},
    close: (reason) => events.push(`close: ${reason}`),
    fail: (error) => events.push(`fail: ${String(error)}`),
  });
  const sendRequest = (correlation: number): void =>
    server.handleRequest(received, { correlation, timeoutMs: 1000, bytes: 1 });
  const settle = () => scheduler.run(() => false, scheduler.nowMs + 1);
  return { server, events, sendRequest, settle };
}

test("a response carries the correlation ID of its request", async () => {
  const { server, events, sendRequest, settle } = setUp({
    handleRequest: async () => ({ message: "yes" }),
  });
  sendRequest(7);
  expect(server.isIdle).toBe(false);
  await settle();
  expect(events).toEqual(["7: yes"]);
  expect(server.isIdle).toBe(true);
});

test("limits concurrent requests", async () => {
  const latch = new Latch();
  const { server, sendRequest, settle } = setUp({
    handleRequest: () => latch.released.then(() => ({ message: "yes" })),
  });
  for (let correlation = 1; correlation <= MAX_CONCURRENT_REQUESTS; correlation++) {
    expect(server.hasCapacity).toBe(true);
    sendRequest(correlation);
  }
  expect(server.hasCapacity).toBe(false);
  latch.release();
  await settle();
  expect(server.hasCapacity).toBe(true);
});

test("limits the bytes of unfinished messages", async () => {
  const latch = new Latch();
  const { server, settle } = setUp({ receive: () => latch.released });
  server.receive(received, MAX_INBOUND_BYTES);
  expect(server.hasCapacity).toBe(true);
  server.receive(received, 1);
  expect(server.hasCapacity).toBe(false);
  latch.release();
  await settle();
  expect(server.hasCapacity).toBe(true);
});

test("a message that is handled synchronously uses no capacity", () => {
  const { server } = setUp({ receive: () => undefined });
  server.receive(received, 2 * MAX_INBOUND_BYTES);
  expect(server.hasCapacity).toBe(true);
});

test("a cancelled request aborts its handler and gets no response", async () => {
  let context: RequestContext | undefined;
  const latch = new Latch();
  const { server, events, sendRequest, settle } = setUp({
    handleRequest: (_, requestContext) => {
      context = requestContext;
      return latch.released.then(() => ({ message: "unwanted" }));
    },
  });
  sendRequest(7);
  server.cancel(7);
  server.cancel(8);
  expect(context?.signal.aborted).toBe(true);
  latch.release();
  await settle();
  expect(events).toEqual([]);
  expect(server.isIdle).toBe(true);
});

describe("handler errors", () => {
  const clusterError = new ClusterError("STORE_FULL", "disk full");
  const codecError = new CodecError("TRUNCATED", "4 bytes expected", 0);
  const bug = new TypeError("oops");
  const failWith = (error: Error, how: string) => (): Promise<never> => {
    if (how === "synchronously") throw error;
    return Promise.reject(error);
  };

  describe.each(["synchronously", "asynchronously"] as const)("thrown %s", (how) => {
    test.each([
      [clusterError, "7: STORE_FULL disk full"],
      [codecError, "7: REMOTE_FAILED malformed payload: 4 bytes"],
      [bug, "fail: TypeError: oops"],
    ])("for a request: %s", async (error, expected) => {
      const { events, sendRequest, settle } = setUp({ handleRequest: failWith(error, how) });
      sendRequest(7);
      await settle();
      expect(events).toEqual([expect.stringContaining(expected)]);
    });

    test.each([
      [clusterError, "close: message handler failed: disk full"],
      [codecError, "close: message handler failed: malformed payload"],
      [bug, "fail: TypeError: oops"],
    ])("for a one-way message: %s", async (error, expected) => {
      const { events, server, settle } = setUp({ receive: failWith(error, how) });
      server.receive(received, 1);
      await settle();
      expect(events).toEqual([expect.stringContaining(expected)]);
    });
  });
});

test("RunningRequest aborts its signal on cancellation", () => {
  const running = new RunningRequest(virtualClock(new Scheduler()), 100);
  const { signal } = running;
  expect(signal.aborted).toBe(false);
  running.abort();
  expect([signal.aborted, running.isAborted]).toEqual([true, true]);
});

test("RunningRequest aborts its signal at the deadline", async () => {
  const scheduler = new Scheduler();
  const running = new RunningRequest(virtualClock(scheduler), 100);
  expect(running.deadlineMs).toBe(100);
  const { signal } = running;
  await scheduler.run(() => false, 99);
  expect(signal.aborted).toBe(false);
  await scheduler.run(() => false, 101);
  expect([signal.aborted, running.isAborted]).toEqual([true, true]);
});

test("a finished RunningRequest does not abort later", async () => {
  const scheduler = new Scheduler();
  const running = new RunningRequest(virtualClock(scheduler), 100);
  const { signal } = running;
  running.finish();
  await scheduler.run(() => false, 1000);
  expect(signal.aborted).toBe(false);
});

describe("RequestTable", () => {
  function setUp() {
    const scheduler = new Scheduler();
    const table = new RequestTable<string>(virtualClock(scheduler));
    const outcomes: string[] = [];
    const open = (name: string, timeoutMs = 1000, signal?: AbortSignal): number => {
      const correlation = table.nextCorrelation();
      const options = signal === undefined ? { timeoutMs } : { timeoutMs, signal };
      table
        .wait(correlation, options, () => outcomes.push(`${name}: cancel sent`))
        .then(
          ({ message }) => outcomes.push(`${name}: ${message}`),
          (error: ClusterError) => outcomes.push(`${name}: ${error.code}`),
        );
      return correlation;
    };
    const respond = (correlation: number, message: string): boolean =>
      table.resolve(correlation, { from: peerName("osd.1"), message, payload: new Uint8Array() });
    const advanceClock = (ms: number) => scheduler.run(() => false, scheduler.nowMs + ms);
    return { table, outcomes, open, respond, advanceClock };
  }

  test("matches responses to requests in any order", async () => {
    const { table, outcomes, open, respond, advanceClock } = setUp();
    const first = open("a");
    const second = open("b");
    expect(respond(second, "two")).toBe(true);
    expect(respond(first, "one")).toBe(true);
    await advanceClock(1);
    expect(outcomes).toEqual(["b: two", "a: one"]);
    expect(table.size).toBe(0);
  });

  test("ignores a duplicate response and a late timeout", async () => {
    const { outcomes, open, respond, advanceClock } = setUp();
    const correlation = open("a", 100);
    respond(correlation, "one");
    expect(respond(correlation, "again")).toBe(false);
    await advanceClock(200);
    expect(outcomes).toEqual(["a: one"]);
  });

  test("a timeout rejects the request and notifies the peer", async () => {
    const { outcomes, open, respond, advanceClock } = setUp();
    const correlation = open("a", 100);
    await advanceClock(99);
    expect(outcomes).toEqual([]);
    await advanceClock(2);
    expect(outcomes).toEqual(["a: cancel sent", "a: TIMEOUT"]);
    expect(respond(correlation, "late")).toBe(false);
  });

  test("a lost connection rejects every request", async () => {
    const { table, outcomes, open, advanceClock } = setUp();
    open("a");
    open("b");
    table.rejectAll(new ClusterError("CONNECTION_LOST", "gone"));
    await advanceClock(1);
    expect(outcomes).toEqual(["a: CONNECTION_LOST", "b: CONNECTION_LOST"]);
    expect(table.size).toBe(0);
  });

  test("removes its abort listener when a request settles", async () => {
    const { open, respond, advanceClock } = setUp();
    const { signal } = new AbortController();
    const add = vi.spyOn(signal, "addEventListener");
    const remove = vi.spyOn(signal, "removeEventListener");
    respond(open("a", 1000, signal), "one");
    open("b", 100, signal);
    await advanceClock(200);
    expect(add).toHaveBeenCalledTimes(2);
    expect(remove.mock.calls.map(([, listener]) => listener)).toEqual(
      add.mock.calls.map(([, listener]) => listener),
    );
  });

  test("skips correlation IDs in use after wrapping around", () => {
    const table = new RequestTable<string>(virtualClock(new Scheduler()), undefined, 3);
    table.nextCorrelation();
    const waiting = table.nextCorrelation();
    table.wait(waiting, { timeoutMs: 1000 }, () => {}).catch(() => {});
    expect([3, 4, 5, 6].map(() => table.nextCorrelation())).toEqual([3, 1, 3, 1]);
  });
});
