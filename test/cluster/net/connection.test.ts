import { beforeEach, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { HANDSHAKE_TIMEOUT_MS, MAX_OUTBOUND_BYTES } from "../../../cluster/net/connection.ts";
import { IDLE_TIMEOUT_MS } from "../../../cluster/net/framed-stream.ts";
import { MAX_CONCURRENT_REQUESTS, MAX_INBOUND_BYTES } from "../../../cluster/net/request-server.ts";
import type { ByteStream } from "../../../cluster/net/stream.ts";
import { cacheChecksum } from "../../../cluster/wire/checksum.ts";
import {
  encodeFrame,
  type Frame,
  FrameDecoder,
  TRANSPORT_FRAMES,
} from "../../../cluster/wire/frame.ts";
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

let fixture: MessengerFixture;
let a: Member;
let b: Member;

beforeEach(async () => {
  fixture = new MessengerFixture();
  ({ a, b } = await fixture.pair());
});

const NEVER = () => new Promise<never>(() => {});

/** A peer driven frame by frame, for testing protocol violations. */
class RawPeer {
  readonly frames: Frame[] = [];
  closeReason: string | undefined;
  readonly #stream: ByteStream;

  constructor(stream: ByteStream) {
    this.#stream = stream;
    const decoder = new FrameDecoder({ maxControlSize: 1 << 20, maxPayloadSize: 1 << 24 });
    stream.start({
      data: (chunk) => {
        decoder.push(chunk);
        for (let frame = decoder.next(); frame; frame = decoder.next()) this.frames.push(frame);
      },
      drain: () => {},
      close: (reason) => {
        this.closeReason = reason;
      },
    });
  }

  write(chunks: readonly Uint8Array[]): void {
    if (this.closeReason === undefined) this.#stream.write(chunks);
  }

  /** Stops reading, like a hung process. */
  pause(): void {
    this.#stream.pause();
  }

  /** Removes and returns the oldest received frame of this type. */
  take(type: number): Frame {
    const frame = this.frames.find((each) => each.type === type);
    this.frames.splice(0, this.frames.length, ...this.frames.filter((each) => each !== frame));
    return assertDefined(frame, `a frame of type ${type}`);
  }
}

async function rawPeer(): Promise<RawPeer> {
  const connecting = fixture.network.host(A).connect(B_ADDRESS, new AbortController().signal);
  await fixture.runUntilSettled(connecting);
  return new RawPeer(await connecting);
}

async function authenticatedPeer(): Promise<RawPeer> {
  const raw = await rawPeer();
  const identity = { name: A, clusterKey: new Uint8Array(32).fill(1), ...SUPPORTED_PROTOCOL };
  const handshake = new HandshakeInitiator(identity, new Uint8Array(32).fill(5));
  raw.write(handshake.start());
  for (const type of [TRANSPORT_FRAMES.CHALLENGE, TRANSPORT_FRAMES.WELCOME]) {
    await fixture.advanceClock(10);
    raw.write(handshake.receive(raw.take(type)).send);
  }
  return raw;
}

function noteFrame(text: string, correlation: number, flags = 0): Uint8Array[] {
  const header = { flags, correlation, timeoutMs: 0 };
  return encodeFrame(header, (out) => noteRegistry.encode(out, { type: "note", text }));
}

test("disconnects a peer that does not finish the handshake in time", async () => {
  const raw = await rawPeer();
  await fixture.advanceClock(HANDSHAKE_TIMEOUT_MS - 100);
  expect(raw.closeReason).toBeUndefined();
  await fixture.advanceClock(200);
  expect(raw.closeReason).toBeDefined();
});

test("a message before the handshake closes the connection unhandled", async () => {
  const raw = await rawPeer();
  raw.write(noteFrame("unauthenticated", 0));
  await fixture.advanceClock(10);
  expect(raw.closeReason).toBeDefined();
  expect(b.events).toEqual([]);
});

test("rejects an oversized frame before authentication", async () => {
  const raw = await rawPeer();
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
  const raw = await authenticatedPeer();
  raw.write(chunks());
  await fixture.advanceClock(10);
  expect(raw.closeReason).toBeDefined();
  expect(b.events).toEqual(["connected osd.1", "lost osd.1"]);
});

test("a duplicate correlation ID closes the connection", async () => {
  const raw = await authenticatedPeer();
  b.handleRequest = NEVER;
  raw.write([...noteFrame("x", 1), ...noteFrame("y", 1)]);
  await fixture.advanceClock(10);
  expect(raw.closeReason).toBeDefined();
});

test("ignores a response to an unknown request", async () => {
  const raw = await authenticatedPeer();
  raw.write([...noteFrame("late", 99, 1), ...noteFrame("hello", 1)]);
  await fixture.advanceClock(10);
  expect(raw.closeReason).toBeUndefined();
  expect(raw.take(0x0100).correlation).toBe(1);
});

test("returns a handler's ClusterError with its code, message and peer", async () => {
  const request = a.messenger.request(B, note("fail"));
  const error = await fixture.runUntilSettled(request.catch((reason: unknown) => reason));
  expect(error).toBeInstanceOf(ClusterError);
  expect(error).toMatchObject({ code: "STORE_FULL", message: "osd.2 (b:6800): disk full" });
});

test("cancelling rejects at once, aborts the remote handler and drops its response", async () => {
  let signal: AbortSignal | undefined;
  const latch = new Latch();
  b.handleRequest = (_, context) => {
    signal = context.signal;
    return latch.released.then(() => note("unwanted"));
  };
  const controller = new AbortController();
  const request = a.messenger.request(B, note("x"), { signal: controller.signal });
  await fixture.advanceClock(10);
  expect(signal?.aborted).toBe(false);
  controller.abort();
  expect(await fixture.runUntilSettled(request)).toBe("CANCELLED");
  await fixture.advanceClock(10);
  expect(signal?.aborted).toBe(true);
  latch.release();
  await fixture.advanceClock(10);
  expect(a.events).toEqual(["connected osd.2"]);
});

test("propagates the caller's deadline to the handler", async () => {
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
  fixture.faults.maxSegmentBytes = 64 << 10;
  const resolvers: (() => void)[] = [];
  b.receive = () => new Promise((resolve) => resolvers.push(resolve));
  const payload = new Uint8Array(4 << 20);
  const total = (2 * MAX_INBOUND_BYTES) / payload.byteLength;
  for (let count = 0; count < total; count++) {
    a.messenger.send(B, { ...note("big"), payload });
    await fixture.advanceClock(100);
  }
  const deliveredCount = resolvers.length;
  expect(deliveredCount).toBeLessThan(total);
  expect(deliveredCount * payload.byteLength).toBeLessThanOrEqual(
    MAX_INBOUND_BYTES + payload.byteLength,
  );
  for (const each of resolvers) each();
  await fixture.advanceClock(1_000);
  expect(resolvers.length).toBeGreaterThan(deliveredCount);
});

test("backpressure does not time out the connection", async () => {
  fixture.faults.maxSegmentBytes = 64 << 10;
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
  const raw = await authenticatedPeer();
  let responseCount = 0;
  const payload = new Uint8Array(1 << 20);
  b.handleRequest = async () => {
    responseCount += 1;
    return { ...note("large"), payload };
  };
  raw.pause();
  for (let correlation = 1; correlation <= 2_000; correlation++) {
    raw.write(noteFrame("large response", correlation));
  }
  await fixture.advanceClock(1_000);
  expect(responseCount).toBeGreaterThan(30);
  expect(responseCount).toBeLessThanOrEqual(
    MAX_CONCURRENT_REQUESTS + 2 * (MAX_OUTBOUND_BYTES >> 20),
  );
  await fixture.advanceClock(IDLE_TIMEOUT_MS + 2_000);
  expect(b.events.at(-1)).toBe("lost osd.1");
});

test("two peers that saturate each other with requests do not deadlock", async () => {
  fixture.faults.maxSegmentBytes = 64 << 10;
  const payload = new Uint8Array(8 << 20);
  for (const member of [a, b]) member.handleRequest = async () => ({ ...note("large"), payload });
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
  b.handleRequest = async () => {
    throw new ClusterError("STORE_FAILED", `${"x".repeat(2047)}\u{1f4a5} and more`);
  };
  expect(await fixture.request(a, B, "x")).toBe("STORE_FAILED");
  expect(b.events).toEqual(["connected osd.1"]);
});

test("peers with incompatible features cannot connect", async () => {
  const name = peerName("osd.3");
  const strictPeer = fixture.member(name, { features: ["erasure"], requiredFeatures: ["erasure"] });
  a.messenger.route(name, await fixture.runUntilSettled(strictPeer.messenger.listen("c:6800")));
  expect(await fixture.request(a, name, "hello")).toBe("UNREACHABLE");
});

function encodeHeaderOnly(type: number): Uint8Array[] {
  return encodeFrame({ flags: 0, correlation: 0, timeoutMs: 0 }, () => type);
}

test.each([
  [true, "STORE_CORRUPT"],
  [false, "CONNECTION_LOST"],
])("a corrupt response with allowsUnverified %s fails with %s", async (allowsUnverified, code) => {
  const payload = new Uint8Array(20_000);
  cacheChecksum(payload, 1n);
  b.handleRequest = async () => ({ payload, ...note("data") });
  const request = a.messenger.request(B, { allowsUnverified, ...note("read") });
  expect(await fixture.runUntilSettled(request)).toBe(code);
  expect(a.events.includes(`lost ${B}`)).toBe(!allowsUnverified);
});
