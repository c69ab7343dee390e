import { describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { MAX_OUTBOUND_BYTES } from "../../../cluster/net/connection.ts";
import type { RequestContext } from "../../../cluster/net/transport.ts";
import {
  A,
  B,
  createPair,
  NetworkFixture,
  note,
  SETTLED_MS,
  TestPeer,
  trackOutcome,
} from "./network-fixture.ts";

describe("requests", () => {
  test("resolve with the peer's response", async () => {
    const { fixture, left } = createPair();
    const response = left.transport.request(B, { ...note("?"), payload: utf8("x") });
    await fixture.runFor(100);
    expect(await response).toEqual({
      from: B,
      message: { type: "note", text: "re: ?" },
      payload: new Uint8Array(0),
    });
  });

  test("reject with the code of a ClusterError thrown by the handler", async () => {
    const { fixture, left } = createPair({
      handleRequest: () => Promise.reject(new ClusterError("OVERLOADED", "busy")),
    });
    const request = trackOutcome(left.transport.request(B, note("?")));
    await fixture.runFor(100);
    expect(request.outcome).toBe("OVERLOADED");
  });

  test.each([
    ["handleRequest", { handleRequest: () => Promise.reject(new TypeError("bug")) }],
    ["receive", { receive: () => Promise.reject(new TypeError("bug")) }],
  ])("any other error thrown by %s ends the simulation", async (_name, handler) => {
    const { fixture, left } = createPair(handler);
    left.transport.send(B, note("!"));
    left.transport.request(B, note("?")).catch(() => {});
    await expect(fixture.runFor(100)).rejects.toThrow("bug");
  });

  test("time out on both the caller and the handler", async () => {
    let context: RequestContext | undefined;
    const { fixture, left } = createPair({
      handleRequest: (_received, requestContext) => {
        context = requestContext;
        return new Promise(() => {});
      },
    });
    const request = trackOutcome(left.transport.request(B, note("?"), { timeoutMs: 1_000 }));
    await fixture.runFor(500);
    expect(context?.signal.aborted).toBe(false);
    await fixture.runFor(499);
    expect(request.outcome).toBe("pending");
    await fixture.runFor(100);
    expect(request.outcome).toBe("TIMEOUT");
    expect(context?.signal.aborted).toBe(true);
  });

  test("cancellation rejects immediately and aborts the handler's signal", async () => {
    const signals: AbortSignal[] = [];
    const { fixture, left } = createPair({
      handleRequest: (_received, { signal }) => {
        signals.push(signal);
        return new Promise(() => {});
      },
    });
    const controller = new AbortController();
    const { signal } = controller;
    const request = trackOutcome(left.transport.request(B, note("?"), { signal }));
    await fixture.runFor(100);
    controller.abort();
    await fixture.runFor(0);
    expect(request.outcome).toBe("CANCELLED");
    const late = trackOutcome(left.transport.request(B, note("?"), { signal }));
    await fixture.runFor(100);
    expect(signals.map((each) => each.aborted)).toEqual([true, true]);
    expect(late.outcome).toBe("CANCELLED");
  });

  test("fail with UNREACHABLE if the peer is not running", async () => {
    const fixture = new NetworkFixture();
    const left = new TestPeer(fixture, A);
    left.transport.route(B, "b:1");
    const request = trackOutcome(left.transport.request(B, note("?")));
    await fixture.runFor(100);
    expect(request.outcome).toBe("UNREACHABLE");
  });
});

describe("random faults", () => {
  test("loss: messages are dropped and requests time out", async () => {
    const { fixture, left, right } = createPair({ lossChance: 1 });
    left.transport.send(B, note("lost"));
    const request = trackOutcome(left.transport.request(B, note("?"), { timeoutMs: 100 }));
    await fixture.runFor(SETTLED_MS);
    expect(right.messages).toEqual([]);
    expect(request.outcome).toBe("TIMEOUT");
    expect(fixture.records.filter((line) => line.includes("loss"))).toHaveLength(3);
  });

  test("duplication: a message is delivered twice in separate buffers, a request only once", async () => {
    const payloads: string[] = [];
    const requests: string[] = [];
    const { fixture, left } = createPair({
      duplicateChance: 1,
      receive: ({ payload }) => {
        payloads.push(String.fromCharCode(...payload));
        payload.fill(0);
      },
      handleRequest: async ({ message }) => {
        requests.push(message.text);
        return note("yes");
      },
    });
    left.transport.send(B, { ...note("twice"), payload: utf8("xyz") });
    const request = trackOutcome(left.transport.request(B, note("once")));
    await fixture.runFor(100);
    expect(payloads).toEqual(["xyz", "xyz"]);
    expect(requests).toEqual(["once"]);
    expect(request).toEqual({ outcome: "yes", count: 1 });
  });

  const arrivals = async (inOrder: boolean, seed: number): Promise<number[]> => {
    const faults = { inOrder, delayMsMean: 10, tailChance: 0.1, tailMsMean: 100 };
    const { fixture, left, right } = createPair({ ...faults, seed });
    for (let index = 0; index < 50; index++) left.transport.send(B, note(String(index)));
    await fixture.runFor(SETTLED_MS);
    return right.messages.map((line) => Number(line.split(" ")[1]));
  };

  test("messages are reordered only if inOrder is false", async () => {
    const sent = Array.from({ length: 50 }, (_, index) => index);
    for (let seed = 1; seed <= 5; seed++) {
      expect(await arrivals(true, seed)).toEqual(sent);
      const reordered = await arrivals(false, seed);
      expect(reordered).not.toEqual(sent);
      expect(reordered.toSorted((one, other) => one - other)).toEqual(sent);
    }
  });
});

describe("backpressure", () => {
  const MIB = 1 << 20;
  const big = { ...note("big"), payload: new Uint8Array(MIB) };

  test("a full send queue rejects messages until it drains", async () => {
    const { fixture, left, right } = createPair();
    let sent = 0;
    while (left.transport.send(B, big)) sent += 1;
    expect(sent).toBeGreaterThan(16);
    expect(sent).toBeLessThan(MAX_OUTBOUND_BYTES / MIB);
    const rejected = trackOutcome(left.transport.request(B, big));
    await fixture.runFor(100);
    expect(rejected.outcome).toBe("OVERLOADED");
    expect(right.messages).toHaveLength(sent);
    expect(left.transport.send(B, big)).toBe(true);
  });

  test("messages count against the limit until the receiver has processed them", async () => {
    const finish: (() => void)[] = [];
    const { fixture, left } = createPair({
      receive: () => new Promise<void>((resolve) => finish.push(resolve)),
    });
    let sent = 0;
    while (left.transport.send(B, big)) sent += 1;
    await fixture.runFor(100);
    expect(finish).toHaveLength(sent);
    expect(left.transport.send(B, big)).toBe(false);
    for (const each of finish) each();
    await fixture.runFor(100);
    expect(left.transport.send(B, big)).toBe(true);
  });
});

describe("closing", () => {
  test("drains running requests, rejects new ones, then disconnects", async () => {
    const completions: (() => void)[] = [];
    const { fixture, left, right } = createPair({
      handleRequest: () => new Promise((resolve) => completions.push(() => resolve(note("done")))),
    });
    const running = trackOutcome(left.transport.request(B, note("?")));
    await fixture.runFor(100);
    let isClosed = false;
    void right.transport.close(1_000).then(() => {
      isClosed = true;
    });
    const late = trackOutcome(left.transport.request(B, note("late")));
    expect(right.transport.send(A, note("no more"))).toBe(false);
    const rejected = trackOutcome(right.transport.request(A, note("no more")));
    await fixture.runFor(100);
    expect([isClosed, late.outcome]).toEqual([false, "INTERRUPTED"]);
    expect(rejected.outcome).toBe("INTERRUPTED");
    for (const complete of completions) complete();
    await fixture.runFor(100);
    expect([isClosed, running.outcome]).toEqual([true, "done"]);
    expect(left.events).toEqual([`${B} up`, `${B} down, ${B} is shutting down`]);
    expect(new TestPeer(fixture, B).transport.self).toBe(B);
  });

  test("waits for running requests only until the grace period ends", async () => {
    const { fixture, left, right } = createPair({ handleRequest: () => new Promise(() => {}) });
    const request = trackOutcome(left.transport.request(B, note("?")));
    await fixture.runFor(100);
    void right.transport.close(1_000);
    await fixture.runFor(999);
    expect(request.outcome).toBe("pending");
    await fixture.runFor(100);
    expect(request.outcome).toBe("CONNECTION_LOST");
  });
});
