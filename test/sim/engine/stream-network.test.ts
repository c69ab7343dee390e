import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { concatBytes, decodeUtf8, equalBytes, utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import type { ByteStream, StreamNetwork } from "../../../cluster/net/stream.ts";
import { Scheduler } from "./scheduler.ts";
import { WINDOW_BYTES } from "./stream.ts";
import { NO_STREAM_FAULTS, SimStreamNetwork, type StreamFaults } from "./stream-network.ts";

const A = peerName("mon.0");
const B = peerName("osd.1");
const ADDRESS = "b:6800";
const NEVER = new AbortController().signal;

/** A socket that records the data and events it receives. */
class TestSocket {
  readonly stream: ByteStream;
  readonly chunks: Uint8Array[] = [];
  readonly events: string[] = [];

  constructor(stream: ByteStream, isStarted = true) {
    this.stream = stream;
    if (isStarted) this.start();
  }

  start(): void {
    this.stream.start({
      data: (chunk) => this.chunks.push(chunk),
      drain: () => this.events.push("drain"),
      close: (reason) => this.events.push(reason),
    });
  }

  get bytes(): Uint8Array {
    return concatBytes(new Uint8Array(0), ...this.chunks);
  }

  get text(): string {
    return decodeUtf8(this.bytes);
  }

  write(text: string): void {
    this.stream.write([utf8(text)]);
  }
}

class Fixture {
  readonly scheduler = new Scheduler();
  readonly network: SimStreamNetwork;
  readonly accepted: ByteStream[] = [];

  constructor(faults: Partial<StreamFaults> = {}, seed = 1) {
    this.network = new SimStreamNetwork({
      scheduler: this.scheduler,
      prng: createPrng(seed),
      trace: { record: () => {} },
      faults: { ...NO_STREAM_FAULTS, ...faults },
    });
  }

  async runFor(durationMs: number): Promise<void> {
    let isOver = false;
    this.scheduler.after(durationMs, () => {
      isOver = true;
    });
    await this.scheduler.run(() => isOver, Number.POSITIVE_INFINITY);
  }

  /** Starts a connection attempt and tracks its outcome. */
  connect(
    from: StreamNetwork,
    address = ADDRESS,
    signal = NEVER,
  ): { outcome: string; stream?: ByteStream } {
    const state: { outcome: string; stream?: ByteStream } = { outcome: "pending" };
    from.connect(address, signal).then(
      (stream) => {
        state.outcome = "connected";
        state.stream = stream;
      },
      (error: unknown) => {
        state.outcome = isClusterError(error) ? `${error.code} ${error.message}` : String(error);
      },
    );
    return state;
  }

  async listen(): Promise<void> {
    await this.network.host(B).listen(ADDRESS, (stream) => this.accepted.push(stream));
  }
}

/** Connects A to B. `isStarted` controls whether B starts reading. */
async function connectPair({
  isStarted = true,
  seed = 1,
  ...faults
}: Partial<StreamFaults> & { isStarted?: boolean; seed?: number } = {}) {
  const fixture = new Fixture(faults, seed);
  await fixture.listen();
  const attempt = fixture.connect(fixture.network.host(A));
  await fixture.runFor(100);
  const client = new TestSocket(assertDefined(attempt.stream, "the client's stream"));
  const server = new TestSocket(
    assertDefined(fixture.accepted[0], "the accepted stream"),
    isStarted,
  );
  return { fixture, client, server };
}

describe("connecting", () => {
  test("gives each side a stream with the peer's address", async () => {
    const { client, server } = await connectPair();
    expect(client.stream.remoteAddress).toBe(ADDRESS);
    expect(server.stream.remoteAddress).toMatch(/^mon\.0:\d+$/);
  });

  test("is refused if the listener has closed", async () => {
    const fixture = new Fixture();
    const listener = await fixture.network.host(B).listen(ADDRESS, () => {});
    await listener.close();
    const attempt = fixture.connect(fixture.network.host(A));
    await fixture.runFor(100);
    expect(attempt.outcome).toMatch(/^UNREACHABLE .*b:6800: connection refused/);
  });

  test("port 0 picks a free port, and a port in use is rejected", async () => {
    const fixture = new Fixture();
    const host = fixture.network.host(B);
    const first = await host.listen("b:0", () => {});
    const second = await host.listen("b:0", () => {});
    expect(first.address).toMatch(/^b:[1-9]\d*$/);
    expect(second.address).not.toBe(first.address);
    await expect(host.listen(first.address, () => {})).rejects.toMatchObject({
      code: "CANNOT_LISTEN",
    });
  });

  test("rejects a malformed address with CONFIG_INVALID", async () => {
    const host = new Fixture().network.host(A);
    const expected = { code: "CONFIG_INVALID" };
    await expect(host.connect("nowhere", NEVER)).rejects.toMatchObject(expected);
    await expect(host.listen("nowhere", () => {})).rejects.toMatchObject(expected);
  });

  test("stops when the signal aborts, and closes the accepted stream", async () => {
    const fixture = new Fixture({ delayMsMin: 10 });
    await fixture.listen();
    const controller = new AbortController();
    const attempt = fixture.connect(fixture.network.host(A), ADDRESS, controller.signal);
    await fixture.runFor(15);
    expect(fixture.accepted).toHaveLength(1);
    const server = new TestSocket(fixture.accepted[0] as ByteStream);
    controller.abort();
    await fixture.runFor(100);
    expect(attempt.outcome).toMatch(/^UNREACHABLE .*aborted/);
    expect(server.events).toEqual(["the peer closed the connection"]);
    const late = fixture.connect(fixture.network.host(A), ADDRESS, controller.signal);
    await fixture.runFor(0);
    expect(late.outcome).toMatch(/^UNREACHABLE/);
  });

  test("retries during a partition and eventually times out", async () => {
    const fixture = new Fixture();
    await fixture.listen();
    fixture.network.partition([[A], [B]], "one-way");
    const retried = fixture.connect(fixture.network.host(A));
    await fixture.runFor(2_500);
    expect(retried.outcome).toBe("pending");
    fixture.network.heal();
    await fixture.runFor(1_000);
    expect(retried.outcome).toBe("connected");
    fixture.network.partition([[B], [A]], "one-way");
    const blocked = fixture.connect(fixture.network.host(A));
    await fixture.runFor(60_000);
    expect(blocked.outcome).toMatch(/^UNREACHABLE .*timed out/);
  });
});

describe("bytes", () => {
  test("arrive in order, re-segmented and copied", async () => {
    await fc.assert(
      fc.property(fc.integer(), fc.array(fc.uint8Array({ maxLength: 300 })), async (seed, sent) => {
        const { fixture, client, server } = await connectPair({
          maxSegmentBytes: 50,
          delayMsMean: 5,
          seed,
        });
        const expected = concatBytes(new Uint8Array(0), ...sent);
        const copies = sent.map((chunk) => chunk.slice());
        client.stream.write(copies);
        for (const chunk of copies) chunk.fill(0);
        await fixture.runFor(1_000);
        expect(equalBytes(server.bytes, expected)).toBe(true);
        expect(server.chunks.every((chunk) => chunk.byteLength > 0)).toBe(true);
        expect(Math.max(0, ...server.chunks.map((chunk) => chunk.byteLength))).toBeLessThanOrEqual(
          50,
        );
      }),
      { numRuns: 30 },
    );
  });

  test("received before start() are delivered after it returns", async () => {
    const { fixture, client, server } = await connectPair({ isStarted: false });
    client.write("early");
    await fixture.runFor(100);
    server.start();
    expect(server.chunks).toEqual([]);
    await fixture.runFor(0);
    await fixture.runFor(0);
    expect(server.text).toBe("early");
  });
});

describe("backpressure", () => {
  test("a reader that pauses fills the window, then the writer's queue, and loses nothing", async () => {
    const { fixture, client, server } = await connectPair();
    const sent = randomBytes(createPrng(9), 3 * WINDOW_BYTES);
    server.stream.pause();
    client.stream.write([sent]);
    await fixture.runFor(10_000);
    expect(client.stream.queuedBytes).toBe(2 * WINDOW_BYTES);
    expect([server.chunks.length, client.events.length]).toEqual([0, 0]);
    server.stream.resume();
    await fixture.runFor(10_000);
    expect(client.stream.queuedBytes).toBe(0);
    expect(client.events).toEqual(["drain"]);
    expect(Buffer.compare(server.bytes, sent)).toBe(0);
  });

  test("a paused handler receives no data until it resumes", async () => {
    const { fixture, client, server } = await connectPair({ maxSegmentBytes: 1, isStarted: false });
    let received = "";
    server.stream.start({
      data: (chunk) => {
        received += decodeUtf8(chunk);
        server.stream.pause();
      },
      drain: () => {},
      close: () => {},
    });
    client.write("abc");
    await fixture.runFor(100);
    expect(received).toBe("a");
    server.stream.resume();
    await fixture.runFor(100);
    expect(received).toBe("ab");
  });
});

describe("closing", () => {
  test("end: flushes both directions, then closes each side once", async () => {
    const { fixture, client, server } = await connectPair();
    server.stream.write([new Uint8Array(2 * WINDOW_BYTES)]);
    client.write("last");
    client.stream.end();
    client.write("too late");
    await fixture.runFor(1_000);
    expect(server.text).toBe("last");
    expect(client.bytes.byteLength).toBe(2 * WINDOW_BYTES);
    expect(client.events).toEqual(["the peer closed the connection"]);
    expect(server.events).toEqual(["drain", "the peer closed the connection"]);
  });

  test("destroy: closes locally in a later event, and remotely after the network delay", async () => {
    const { fixture, client, server } = await connectPair({ delayMsMin: 10 });
    client.stream.destroy();
    client.stream.destroy();
    expect(client.events).toEqual([]);
    await fixture.runFor(0);
    await fixture.runFor(0);
    expect([client.events, server.events]).toEqual([["closed on this side"], []]);
    await fixture.runFor(1_000);
    expect(server.events).toEqual(["the peer closed the connection"]);
    expect(client.events).toHaveLength(1);
  });

  test("writing to a destroyed peer triggers a reset, even while paused", async () => {
    const { fixture, client, server } = await connectPair();
    server.stream.pause();
    client.stream.destroy();
    await fixture.runFor(100);
    expect(server.events).toEqual([]);
    server.write("hello?");
    await fixture.runFor(100);
    expect(server.events).toEqual(["connection reset"]);
  });

  test("a stream closed before start() reports it once started", async () => {
    const { fixture, server } = await connectPair({ isStarted: false });
    fixture.network.reset(B, A);
    await fixture.runFor(100);
    expect(server.events).toEqual([]);
    server.start();
    await fixture.runFor(0);
    await fixture.runFor(0);
    expect(server.events).toEqual(["connection reset"]);
  });

  test("a reset drops in-flight data and closes both sides", async () => {
    const { fixture, client, server } = await connectPair({ delayMsMin: 10 });
    client.write("lost");
    fixture.network.reset(A, B);
    await fixture.runFor(1_000);
    expect(server.chunks).toEqual([]);
    expect([client.events, server.events]).toEqual([["connection reset"], ["connection reset"]]);
  });
});

describe("partitions", () => {
  test.each(["symmetric", "one-way"] as const)(
    "%s: delays data without closing the stream",
    async (mode) => {
      const { fixture, client, server } = await connectPair();
      client.write("before ");
      fixture.network.partition([[A], [B]], mode);
      client.stream.write([new Uint8Array(WINDOW_BYTES)]);
      server.write("back");
      await fixture.runFor(3_600_000);
      expect(server.bytes.byteLength).toBe(0);
      expect(client.text).toBe(mode === "one-way" ? "back" : "");
      expect(client.stream.queuedBytes).toBe("before ".length);
      fixture.network.heal();
      await fixture.runFor(1_000);
      expect(server.bytes.byteLength).toBe(WINDOW_BYTES + "before ".length);
      expect(client.text).toBe("back");
      expect([client.events, server.events]).toEqual([["drain"], []]);
    },
  );

  test("blocked acknowledgements exhaust the window", async () => {
    const { fixture, client, server } = await connectPair();
    fixture.network.partition([[B], [A]], "one-way");
    client.stream.write([new Uint8Array(2 * WINDOW_BYTES)]);
    await fixture.runFor(60_000);
    expect(server.bytes.byteLength).toBe(WINDOW_BYTES);
    expect(client.stream.queuedBytes).toBe(WINDOW_BYTES);
    fixture.network.heal();
    await fixture.runFor(1_000);
    expect(server.bytes.byteLength).toBe(2 * WINDOW_BYTES);
  });
});

describe("crashes", () => {
  test("a process crash delivers the data already sent, then a reset", async () => {
    const { fixture, client, server } = await connectPair();
    client.write("final message");
    fixture.network.crash(A, "reset");
    await fixture.runFor(1_000);
    expect(server.text).toBe("final message");
    expect(server.events).toEqual(["connection reset"]);
    expect(client.events).toEqual([]);
  });

  test("a silent crash is never reported to the peer, whose window fills up", async () => {
    const { fixture, client, server } = await connectPair();
    fixture.network.crash(A, "silence");
    server.stream.write([new Uint8Array(2 * WINDOW_BYTES)]);
    await fixture.runFor(3_600_000);
    expect(server.events).toEqual([]);
    expect(server.stream.queuedBytes).toBe(WINDOW_BYTES);
    expect([client.chunks, client.events]).toEqual([[], []]);
  });

  test("a crash closes listeners, and the next incarnation can listen again", async () => {
    const fixture = new Fixture();
    await fixture.listen();
    fixture.network.crash(B, "silence");
    const refused = fixture.connect(fixture.network.host(A));
    await fixture.runFor(100);
    expect(refused.outcome).toMatch(/^UNREACHABLE/);
    await fixture.listen();
    const accepted = fixture.connect(fixture.network.host(A));
    await fixture.runFor(100);
    expect(accepted.outcome).toBe("connected");
  });

  test("a crashed host's connection attempt never settles", async () => {
    const fixture = new Fixture();
    const attempt = fixture.connect(fixture.network.host(A));
    fixture.network.crash(A, "reset");
    await fixture.runFor(1_000);
    expect(attempt.outcome).toBe("pending");
  });
});

test("segmentation and timing are determined by the seed", async () => {
  const run = async (seed: number): Promise<string[]> => {
    const { fixture, client, server } = await connectPair({
      maxSegmentBytes: 100,
      seed,
      isStarted: false,
    });
    const log: string[] = [];
    server.stream.start({
      data: (chunk) => log.push(`${fixture.scheduler.nowMs} ${chunk.byteLength}`),
      drain: () => {},
      close: (reason) => log.push(`${fixture.scheduler.nowMs} ${reason}`),
    });
    client.stream.write([new Uint8Array(2_000)]);
    client.stream.end();
    await fixture.runFor(1_000);
    return log;
  };
  const first = await run(1);
  expect(first.length).toBeGreaterThan(20);
  expect(await run(1)).toEqual(first);
  expect(await run(2)).not.toEqual(first);
});

describe("a clog", () => {
  test("blocks one direction until it expires or the network heals", async () => {
    const { fixture, client, server } = await connectPair();
    fixture.network.clog(A, B, fixture.scheduler.nowMs + 1_000);
    client.write("there");
    server.write("back");
    await fixture.runFor(900);
    expect([server.text, client.text]).toEqual(["", "back"]);
    await fixture.runFor(200);
    expect(server.text).toBe("there");
    fixture.network.clog(A, B, Number.POSITIVE_INFINITY);
    client.write(" again");
    fixture.network.heal();
    await fixture.runFor(100);
    expect(server.text).toBe("there again");
  });
});

test("callbacks go through the host's run function, and deferred data fills the window", async () => {
  const fixture = new Fixture();
  const deferredCallbacks: (() => void)[] = [];
  const host = fixture.network.host(B, (callback) => deferredCallbacks.push(callback));
  await host.listen(ADDRESS, (stream) => fixture.accepted.push(stream));
  const attempt = fixture.connect(fixture.network.host(A));
  await fixture.runFor(100);
  expect(attempt.outcome).toBe("connected");
  expect(fixture.accepted).toEqual([]);
  for (const callback of deferredCallbacks.splice(0)) callback();
  const server = new TestSocket(assertDefined(fixture.accepted[0], "the accepted stream"));
  const client = new TestSocket(assertDefined(attempt.stream, "the client's stream"));
  client.stream.write([new Uint8Array(WINDOW_BYTES + 1)]);
  await fixture.runFor(100);
  expect([client.stream.queuedBytes, server.bytes.byteLength]).toEqual([1, 0]);
  for (const callback of deferredCallbacks.splice(0)) callback();
  expect(server.bytes.byteLength).toBe(WINDOW_BYTES);
});
