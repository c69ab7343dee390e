import { expect, test } from "vitest";
import { FramedStream, IDLE_TIMEOUT_MS, KEEPALIVE_MS } from "../../../cluster/net/framed-stream.ts";
import type { ByteStream, StreamHandler } from "../../../cluster/net/stream.ts";
import { encodeFrame, type Frame, TRANSPORT_FRAMES } from "../../../cluster/wire/frame.ts";
import { Incarnation } from "../../sim/engine/incarnation.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";

const LIMITS = { maxControlSize: 100, maxPayloadSize: 100 };

class FakeStream implements ByteStream {
  readonly remoteAddress = "peer:1";
  queuedBytes = 0;
  readonly log: string[] = [];
  handler: StreamHandler | undefined;

  start(handler: StreamHandler): void {
    this.handler = handler;
  }
  write(chunks: readonly Uint8Array[]): void {
    this.log.push(`write ${chunks.length}`);
  }
  pause(): void {
    this.log.push("pause");
  }
  resume(): void {
    this.log.push("resume");
  }
  end(): void {
    this.log.push("end");
  }
  destroy(): void {
    this.log.push("destroy");
  }
}

function frameOf(type: number): Uint8Array {
  const chunks = encodeFrame({ flags: 0, correlation: 0, timeoutMs: 0 }, () => type);
  return chunks[0] as Uint8Array;
}

/** Timers fire late by the fraction `latenessShare` of their allowed slack. */
function setUp({ latenessShare = 0 } = {}) {
  const scheduler = new Scheduler();
  const clock = new Incarnation({
    scheduler,
    skew: { startMs: 0, driftPpm: 0, wallOffsetMs: 0 },
    onError: (error) => {
      throw error;
    },
  });
  const after = clock.after.bind(clock);
  clock.after = (delayMs, callback, slackMs = 0) =>
    after(delayMs + slackMs * latenessShare, callback);
  const stream = new FakeStream();
  const frames: Frame[] = [];
  const closed: string[] = [];
  const framed = new FramedStream(stream, LIMITS, clock, {
    frame: (frame) => {
      frames.push(frame);
    },
    drained: () => {},
    closed: (reason) => closed.push(reason),
  });
  framed.start();
  const passMs = (ms: number) => scheduler.run(() => false, scheduler.nowMs + ms);
  const arrive = (bytes: Uint8Array) => stream.handler?.data(bytes);
  return { clock, stream, framed, frames, closed, passMs, arrive };
}

test("batches the frames of one event loop iteration into one write", async () => {
  const { framed, stream, passMs } = setUp();
  framed.write([frameOf(300)]);
  framed.write([frameOf(301), frameOf(302)]);
  expect(stream.log).toEqual([]);
  expect(framed.queuedBytes).toBe(3 * 48);
  await passMs(1);
  expect(stream.log).toEqual(["write 3"]);
  expect(framed.queuedBytes).toBe(0);
});

test("flushes early when many frames are pending", async () => {
  const { framed, stream, passMs } = setUp();
  for (let count = 0; count < 10; count++) framed.write([frameOf(300)]);
  expect(stream.log).toEqual(["write 8"]);
  await passMs(1);
  expect(stream.log).toEqual(["write 8", "write 2"]);
});

test("delivers frames individually and hides pings", () => {
  const { frames, arrive } = setUp();
  const bytes = new Uint8Array([
    ...frameOf(300),
    ...frameOf(TRANSPORT_FRAMES.PING),
    ...frameOf(301),
  ]);
  arrive(bytes.subarray(0, 60));
  arrive(bytes.subarray(60));
  expect(frames.map((frame) => frame.type)).toEqual([300, 301]);
});

test("sends keepalives when idle", async () => {
  const { stream, arrive, passMs } = setUp();
  for (let count = 0; count < 20; count++) {
    await passMs(KEEPALIVE_MS);
    arrive(frameOf(TRANSPORT_FRAMES.PING));
    expect(stream.log.length).toBeGreaterThan(count);
  }
});

test("sends a keepalive in time even if timers use all their slack", async () => {
  const { framed, stream, passMs } = setUp({ latenessShare: 1 });
  // The next check is less than half a keepalive interval away.
  await passMs(KEEPALIVE_MS + 10);
  framed.write([frameOf(300)]);
  await passMs(1);
  const sentCount = stream.log.length;
  await passMs(KEEPALIVE_MS);
  expect(stream.log.length).toBe(sentCount + 1);
});

test("sends no keepalive while output is queued", async () => {
  const { stream, arrive, passMs } = setUp();
  stream.queuedBytes = 10;
  for (let count = 0; count < 5; count++) {
    await passMs(KEEPALIVE_MS);
    arrive(frameOf(TRANSPORT_FRAMES.PING));
  }
  expect(stream.log).toEqual([]);
});

test("times out a silent peer", async () => {
  const { closed, stream, passMs } = setUp();
  await passMs(IDLE_TIMEOUT_MS - 10);
  expect(closed).toEqual([]);
  await passMs(KEEPALIVE_MS);
  expect(closed).toEqual([`the peer sent nothing for ${IDLE_TIMEOUT_MS} ms`]);
  expect(stream.log.at(-1)).toBe("destroy");
});

test("times out a silent peer even if timers use all their slack", async () => {
  const { closed, passMs } = setUp({ latenessShare: 1 });
  await passMs(IDLE_TIMEOUT_MS + KEEPALIVE_MS);
  expect(closed.length).toBe(1);
});

test("suspends the idle timeout while reading is paused, and restarts it afterwards", async () => {
  const { framed, closed, stream, passMs } = setUp();
  framed.setReading(false);
  await passMs(10 * IDLE_TIMEOUT_MS);
  framed.setReading(true);
  await passMs(IDLE_TIMEOUT_MS - 10);
  expect(closed).toEqual([]);
  await passMs(KEEPALIVE_MS);
  expect(closed.length).toBe(1);
  expect(stream.log.filter((line) => line === "pause" || line === "resume")).toEqual([
    "pause",
    "resume",
  ]);
});

test("while paused, times out a peer that consumes no output", async () => {
  const { framed, closed, stream, passMs } = setUp();
  framed.setReading(false);
  framed.write([frameOf(300)]);
  await passMs(1);
  stream.queuedBytes = 48;
  await passMs(IDLE_TIMEOUT_MS - 100);
  stream.queuedBytes = 40; // The peer made progress.
  await passMs(IDLE_TIMEOUT_MS - 100);
  expect(closed).toEqual([]);
  await passMs(2 * KEEPALIVE_MS);
  expect(closed).toEqual([`the peer read nothing for ${IDLE_TIMEOUT_MS} ms`]);
});

test("holds back buffered frames while paused", async () => {
  const { framed, frames, arrive, passMs } = setUp();
  framed.setReading(false);
  arrive(new Uint8Array([...frameOf(300), ...frameOf(301)]));
  await passMs(10);
  expect(frames).toEqual([]);
  framed.setReading(true);
  await passMs(10);
  expect(frames.map((frame) => frame.type)).toEqual([300, 301]);
});

test("ignores writes after end", async () => {
  const { framed, stream, passMs } = setUp();
  framed.write([frameOf(300)]);
  framed.end();
  framed.write([frameOf(301)]);
  framed.end();
  await passMs(10 * KEEPALIVE_MS);
  expect(stream.log.filter((line) => line !== "destroy")).toEqual(["write 1", "end"]);
});

test("does not count a local stall against the peer", async () => {
  const { clock, closed, arrive, passMs } = setUp();
  await passMs(1_000);
  clock.stop();
  await passMs(20_000);
  clock.resume();
  await passMs(1_000);
  expect(closed).toEqual([]);
  arrive(frameOf(TRANSPORT_FRAMES.PING));
  await passMs(IDLE_TIMEOUT_MS + KEEPALIVE_MS);
  expect(closed.length).toBe(1);
});

test("closes with a protocol error on garbage", () => {
  const { closed, arrive } = setUp();
  arrive(new Uint8Array(48));
  expect(closed).toEqual([expect.stringMatching(/protocol error: bad magic number/)]);
});

test("close flushes pending frames and notifies once", () => {
  const { framed, closed, stream } = setUp();
  framed.write([frameOf(300)]);
  framed.close("enough");
  framed.close("again");
  framed.write([frameOf(301)]);
  expect(stream.log).toEqual(["write 1", "destroy"]);
  expect(closed).toEqual(["enough"]);
});

test("delivers no more frames after the handler closes the stream", () => {
  const scheduler = new Scheduler();
  const clock = new Incarnation({
    scheduler,
    skew: { startMs: 0, driftPpm: 0, wallOffsetMs: 0 },
    onError: () => {},
  });
  const stream = new FakeStream();
  let count = 0;
  const framed: FramedStream = new FramedStream(stream, LIMITS, clock, {
    frame: () => {
      count += 1;
      framed.close("enough");
    },
    drained: () => {},
    closed: () => {},
  });
  framed.start();
  stream.handler?.data(new Uint8Array([...frameOf(300), ...frameOf(301)]));
  expect(count).toBe(1);
});
