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

/** Timers fire late by the fraction `slackUsed` of their allowed slack. */
function setUp({ slackUsed = 0, onFrame = (): void => {} } = {}) {
  const scheduler = new Scheduler();
  const clock = new Incarnation({
    scheduler,
    skew: { startMs: 0, driftPpm: 0, wallOffsetMs: 0 },
    onError: (error) => {
      throw error;
    },
  });
  const after = clock.after.bind(clock);
  clock.after = (delayMs, callback, slackMs = 0) => after(delayMs + slackMs * slackUsed, callback);
  const stream = new FakeStream();
  const frames: Frame[] = [];
  const closeReasons: string[] = [];
  const framed = new FramedStream(stream, LIMITS, clock, {
    frame: (frame) => {
      frames.push(frame);
      onFrame();
    },
    drained: () => {},
    closed: (reason) => closeReasons.push(reason),
  });
  framed.start();
  const advanceClock = (ms: number) => scheduler.run(() => false, scheduler.nowMs + ms);
  const receive = (bytes: Uint8Array) => stream.handler?.data(bytes);
  return { clock, stream, framed, frames, closeReasons, advanceClock, receive };
}

test("batches the frames of one event loop iteration into one write", async () => {
  const { framed, stream, advanceClock } = setUp();
  framed.write([frameOf(300)]);
  framed.write([frameOf(301), frameOf(302)]);
  expect(stream.log).toEqual([]);
  expect(framed.queuedBytes).toBe(3 * 48);
  await advanceClock(1);
  expect(stream.log).toEqual(["write 3"]);
  expect(framed.queuedBytes).toBe(0);
});

test("flushes early when many frames are pending", async () => {
  const { framed, stream, advanceClock } = setUp();
  for (let count = 0; count < 18; count++) framed.write([frameOf(300)]);
  expect(stream.log).toEqual(["write 16"]);
  await advanceClock(1);
  expect(stream.log).toEqual(["write 16", "write 2"]);
});

test("delivers frames individually and hides pings", () => {
  const { frames, receive } = setUp();
  const bytes = new Uint8Array([
    ...frameOf(300),
    ...frameOf(TRANSPORT_FRAMES.PING),
    ...frameOf(301),
  ]);
  receive(bytes.subarray(0, 60));
  receive(bytes.subarray(60));
  expect(frames.map((frame) => frame.type)).toEqual([300, 301]);
});

test("sends keepalives when idle", async () => {
  const { stream, receive, advanceClock } = setUp();
  for (let count = 0; count < 20; count++) {
    await advanceClock(KEEPALIVE_MS);
    receive(frameOf(TRANSPORT_FRAMES.PING));
    expect(stream.log.length).toBeGreaterThan(count);
  }
});

test("sends few keepalives when idle, and none beside a message every second", async () => {
  const { framed, stream, receive, advanceClock } = setUp();
  const countWrites = async (everySecond: () => void): Promise<number> => {
    for (let second = 0; second < 60; second++) {
      everySecond();
      receive(frameOf(TRANSPORT_FRAMES.PING));
      await advanceClock(1_000);
    }
    return stream.log.splice(0).length;
  };
  expect(await countWrites(() => framed.write([frameOf(300)]))).toBe(60);
  expect(await countWrites(() => {})).toBeLessThan(40);
});

test("sends a keepalive in time even if timers use all their slack", async () => {
  const { framed, stream, advanceClock } = setUp({ slackUsed: 1 });
  await advanceClock(KEEPALIVE_MS + 10);
  framed.write([frameOf(300)]);
  await advanceClock(1);
  const sentCount = stream.log.length;
  await advanceClock(KEEPALIVE_MS);
  expect(stream.log.length).toBe(sentCount + 1);
});

test("sends no keepalive while output is queued", async () => {
  const { stream, receive, advanceClock } = setUp();
  stream.queuedBytes = 10;
  for (let count = 0; count < 5; count++) {
    await advanceClock(KEEPALIVE_MS);
    receive(frameOf(TRANSPORT_FRAMES.PING));
  }
  expect(stream.log).toEqual([]);
});

test("times out a silent peer", async () => {
  const { closeReasons, stream, advanceClock } = setUp();
  await advanceClock(IDLE_TIMEOUT_MS - 10);
  expect(closeReasons).toEqual([]);
  await advanceClock(KEEPALIVE_MS);
  expect(closeReasons).toEqual([`the peer sent nothing for ${IDLE_TIMEOUT_MS} ms`]);
  expect(stream.log.at(-1)).toBe("destroy");
});

test("gives a peer more time after a late frame", async () => {
  const { closeReasons, receive, advanceClock } = setUp();
  await advanceClock(IDLE_TIMEOUT_MS - 10);
  receive(frameOf(300));
  await advanceClock(2 * IDLE_TIMEOUT_MS - 10);
  expect(closeReasons).toEqual([]);
  await advanceClock(KEEPALIVE_MS);
  expect(closeReasons.length).toBe(1);
});

test("times out a silent peer even if timers use all their slack", async () => {
  const { closeReasons, advanceClock } = setUp({ slackUsed: 1 });
  await advanceClock(IDLE_TIMEOUT_MS + KEEPALIVE_MS);
  expect(closeReasons.length).toBe(1);
});

test("suspends the idle timeout while reading is paused, and restarts it afterwards", async () => {
  const { framed, closeReasons, stream, advanceClock } = setUp();
  framed.setReading(false);
  await advanceClock(10 * IDLE_TIMEOUT_MS);
  framed.setReading(true);
  await advanceClock(IDLE_TIMEOUT_MS - 10);
  expect(closeReasons).toEqual([]);
  await advanceClock(KEEPALIVE_MS);
  expect(closeReasons.length).toBe(1);
  expect(stream.log.filter((line) => line === "pause" || line === "resume")).toEqual([
    "pause",
    "resume",
  ]);
});

test("while paused, times out a peer that consumes no output", async () => {
  const { framed, closeReasons, stream, advanceClock } = setUp();
  framed.setReading(false);
  framed.write([frameOf(300)]);
  await advanceClock(1);
  stream.queuedBytes = 48;
  await advanceClock(IDLE_TIMEOUT_MS - 100);
  stream.queuedBytes = 40; // The peer made progress.
  await advanceClock(IDLE_TIMEOUT_MS - 100);
  expect(closeReasons).toEqual([]);
  await advanceClock(2 * KEEPALIVE_MS);
  expect(closeReasons).toEqual([`the peer read nothing for ${IDLE_TIMEOUT_MS} ms`]);
});

test("holds back buffered frames while paused", async () => {
  const { framed, frames, receive, advanceClock } = setUp();
  framed.setReading(false);
  receive(new Uint8Array([...frameOf(300), ...frameOf(301)]));
  await advanceClock(10);
  expect(frames).toEqual([]);
  framed.setReading(true);
  await advanceClock(10);
  expect(frames.map((frame) => frame.type)).toEqual([300, 301]);
});

test("ignores writes after end", async () => {
  const { framed, stream, advanceClock } = setUp();
  framed.write([frameOf(300)]);
  framed.end();
  framed.write([frameOf(301)]);
  framed.end();
  await advanceClock(10 * KEEPALIVE_MS);
  expect(stream.log.filter((line) => line !== "destroy")).toEqual(["write 1", "end"]);
});

test("does not count a local stall against the peer", async () => {
  const { clock, closeReasons, receive, advanceClock } = setUp();
  await advanceClock(1_000);
  clock.stop();
  await advanceClock(20_000);
  clock.resume();
  await advanceClock(1_000);
  expect(closeReasons).toEqual([]);
  receive(frameOf(TRANSPORT_FRAMES.PING));
  await advanceClock(IDLE_TIMEOUT_MS + KEEPALIVE_MS);
  expect(closeReasons.length).toBe(1);
});

test("closes with a protocol error on garbage", () => {
  const { closeReasons, receive } = setUp();
  receive(new Uint8Array(48));
  expect(closeReasons).toEqual([expect.stringMatching(/protocol error: bad magic number/)]);
});

test("close flushes pending frames and notifies once", () => {
  const { framed, closeReasons, stream } = setUp();
  framed.write([frameOf(300)]);
  framed.close("enough");
  framed.close("again");
  framed.write([frameOf(301)]);
  expect(stream.log).toEqual(["write 1", "destroy"]);
  expect(closeReasons).toEqual(["enough"]);
});

test("delivers no more frames after the handler closes the stream", () => {
  const { framed, frames, receive } = setUp({ onFrame: (): void => framed.close("enough") });
  receive(new Uint8Array([...frameOf(300), ...frameOf(301)]));
  expect(frames).toHaveLength(1);
});
