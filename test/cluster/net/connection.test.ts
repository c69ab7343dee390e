import { expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { HANDSHAKE_TIMEOUT_MS, MAX_OUTBOUND_BYTES } from "../../../cluster/net/connection.ts";
import { IDLE_TIMEOUT_MS } from "../../../cluster/net/framed-stream.ts";
import { MAX_CONCURRENT_REQUESTS, MAX_INBOUND_BYTES } from "../../../cluster/net/request-server.ts";
import { encodeFrame, TRANSPORT_FRAMES } from "../../../cluster/wire/frame.ts";
import { HandshakeInitiator, SUPPORTED_PROTOCOL } from "../../../cluster/wire/handshake.ts";
import {
  A,
  B,
  B_ADDRESS,
  type Member,
  MessengerFixture,
  note,
  noteRegistry,
} from "./messenger-fixture.ts";
import { RawPeer } from "./raw-peer.ts";

const NEVER = () => new Promise<never>(() => {});

async function rawPeer(): Promise<{ fixture: MessengerFixture; b: Member; raw: RawPeer }> {
  const fixture = new MessengerFixture();
  const b = fixture.member(B);
  await fixture.runUntilSettled(b.messenger.listen(B_ADDRESS));
  const stream = await fixture.runUntilSettled(
    fixture.network.host(A).connect(B_ADDRESS, new AbortController().signal),
  );
  if (typeof stream === "string") throw new Error(stream);
  return { fixture, b, raw: new RawPeer(stream) };
}

async function authenticatedPeer(): Promise<{
  fixture: MessengerFixture;
  b: Member;
  raw: RawPeer;
}> {
  const made = await rawPeer();
  const handshake = new HandshakeInitiator(
    {
      name: A,
      clusterKey: new Uint8Array(32).fill(1),
      ...SUPPORTED_PROTOCOL,
    },
    new Uint8Array(32).fill(5),
  );
  made.raw.write(handshake.start());
  for (const type of [TRANSPORT_FRAMES.CHALLENGE, TRANSPORT_FRAMES.WELCOME]) {
    await made.fixture.advanceClock(10);
    made.raw.write(handshake.receive(made.raw.take(type)).send);
  }
  return made;
}

function noteFrame(text: string, correlation: number, flags = 0): Uint8Array[] {
  const header = { flags, correlation, timeoutMs: 0 };
  return encodeFrame(header, (out) => noteRegistry.encode(out, { type: "note", text }));
}

test("disconnects a peer that does not finish the handshake in time", async () => {
  const { fixture, raw } = await rawPeer();
  await fixture.advanceClock(HANDSHAKE_TIMEOUT_MS - 100);
  expect(raw.closeReason).toBeUndefined();
  await fixture.advanceClock(200);
  expect(raw.closeReason).toBeDefined();
});

test("a message before the handshake closes the connection unhandled", async () => {
  const { fixture, b, raw } = await rawPeer();
  raw.write(noteFrame("let me in", 0));
  await fixture.advanceClock(10);
  expect(raw.closeReason).toBeDefined();
  expect(b.events).toEqual([]);
});

test("rejects an oversized frame before authentication", async () => {
  const { fixture, raw } = await rawPeer();
  const header = { flags: 0, correlation: 0, timeoutMs: 0 };
  raw.write(
    encodeFrame(header, (out) => {
      out.raw(new Uint8Array(2000));
      return TRANSPORT_FRAMES.HELLO;
    }),
  );
  await fixture.advanceClock(10);
  expect(raw.closeReason).toBeDefined();
});

test.each([
  ["a message of an unknown type", () => encodeHeaderOnly(0x7777)],
  ["a transport frame of an unknown type", () => encodeHeaderOnly(77)],
  ["a handshake frame", () => encodeHeaderOnly(TRANSPORT_FRAMES.HELLO)],
  ["garbage", () => [new Uint8Array(48).fill(1)]],
])("%s after the handshake closes the connection", async (_, chunks) => {
  const { fixture, b, raw } = await authenticatedPeer();
  raw.write(chunks());
  await fixture.advanceClock(10);
  expect(raw.closeReason).toBeDefined();
  expect(b.events).toEqual(["connected osd.1", "lost osd.1"]);
});

test("a duplicate correlation ID closes the connection", async () => {
  const { fixture, b, raw } = await authenticatedPeer();
  b.handleRequest = NEVER;
  raw.write([...noteFrame("x", 1), ...noteFrame("y", 1)]);
  await fixture.advanceClock(10);
  expect(raw.closeReason).toBeDefined();
});

test("ignores a response to an unknown request", async () => {
  const { fixture, raw } = await authenticatedPeer();
  raw.write([...noteFrame("late", 99, 1), ...noteFrame("hello", 1)]);
  await fixture.advanceClock(10);
  expect(raw.closeReason).toBeUndefined();
  expect(raw.take(0x0100).correlation).toBe(1);
});

test("returns a handler's ClusterError with its code, message and peer", async () => {
  const fixture = new MessengerFixture();
  const { a } = await fixture.pair();
  let error: unknown;
  a.messenger.request(B, note("refuse")).catch((reason: unknown) => {
    error = reason;
  });
  await fixture.advanceClock(10);
  expect(error).toBeInstanceOf(ClusterError);
  expect(error).toMatchObject({ code: "STORE_FULL", message: "osd.2 (b:6800): disk full" });
});

test("cancelling rejects at once, aborts the remote handler and drops its response", async () => {
  const fixture = new MessengerFixture();
  const { a, b } = await fixture.pair();
  let signal: AbortSignal | undefined;
  let finish = (): void => {};
  b.handleRequest = (_, context) => {
    signal = context.signal;
    return new Promise((resolve) => {
      finish = () => resolve(note("unwanted"));
    });
  };
  const controller = new AbortController();
  const request = a.messenger.request(B, note("x"), { signal: controller.signal });
  await fixture.advanceClock(10);
  expect(signal?.aborted).toBe(false);
  controller.abort();
  expect(await fixture.runUntilSettled(request)).toBe("CANCELLED");
  await fixture.advanceClock(10);
  expect(signal?.aborted).toBe(true);
  finish();
  await fixture.advanceClock(10);
  expect(a.events).toEqual(["connected osd.2"]);
});

test("propagates the caller's deadline to the handler", async () => {
  const fixture = new MessengerFixture();
  const { a, b } = await fixture.pair();
  let remainingMs = 0;
  b.handleRequest = async (_, context) => {
    remainingMs = context.deadlineMs - fixture.clock.nowMs();
    return note("ok");
  };
  await fixture.request(a, B, "hello", 700);
  expect(remainingMs).toBeGreaterThan(690);
  expect(remainingMs).toBeLessThanOrEqual(701);
});

test("a lost connection rejects requests and aborts their handlers", async () => {
  const fixture = new MessengerFixture();
  const { a, b } = await fixture.pair();
  let signal: AbortSignal | undefined;
  b.handleRequest = (_, context) => {
    signal = context.signal;
    return NEVER();
  };
  const request = a.messenger.request(B, note("x"));
  await fixture.advanceClock(10);
  fixture.network.reset(A, B);
  expect(await fixture.runUntilSettled(request)).toBe("CONNECTION_LOST");
  await fixture.advanceClock(10); // B notices the reset a little later.
  expect(signal?.aborted).toBe(true);
});

test("pauses reading when unfinished messages exceed the budget, and resumes later", async () => {
  const fixture = new MessengerFixture();
  const { a, b } = await fixture.pair();
  const finish: (() => void)[] = [];
  b.receive = () => new Promise((resolve) => finish.push(resolve));
  const payload = new Uint8Array(4 << 20);
  const total = (2 * MAX_INBOUND_BYTES) / payload.byteLength;
  for (let count = 0; count < total; count++) {
    a.messenger.send(B, { ...note("big"), payload });
    await fixture.advanceClock(100);
  }
  const handed = finish.length;
  expect(handed).toBeLessThan(total);
  expect(handed * payload.byteLength).toBeLessThanOrEqual(MAX_INBOUND_BYTES + payload.byteLength);
  for (const each of finish) each();
  await fixture.advanceClock(1_000);
  expect(finish.length).toBeGreaterThan(handed);
});

test("backpressure does not time out the connection", async () => {
  const fixture = new MessengerFixture();
  const { a, b } = await fixture.pair();
  b.receive = NEVER;
  const payload = new Uint8Array(8 << 20);
  for (let count = 0; count < 6; count++) {
    a.messenger.send(B, { ...note("big"), payload });
    await fixture.advanceClock(100);
  }
  await fixture.advanceClock(30_000);
  expect([a.events, b.events]).toEqual([["connected osd.2"], ["connected osd.1"]]);
});

test("bounds the memory for a peer that reads no responses, then disconnects it", async () => {
  const { fixture, b, raw } = await authenticatedPeer();
  let responded = 0;
  const payload = new Uint8Array(1 << 20);
  b.handleRequest = async () => {
    responded += 1;
    return { ...note("much"), payload };
  };
  raw.pause();
  for (let correlation = 1; correlation <= 2_000; correlation++) {
    raw.write(noteFrame("give me much", correlation));
  }
  await fixture.advanceClock(1_000);
  expect(responded).toBeGreaterThan(30);
  expect(responded).toBeLessThanOrEqual(MAX_CONCURRENT_REQUESTS + 2 * (MAX_OUTBOUND_BYTES >> 20));
  await fixture.advanceClock(IDLE_TIMEOUT_MS + 2_000);
  expect(b.events.at(-1)).toBe("lost osd.1");
});

test("two peers that saturate each other with requests do not deadlock", async () => {
  const fixture = new MessengerFixture();
  const { a, b } = await fixture.pair();
  const payload = new Uint8Array(8 << 20);
  for (const member of [a, b]) member.handleRequest = async () => ({ ...note("much"), payload });
  await fixture.request(a, B, "hello");
  // B has no route to A, so both directions share one connection.
  const sendRequest = (from: Member, to: PeerName) =>
    from.messenger.request(to, { ...note("x"), payload }, { timeoutMs: 60_000 });
  const requests = Array.from({ length: 4 }, () => [sendRequest(a, B), sendRequest(b, A)]).flat();
  const outcomes = await fixture.runUntilSettled(
    Promise.all(requests.map((each) => each.then(() => "ok"))),
  );
  expect(outcomes).toEqual(requests.map(() => "ok"));
});

test("truncates a long error message without splitting a surrogate pair", async () => {
  const fixture = new MessengerFixture();
  const { a, b } = await fixture.pair();
  b.handleRequest = async () => {
    throw new ClusterError("STORE_FAILED", `${"x".repeat(2047)}\u{1f4a5} and more`);
  };
  expect(await fixture.request(a, B, "x")).toBe("STORE_FAILED");
  expect(b.events).toEqual(["connected osd.1"]);
});

test("peers with incompatible features cannot connect", async () => {
  const fixture = new MessengerFixture();
  const b = fixture.member(B, { features: ["erasure"], requiredFeatures: ["erasure"] });
  const a = fixture.member(peerName("osd.3"));
  await fixture.runUntilSettled(b.messenger.listen(B_ADDRESS));
  a.messenger.route(B, B_ADDRESS);
  expect(await fixture.request(a, B, "hello")).toBe("UNREACHABLE");
});

function encodeHeaderOnly(type: number): Uint8Array[] {
  return encodeFrame({ flags: 0, correlation: 0, timeoutMs: 0 }, () => type);
}
