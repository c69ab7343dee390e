import { randomBytes } from "node:crypto";
import { beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { controllerRegistry } from "../../../cluster/message/controller.ts";
import { KEEPALIVE_MS } from "../../../cluster/net/framed-stream.ts";
import { MAX_UNAUTHENTICATED_CONNECTIONS } from "../../../cluster/net/messenger.ts";
import { MAX_CONCURRENT_REQUESTS } from "../../../cluster/net/request-server.ts";
import {
  assertWithinLimits,
  MESSAGE_LIMITS,
  MESSAGE_OVERHEAD,
  messageSize,
  payloadSize,
  type TransportHandler,
} from "../../../cluster/net/transport.ts";
import { createDeferredMessenger } from "../../../cluster/runtime/deferred-messenger.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import type { MessageOf, Registry } from "../../../cluster/wire/registry.ts";
import {
  A,
  B,
  B_ADDRESS,
  type Member,
  MessengerFixture,
  note,
  noteRegistry,
} from "./messenger-fixture.ts";

let fixture: MessengerFixture;
let a: Member;
let b: Member;

beforeEach(async () => {
  fixture = new MessengerFixture();
  ({ a, b } = await fixture.pair());
});

test("a request gets the peer's response", async () => {
  expect(await fixture.request(a, B, "hello")).toBe("HELLO");
  expect(a.events).toEqual(["connected osd.2"]);
  expect(b.events).toEqual(["connected osd.1"]);
});

test("payloads arrive intact across chunk boundaries", async () => {
  const parts = [new Uint8Array(30_000).fill(1), new Uint8Array(70_000).fill(2)];
  b.handleRequest = async ({ payload }) =>
    note(`${payload.length} ${payload[29_999]} ${payload[30_000]}`);
  const response = await fixture.runUntilSettled(
    a.messenger.request(B, { ...note("x"), payload: parts }, { timeoutMs: 1000 }),
  );
  expect(response).toMatchObject({ message: { text: "100000 1 2" } });
});

test("one-way messages arrive in order, including those sent before connecting", async () => {
  for (const text of ["1", "2", "3"]) expect(a.messenger.send(B, note(text))).toBe(true);
  await fixture.advanceClock(10);
  for (const text of ["4", "5"]) expect(a.messenger.send(B, note(text))).toBe(true);
  await fixture.advanceClock(10);
  const notes = b.events.filter((event) => event.startsWith("note"));
  expect(notes).toEqual(["1", "2", "3", "4", "5"].map((text) => `note osd.1: ${text}`));
});

test("a peer without a route is reached over its inbound connection", async () => {
  expect(b.messenger.send(A, note("too early"))).toBe(false);
  expect(await fixture.request(b, A, "too early")).toBe("UNREACHABLE");
  await fixture.request(a, B, "hello");
  expect(b.messenger.send(A, note("pushed"))).toBe(true);
  expect(await fixture.request(b, A, "reverse")).toBe("REVERSE");
  expect(a.events).toContain("note osd.2: pushed");
});

test("rejects a peer with a different cluster key before any handler runs", async () => {
  const intruder = fixture.member(A, { clusterKey: new Uint8Array(32).fill(9) });
  intruder.messenger.route(B, B_ADDRESS);
  expect(await fixture.request(intruder, B, "unauthenticated")).toBe("UNREACHABLE");
  expect([...b.events, ...intruder.events]).toEqual([]);
});

test("reports a peer with wire version 5, also if a request times out during the backoff", async () => {
  const old = fixture.member(B, { minVersion: 4, maxVersion: 5 });
  await fixture.runUntilSettled(old.messenger.listen("b:6801"));
  a.messenger.route(B, "b:6801");
  for (const timeoutMs of [5_000, 1]) {
    const failure = a.messenger.request(B, note("hello"), { timeoutMs }).catch(String);
    expect(await fixture.runUntilSettled(failure)).toContain("no common protocol version");
  }
  expect(old.events).toEqual([]);
});

test("rejects a different peer at the expected address", async () => {
  const other = peerName("osd.7");
  a.messenger.route(other, B_ADDRESS);
  expect(await fixture.request(a, other, "wrong peer")).toBe("UNREACHABLE");
});

test("changing a route closes the old connection and uses the new address", async () => {
  await fixture.request(a, B, "hello");
  const waiting = a.messenger.request(B, note("no response"));
  b.handleRequest = () => new Promise(() => {});
  await fixture.runUntilSettled(b.messenger.listen("b:6900"));
  a.messenger.route(B, "b:6900");
  expect(await fixture.runUntilSettled(waiting)).toBe("CONNECTION_LOST");
  b.handleRequest = async () => note("at the new address");
  expect(await fixture.request(a, B, "hello")).toBe("at the new address");
});

test("a peer whose route was removed is unreachable", async () => {
  await fixture.request(a, B, "hello");
  a.messenger.route(B, undefined);
  await fixture.advanceClock(10);
  expect(await fixture.request(a, B, "hello")).toBe("UNREACHABLE");
  expect(a.messenger.send(B, note("x"))).toBe(false);
});

test("close finishes running requests and rejects new ones", async () => {
  const latch = new Latch();
  b.handleRequest = () => latch.released.then(() => note("in time"));
  const running = a.messenger.request(B, note("slow"));
  await fixture.advanceClock(10);
  const closed = b.messenger.close();
  expect(await fixture.request(a, B, "too late")).toBe("INTERRUPTED");
  latch.release();
  expect(await fixture.runUntilSettled(running)).toMatchObject({ message: { text: "in time" } });
  expect(await fixture.runUntilSettled(closed)).toBeUndefined();
  expect(a.events.at(-1)).toBe("lost osd.2");
});

test("a running handler can still send requests during close", async () => {
  const client = fixture.member(peerName("client.1"));
  await fixture.runUntilSettled(a.messenger.listen("a:6800"));
  client.messenger.route(A, "a:6800");
  a.handleRequest = async ({ message }) => {
    const response = await a.messenger.request(B, note(message.text));
    return note(`B said ${response.message.text}`);
  };
  const latch = new Latch();
  b.handleRequest = () => latch.released.then(() => note("yes"));
  const pending = client.messenger.request(A, note("is B there?"));
  await fixture.advanceClock(50);
  const closed = a.messenger.close();
  await fixture.advanceClock(50);
  latch.release();
  expect(await fixture.runUntilSettled(pending)).toMatchObject({ message: { text: "B said yes" } });
  expect(await fixture.runUntilSettled(closed)).toBeUndefined();
});

test("close flushes a large response, even if another request arrives", async () => {
  await fixture.request(a, B, "hello");
  const payload = new Uint8Array(12 << 20);
  b.handleRequest = async () => ({ ...note("large"), payload });
  const large = a.messenger.request(B, note("large response"));
  await fixture.advanceClock(1);
  const closed = b.messenger.close();
  const late = fixture.runUntilSettled(a.messenger.request(B, note("too late")));
  expect(await fixture.runUntilSettled(large)).toMatchObject({ message: { text: "large" } });
  expect(await late).toMatch(/INTERRUPTED|CONNECTION_LOST|UNREACHABLE/);
  expect(await fixture.runUntilSettled(closed)).toBeUndefined();
});

test("close does not wait for a handshake in progress", async () => {
  a.messenger.send(B, note("x"));
  await fixture.advanceClock(0.6); // Connected, but the handshake is not complete.
  fixture.network.partition([[A], [B]], "symmetric");
  const startMs = fixture.scheduler.nowMs;
  const closed = a.messenger.close(300);
  fixture.scheduler.after(100, () => fixture.network.heal());
  expect(await fixture.runUntilSettled(closed)).toBeUndefined();
  expect(fixture.scheduler.nowMs - startMs).toBeLessThan(301);
  expect(a.events).toEqual([]);
});

test("close is idempotent", async () => {
  await fixture.request(a, B, "hello");
  const both = [a.messenger.close(), a.messenger.close()];
  expect(await fixture.runUntilSettled(Promise.all(both))).toEqual([undefined, undefined]);
});

test("idle unauthenticated connections do not lock out peers", async () => {
  const intruder = fixture.network.host(peerName("client.bad"));
  const closed: number[] = [];
  for (let count = 0; count < MAX_UNAUTHENTICATED_CONNECTIONS + 50; count++) {
    const stream = await fixture.runUntilSettled(
      intruder.connect(B_ADDRESS, new AbortController().signal),
    );
    if (typeof stream === "string") throw new Error(stream);
    stream.start({ data: () => {}, drain: () => {}, close: () => closed.push(count) });
  }
  expect(closed.slice(0, 3)).toEqual([0, 1, 2]);
  expect(await fixture.request(a, B, "hello")).toBe("HELLO");
  expect(b.events).toEqual(["connected osd.1"]);
});

test("an oversized message throws in the sender without affecting other requests", async () => {
  await fixture.request(a, B, "hello");
  const other = a.messenger.request(B, note("small"));
  const payload = new Uint8Array((16 << 20) + 1);
  expect(() => a.messenger.send(B, { ...note("large"), payload })).toThrow(/payload.* 16777216$/);
  expect(() => a.messenger.send(B, note("x".repeat((4 << 20) + 1)))).toThrow(/message.* 4194304$/);
  expect(await fixture.runUntilSettled(other)).toMatchObject({ message: { text: "SMALL" } });
});

test.each([0, -5, Number.NaN, Number.POSITIVE_INFINITY, 2 ** 33])(
  "a request timeout of %d ms fails an assertion",
  async (timeoutMs) => {
    expect(() => a.messenger.request(B, note("x"), { timeoutMs })).toThrow(
      expect.objectContaining({
        name: "AssertionError",
        message: expect.stringContaining(`${timeoutMs} ms`),
      }),
    );
  },
);

test("close abandons a hung request after the grace period", async () => {
  b.handleRequest = () => new Promise(() => {});
  const hanging = a.messenger.request(B, note("slow"));
  await fixture.advanceClock(10);
  const startMs = fixture.scheduler.nowMs;
  await fixture.runUntilSettled(b.messenger.close(300));
  expect(fixture.scheduler.nowMs - startMs).toBeCloseTo(300, 0);
  expect(await fixture.runUntilSettled(hanging)).toBe("CONNECTION_LOST");
});

test("an unexpected handler error terminates the process", async () => {
  b.handleRequest = async () => {
    throw new TypeError("oops");
  };
  void fixture.runUntilSettled(a.messenger.request(B, note("x")));
  await fixture.advanceClock(10);
  expect(b.events.at(-1)).toBe("bug: TypeError: oops");
});

test("keepConnected receives keepalives from a peer that has paused reading", async () => {
  let startedCount = 0;
  b.handleRequest = () =>
    new Promise(() => {
      startedCount += 1;
    });
  expect(a.messenger.keepConnected(B)).toBeUndefined();
  for (let index = 0; index < 2 * MAX_CONCURRENT_REQUESTS; index++) {
    a.messenger.request(B, note("stuck"), { timeoutMs: 120_000 }).catch(() => {});
  }
  for (let second = 0; second < 60; second++) {
    await fixture.advanceClock(1_000);
    expect(a.messenger.keepConnected(B)).toBeGreaterThan(fixture.scheduler.nowMs - KEEPALIVE_MS);
  }
  expect(startedCount).toBe(MAX_CONCURRENT_REQUESTS);
});

test("canConnect requires a handshake with the named peer and closes its connection", async () => {
  expect(await fixture.runUntilSettled(a.messenger.canConnect(B, B_ADDRESS, 1_000))).toBe(true);
  await fixture.advanceClock(100);
  expect(b.messenger.send(A, note("no connection is left"))).toBe(false);
  expect(await fixture.runUntilSettled(a.messenger.canConnect(B, "b:1", 1_000))).toBe(false);
  expect(
    await fixture.runUntilSettled(a.messenger.canConnect(peerName("osd.7"), B_ADDRESS, 1_000)),
  ).toBe(false);
});

const bytes = (size: number): Uint8Array => new Uint8Array(size);

test.each([
  [note("x"), 0],
  [{ ...note("x"), payload: bytes(5) }, 5],
  [{ ...note("x"), payload: [bytes(5), bytes(0), bytes(7)] }, 12],
])("payloadSize sums all chunks", (outgoing, size) => {
  expect(payloadSize(outgoing)).toBe(size);
});

test("messageSize counts the encoded message, the payload and a fixed overhead", () => {
  const empty = messageSize(noteRegistry, note(""));
  expect(empty).toBeGreaterThan(MESSAGE_OVERHEAD);
  expect(messageSize(noteRegistry, { ...note("abc"), payload: bytes(100) })).toBe(empty + 103);
});

test("message size limits are inclusive", () => {
  const { maxControlSize, maxPayloadSize } = MESSAGE_LIMITS;
  expect(() => assertWithinLimits(maxControlSize, maxPayloadSize)).not.toThrow();
  expect(() => assertWithinLimits(maxControlSize + 1, 0)).toThrow(/message of 4194305 bytes/);
  expect(() => assertWithinLimits(0, maxPayloadSize + 1)).toThrow(/payload of 16777217 bytes/);
});

describe("a deferred messenger", () => {
  type Message = MessageOf<typeof controllerRegistry>;

  const KEY = new Uint8Array(randomBytes(32));

  /** `arrival` resolves when the first message has been decoded. */
  function createMessenger(name: PeerName) {
    const fail = (error: unknown): never => {
      throw error;
    };
    const arrival = new Latch();
    const registry: Registry<Message> = {
      ...controllerRegistry,
      decode: (id, control) => {
        arrival.release();
        return controllerRegistry.decode(id, control);
      },
    };
    const deferred = createDeferredMessenger({
      machine: REAL_MACHINE,
      name,
      keyring: new Keyring(KEY),
      registry,
      log: SILENT_LOG,
      fail,
    });
    onTestFinished(() => deferred.messenger.close(0));
    return { ...deferred, arrival: arrival.released };
  }

  test("a request that arrives before attach waits for the handler", async () => {
    const osd = peerName("osd.1");
    const [server, client] = [createMessenger(osd), createMessenger(peerName("client.a"))];
    client.messenger.route(osd, await server.messenger.listen("127.0.0.1:0"));
    const request = () => client.messenger.request(osd, { message: { type: "queryStatus" } });
    const first = request();
    await server.arrival;
    const requestTypes: string[] = [];
    const handler: TransportHandler<Message> = {
      receive: () => {},
      handleRequest: async ({ message }) => {
        requestTypes.push(message.type);
        return { message: { type: "notController" } };
      },
    };
    expect(server.attach(handler)).toBe(server.messenger);
    expect((await first).message.type).toBe("notController");
    expect((await request()).message.type).toBe("notController");
    expect(requestTypes).toEqual(["queryStatus", "queryStatus"]);
  });

  test("one-way messages are handled once, before or after attach", async () => {
    const osd = peerName("osd.1");
    const [receiver, sender] = [createMessenger(osd), createMessenger(peerName("client.a"))];
    sender.messenger.route(osd, await receiver.messenger.listen("127.0.0.1:0"));
    const send = () => sender.messenger.send(osd, { message: { type: "queryHealth" } });
    let count = 0;
    send();
    await receiver.arrival;
    const both = new Promise<void>((resolve) => {
      receiver.attach({
        receive: () => {
          count += 1;
          if (count === 1) send();
          else resolve();
        },
        handleRequest: () => Promise.reject(new Error("unexpected request")),
      });
    });
    await both;
    expect(count).toBe(2);
  });
});
