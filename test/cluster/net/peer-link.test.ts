import { expect, test } from "vitest";
import { peerName } from "../../../cluster/base/ids.ts";
import { MAX_OUTBOUND_BYTES } from "../../../cluster/net/connection.ts";
import { A, B, B_ADDRESS, MessengerFixture, note } from "./messenger-fixture.ts";

test("queued requests fail with UNREACHABLE when the dial fails", async () => {
  const fixture = new MessengerFixture();
  const a = fixture.member(A);
  a.messenger.route(B, B_ADDRESS);
  expect(await fixture.request(a, B, "ping")).toBe("UNREACHABLE");
});

test("redials until the peer is up", async () => {
  const fixture = new MessengerFixture();
  const [a, b] = [fixture.member(A), fixture.member(B)];
  a.messenger.route(B, B_ADDRESS);
  expect(await fixture.request(a, B, "ping")).toBe("UNREACHABLE");
  await fixture.advanceClock(2_000);
  await fixture.runUntilSettled(b.messenger.listen(B_ADDRESS));
  await fixture.advanceClock(5_100);
  expect(a.events).toEqual(["connected osd.2"]);
});

test("backs off exponentially, up to 5 s", async () => {
  const fixture = new MessengerFixture();
  const host = fixture.network.host(B);
  const attempts: number[] = [];
  await fixture.runUntilSettled(
    host.listen(B_ADDRESS, (stream) => {
      attempts.push(fixture.scheduler.nowMs);
      stream.destroy();
    }),
  );
  const a = fixture.member(A);
  a.messenger.route(B, B_ADDRESS);
  a.messenger.send(B, note("x"));
  await fixture.advanceClock(60_000);
  const pauses = attempts.slice(1).map((atMs, index) => atMs - (attempts[index] ?? 0));
  expect(pauses[0]).toBeLessThan(60);
  expect(Math.max(...pauses)).toBeLessThan(5_010);
  expect(pauses.at(-1)).toBeGreaterThan(2_500);
  expect(attempts.length).toBeLessThan(35);
});

test("an inbound connection from the peer resets the backoff", async () => {
  const fixture = new MessengerFixture();
  const [a, b] = [fixture.member(A), fixture.member(B)];
  a.messenger.route(B, B_ADDRESS);
  a.messenger.send(B, note("x"));
  await fixture.advanceClock(20_000); // The backoff is long by now.
  await fixture.runUntilSettled(a.messenger.listen("a:6800"));
  await fixture.runUntilSettled(b.messenger.listen(B_ADDRESS));
  b.messenger.route(A, "a:6800");
  await fixture.request(b, A, "I am back");
  await fixture.advanceClock(20);
  expect(await fixture.request(a, B, "welcome", 20)).toBe("WELCOME");
});

test("reconnects after a lost connection", async () => {
  const fixture = new MessengerFixture();
  const { a } = await fixture.pair();
  await fixture.request(a, B, "hello");
  fixture.network.reset(A, B);
  await fixture.advanceClock(10);
  expect(await fixture.request(a, B, "still there?")).toBe("STILL THERE?");
  expect(a.events).toEqual(["connected osd.2", "lost osd.2", "connected osd.2"]);
});

test("a queued request can be cancelled or time out", async () => {
  const fixture = new MessengerFixture();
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
  const fixture = new MessengerFixture();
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
  const fixture = new MessengerFixture();
  const { a } = await fixture.pair();
  fixture.network.partition([[A], [B]], "symmetric");
  const payload = new Uint8Array(7 << 20);
  const capacity = Math.floor(MAX_OUTBOUND_BYTES / payload.byteLength);
  for (let count = 0; count < capacity; count++) {
    expect(a.messenger.send(B, { ...note("fits"), payload })).toBe(true);
  }
  expect(a.messenger.send(B, { ...note("dropped"), payload })).toBe(false);
  const refused = a.messenger.request(B, { ...note("refused"), payload });
  expect(await fixture.runUntilSettled(refused)).toBe("OVERLOADED");
});

test("the queue limit counts messages as well as payloads", async () => {
  const fixture = new MessengerFixture();
  const { a } = await fixture.pair();
  fixture.network.partition([[A], [B]], "symmetric");
  const text = "x".repeat(3 << 20);
  const sent = Array.from({ length: 20 }, () => a.messenger.send(B, note(text)));
  expect(sent.filter((accepted) => accepted)).toHaveLength(10);
});

test("keeps backing off from a peer that accepts and then drops", async () => {
  const fixture = new MessengerFixture();
  const { a, b } = await fixture.pair();
  a.messenger.send(B, note("x"));
  for (let second = 0; second < 300; second++) {
    await fixture.advanceClock(100);
    fixture.network.reset(A, B);
  }
  const connected = b.events.filter((event) => event.startsWith("connected"));
  expect(connected.length).toBeLessThan(25);
});

test("backoff is jittered", async () => {
  const fixture = new MessengerFixture();
  const atMs = new Map<string, number[]>();
  for (const name of ["b1:1", "b2:1"]) {
    const host = fixture.network.host(B);
    atMs.set(name, []);
    await fixture.runUntilSettled(
      host.listen(name, (stream) => {
        atMs.get(name)?.push(fixture.scheduler.nowMs);
        stream.destroy();
      }),
    );
  }
  const a = fixture.member(A);
  a.messenger.route(peerName("osd.8"), "b1:1");
  a.messenger.route(peerName("osd.9"), "b2:1");
  for (const name of ["osd.8", "osd.9"]) a.messenger.send(peerName(name), note("x"));
  await fixture.advanceClock(20_000);
  const pausesOf = (name: string): number[] => {
    const times = atMs.get(name) ?? [];
    return times.slice(1).map((time, index) => time - (times[index] ?? 0));
  };
  const differences = pausesOf("b1:1").map((ms, index) =>
    Math.abs(ms - (pausesOf("b2:1")[index] ?? 0)),
  );
  expect(Math.max(...differences)).toBeGreaterThan(100);
});

test("with a full send queue, drops messages and queues requests until the connection drains", async () => {
  const fixture = new MessengerFixture();
  const { a, b } = await fixture.pair();
  await fixture.request(a, B, "hello");
  let release = (): void => {};
  const gate = new Promise<void>((resolve) => {
    release = resolve;
  });
  let received = 0;
  b.receive = () => {
    received += 1;
    return gate;
  };
  const payload = new Uint8Array(16 << 20);
  let sent = 0;
  while (a.messenger.send(B, { ...note("big"), payload })) {
    sent += 1;
    await fixture.advanceClock(1_000);
    expect(sent).toBeLessThan(20);
  }
  expect(sent).toBeGreaterThanOrEqual(4); // The sender's budget plus the receiver's.
  const held = a.messenger.request(B, note("held"), { timeoutMs: 50_000 });
  await fixture.advanceClock(3_000);
  release();
  expect(await fixture.runUntilSettled(held)).toMatchObject({ message: { text: "HELD" } });
  expect(received).toBe(sent);
});
