import { beforeEach, expect, test } from "vitest";
import { peerName } from "../../../cluster/base/ids.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { MAX_OUTBOUND_BYTES } from "../../../cluster/net/connection.ts";
import { A, B, B_ADDRESS, MessengerFixture, note } from "./messenger-fixture.ts";

let fixture: MessengerFixture;

beforeEach(() => {
  fixture = new MessengerFixture();
});

test("fails queued requests with UNREACHABLE, and redials until the peer is up", async () => {
  const [a, b] = [fixture.member(A), fixture.member(B)];
  a.messenger.route(B, B_ADDRESS);
  expect(await fixture.request(a, B, "ping")).toBe("UNREACHABLE");
  await fixture.advanceClock(2_000);
  await fixture.runUntilSettled(b.messenger.listen(B_ADDRESS));
  await fixture.advanceClock(5_100);
  expect(a.events).toEqual(["connected osd.2"]);
});

test("backs off exponentially, up to 5 s", async () => {
  const attempts = await recordDials(B_ADDRESS);
  const a = fixture.member(A);
  a.messenger.route(B, B_ADDRESS);
  a.messenger.send(B, note("x"));
  await fixture.advanceClock(60_000);
  const pauses = intervalsOf(attempts);
  expect(pauses[0]).toBeLessThan(60);
  expect(Math.max(...pauses)).toBeLessThan(5_010);
  expect(pauses.at(-1)).toBeGreaterThan(2_500);
  expect(attempts.length).toBeLessThan(35);
});

test("an inbound connection from the peer resets the backoff", async () => {
  const [a, b] = [fixture.member(A), fixture.member(B)];
  a.messenger.route(B, B_ADDRESS);
  a.messenger.send(B, note("x"));
  await fixture.advanceClock(20_000); // The backoff is long by now.
  await fixture.runUntilSettled(a.messenger.listen("a:6800"));
  await fixture.runUntilSettled(b.messenger.listen(B_ADDRESS));
  b.messenger.route(A, "a:6800");
  await fixture.request(b, A, "restarted");
  await fixture.advanceClock(20);
  expect(await fixture.request(a, B, "welcome", 20)).toBe("WELCOME");
});

test("reconnects after a lost connection", async () => {
  const { a } = await fixture.pair();
  await fixture.request(a, B, "hello");
  fixture.network.reset(A, B);
  await fixture.advanceClock(10);
  expect(await fixture.request(a, B, "still there?")).toBe("STILL THERE?");
  expect(a.events).toEqual(["connected osd.2", "lost osd.2", "connected osd.2"]);
});

test("a queued request can be cancelled or time out", async () => {
  const { a } = await fixture.pair();
  fixture.network.partition([[A], [B]], "symmetric");
  const controller = new AbortController();
  const cancelled = a.messenger.request(B, note("x"), { signal: controller.signal });
  controller.abort();
  expect(await fixture.runUntilSettled(cancelled)).toBe("CANCELLED");
  const aborted = a.messenger.request(B, note("x"), { signal: AbortSignal.abort() });
  expect(await fixture.runUntilSettled(aborted)).toBe("CANCELLED");
  const startMs = fixture.scheduler.nowMs;
  expect(await fixture.request(a, B, "x", 700)).toBe("TIMEOUT");
  expect(fixture.scheduler.nowMs - startMs).toBeCloseTo(700, 0);
});

test("time spent waiting for the connection counts against the deadline", async () => {
  const { a, b } = await fixture.pair();
  b.handleRequest = () => new Promise(() => {});
  fixture.network.partition([[A], [B]], "symmetric");
  const startMs = fixture.scheduler.nowMs;
  const outcome = fixture.runUntilSettled(a.messenger.request(B, note("x"), { timeoutMs: 3_000 }));
  fixture.scheduler.after(500, () => fixture.network.heal());
  expect(await outcome).toBe("TIMEOUT");
  expect(fixture.scheduler.nowMs - startMs).toBeCloseTo(3_000, 0);
});

test("when the queue is full, requests fail with OVERLOADED and messages are dropped", async () => {
  const { a } = await fixture.pair();
  fixture.network.partition([[A], [B]], "symmetric");
  const payload = new Uint8Array(7 << 20);
  const capacity = Math.floor(MAX_OUTBOUND_BYTES / payload.byteLength);
  for (let count = 0; count < capacity; count++) {
    expect(a.messenger.send(B, { ...note("fits"), payload })).toBe(true);
  }
  expect(a.messenger.send(B, { ...note("dropped"), payload })).toBe(false);
  const rejectedRequest = a.messenger.request(B, { ...note("refused"), payload });
  expect(await fixture.runUntilSettled(rejectedRequest)).toBe("OVERLOADED");
});

test("the queue limit counts messages as well as payloads", async () => {
  const { a } = await fixture.pair();
  fixture.network.partition([[A], [B]], "symmetric");
  const text = "x".repeat(3 << 20);
  const sent = Array.from({ length: 20 }, () => a.messenger.send(B, note(text)));
  expect(sent.filter((accepted) => accepted)).toHaveLength(10);
});

test("keeps backing off from a peer that accepts and then drops", async () => {
  const { a, b } = await fixture.pair();
  a.messenger.send(B, note("x"));
  for (let round = 0; round < 300; round++) {
    await fixture.advanceClock(100);
    fixture.network.reset(A, B);
  }
  const connected = b.events.filter((event) => event.startsWith("connected"));
  expect(connected.length).toBeLessThan(25);
});

test("backoff is jittered", async () => {
  const [first, second] = [await recordDials("b1:1"), await recordDials("b2:1")];
  const a = fixture.member(A);
  a.messenger.route(peerName("osd.8"), "b1:1");
  a.messenger.route(peerName("osd.9"), "b2:1");
  for (const name of ["osd.8", "osd.9"]) a.messenger.send(peerName(name), note("x"));
  await fixture.advanceClock(20_000);
  const secondPauses = intervalsOf(second);
  const differences = intervalsOf(first).map((ms, index) =>
    Math.abs(ms - (secondPauses[index] ?? 0)),
  );
  expect(Math.max(...differences)).toBeGreaterThan(100);
});

test("with a full send queue, drops messages and queues requests until the connection drains", async () => {
  fixture.faults.maxSegmentBytes = 64 << 10;
  const { a, b } = await fixture.pair();
  await fixture.request(a, B, "hello");
  const latch = new Latch();
  let received = 0;
  b.receive = () => {
    received += 1;
    return latch.released;
  };
  const payload = new Uint8Array(16 << 20);
  let sent = 0;
  while (a.messenger.send(B, { ...note("big"), payload })) {
    sent += 1;
    await fixture.advanceClock(1_000);
    expect(sent).toBeLessThan(20);
  }
  expect(sent).toBeGreaterThanOrEqual(4); // The sender's budget plus the receiver's.
  const queuedRequest = a.messenger.request(B, note("queued"), { timeoutMs: 50_000 });
  await fixture.advanceClock(3_000);
  latch.release();
  expect(await fixture.runUntilSettled(queuedRequest)).toMatchObject({
    message: { text: "QUEUED" },
  });
  expect(received).toBe(sent);
});

/** Listens at `address`, drops every connection, and records when each one arrived. */
async function recordDials(address: string): Promise<number[]> {
  const dialsAtMs: number[] = [];
  const listening = fixture.network.host(B).listen(address, (stream) => {
    dialsAtMs.push(fixture.scheduler.nowMs);
    stream.destroy();
  });
  await fixture.runUntilSettled(listening);
  return dialsAtMs;
}

function intervalsOf(timesMs: readonly number[]): number[] {
  return timesMs.slice(1).map((atMs, index) => atMs - (timesMs[index] ?? 0));
}
