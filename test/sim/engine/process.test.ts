import { describe, expect, test } from "vitest";
import { assert } from "../../../cluster/base/assert.ts";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { createPrng, randomU32 } from "../../../cluster/base/prng.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import { TICK_MS, type Tick } from "../../../cluster/runtime/core.ts";
import { Loop } from "../../../cluster/runtime/loop.ts";
import { record, str } from "../../../cluster/wire/codec.ts";
import { createRegistry, type MessageOf } from "../../../cluster/wire/registry.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { NO_NETWORK_FAULTS } from "./channel.ts";
import { NO_DISK_FAULTS, SimDisk } from "./disk.ts";
import { SimNetwork } from "./network.ts";
import { type Boot, NULL_HANDLER, type SimEnv, SimProcess, sleep, sleepRandom } from "./process.ts";
import { Scheduler } from "./scheduler.ts";
import { Trace } from "./trace.ts";

const registry = createRegistry({
  note: { id: 0x0100, body: versioned(1, record({ text: str })) },
});
type Note = MessageOf<typeof registry>;
type Env = SimEnv<Note>;

const A = peerName("osd.0");
const B = peerName("osd.1");

const note = (text: string): { message: Note } => ({ message: { type: "note", text } });

class Fixture {
  readonly scheduler = new Scheduler();
  readonly lines: string[] = [];
  readonly trace = new Trace({ sink: (line) => this.lines.push(line) });
  readonly errors: unknown[] = [];
  readonly prng = createPrng(1);
  readonly network = new SimNetwork({
    scheduler: this.scheduler,
    prng: createPrng(2),
    registry,
    trace: this.trace,
    faults: NO_NETWORK_FAULTS,
  });

  process(name: typeof A, boot: Boot<Note>): SimProcess<Note> {
    const { scheduler, trace, network, errors } = this;
    const prng = createPrng(randomU32(this.prng));
    const disk = new SimDisk({ scheduler, prng, trace, faults: NO_DISK_FAULTS, name });
    const skew = { startMs: 0, driftPpm: 0, wallOffsetMs: 0 };
    const onError = (error: unknown): void => {
      errors.push(error);
    };
    return new SimProcess({ name, boot, network, disk, scheduler, trace, prng, skew, onError });
  }

  async runTo(limitMs: number): Promise<void> {
    await this.scheduler.run(() => false, limitMs);
  }
}

describe("a restarted process", () => {
  test("reads durable data, and its previous incarnation stops running", async () => {
    const fixture = new Fixture();
    const events: string[] = [];
    let runCount = 0;
    const process = fixture.process(A, async (env) => {
      runCount += 1;
      const run = runCount;
      const value = await env.store.get(utf8("runs"));
      events.push(`run ${run} finds ${value === undefined ? "nothing" : decodeUtf8(value)}`);
      const write = { type: "put", key: utf8("runs"), value: utf8(String(run)) } as const;
      await env.store.batch([write], { durable: true });
      for (let count = 1; count <= 3; count++) {
        await sleep(env, 20);
        events.push(`run ${run} at ${count}`);
      }
    });
    process.start();
    fixture.scheduler.at(50, () => process.crash("reset"));
    fixture.scheduler.at(60, () => process.start());
    await fixture.runTo(1_000);
    expect(events).toEqual([
      "run 1 finds nothing",
      "run 1 at 1",
      "run 1 at 2",
      "run 2 finds 1",
      "run 2 at 1",
      "run 2 at 2",
      "run 2 at 3",
    ]);
  });

  test("gets a new store and none of the messages sent to its previous incarnation", async () => {
    const fixture = new Fixture();
    const events: string[] = [];
    const stores: unknown[] = [];
    const receiver = fixture.process(A, (env) => {
      stores.push(env.store);
      env.attach({ ...NULL_HANDLER, receive: ({ message }) => void events.push(message.text) });
    });
    const sender = fixture.process(B, async (env) => {
      const transport = env.attach(NULL_HANDLER);
      transport.route(A, A);
      await sleep(env, 10);
      transport.send(A, note("to the first"));
      receiver.crash("reset");
      receiver.start();
      await sleep(env, 10);
      transport.send(A, note("to the second"));
    });
    receiver.start();
    sender.start();
    await fixture.runTo(1_000);
    expect(events).toEqual(["to the second"]);
    expect(new Set(stores).size).toBe(2);
  });
});

describe("a stopped process", () => {
  const measureTickLateness = async (stopMs: number): Promise<number[]> => {
    const fixture = new Fixture();
    const latenessMs: number[] = [];
    const process = fixture.process(A, (env) => {
      const step = (_: null, event: Tick) => {
        if (event.lateMs > 0) latenessMs.push(Math.round(event.lateMs));
        return [];
      };
      const { store, clock, exit } = env;
      const options = { store, clock, fail: exit, perform: () => {}, queueCapacity: 8 };
      new Loop<null, Tick, never>({ ...options, state: null, step }).start();
    });
    process.start();
    fixture.scheduler.at(100, () => process.stop());
    fixture.scheduler.at(100 + stopMs, () => process.resume());
    await fixture.runTo(5_000);
    return latenessMs;
  };

  test("reports the length of the pause in its next tick", async () => {
    const [latenessMs, ...others] = await measureTickLateness(1_000);
    expect(latenessMs).toBeGreaterThan(1_000 - TICK_MS);
    expect(latenessMs).toBeLessThanOrEqual(1_000);
    expect(others).toEqual([]);
  });

  test("does not report a short pause", async () => {
    expect(await measureTickLateness(100)).toEqual([]);
  });

  test("receives messages and responses after it resumes", async () => {
    const fixture = new Fixture();
    const events: string[] = [];
    const stopped = fixture.process(A, async (env) => {
      const receive: TransportHandler<Note>["receive"] = ({ message }) => {
        events.push(`${message.text} at ${Math.round(env.clock.nowMs())}`);
      };
      const transport = env.attach({ ...NULL_HANDLER, receive });
      transport.route(B, B);
      await sleep(env, 10);
      const { message } = await transport.request(B, note("ping"), { timeoutMs: 9_000 });
      events.push(`${message.text} at ${Math.round(env.clock.nowMs())}`);
    });
    const peer = fixture.process(B, (env) => {
      const transport = env.attach({
        ...NULL_HANDLER,
        handleRequest: async ({ from }) => {
          stopped.stop();
          transport.send(from, note("one"));
          return note("pong");
        },
      });
    });
    stopped.start();
    peer.start();
    fixture.scheduler.at(500, () => stopped.resume());
    await fixture.runTo(1_000);
    expect(events).toEqual(["one at 500", "pong at 500"]);
  });
});

describe("a process that exits", () => {
  test.each([
    {
      what: "exits",
      boot: (env: Env) => env.exit(new ClusterError("STORE_FAILED", "disk failed")),
    },
    {
      what: "fails to boot",
      boot: () => Promise.reject(new ClusterError("STORE_CORRUPT", "damaged")),
    },
  ])("is restarted if it $what with a ClusterError", async ({ boot }) => {
    const fixture = new Fixture();
    let bootCount = 0;
    const process = fixture.process(A, (env) => {
      bootCount += 1;
      return bootCount < 3 ? boot(env) : undefined;
    });
    process.start();
    await fixture.runTo(10_000);
    expect(bootCount).toBe(3);
    expect(process.isRunning).toBe(true);
    expect(fixture.errors).toEqual([]);
  });

  const throwBug = (): never => {
    throw new TypeError("a bug");
  };
  test.each<{ where: string; boot: Boot<Note> }>([
    { where: "while booting", boot: throwBug },
    {
      where: "after an await",
      boot: async (env) => {
        await sleep(env, 5);
        throwBug();
      },
    },
    { where: "in a timer", boot: (env) => void env.clock.after(5, throwBug) },
    { where: "in its loop's fail", boot: (env) => env.exit(new TypeError("a bug")) },
  ])("is reported and stays down after an unexpected error $where", async ({ boot }) => {
    const fixture = new Fixture();
    const process = fixture.process(A, boot);
    process.start();
    await fixture.runTo(10_000);
    expect(fixture.errors).toEqual([new TypeError("a bug")]);
    expect(process.isRunning).toBe(false);
  });
});

test("asynchronous code runs deterministically", async () => {
  const run = async (): Promise<string[]> => {
    const fixture = new Fixture();
    const boot: Boot<Note> = async (env) => {
      const handleRequest: TransportHandler<Note>["handleRequest"] = async ({ message }) => {
        await sleepRandom(env, 3);
        return note(`re: ${message.text}`);
      };
      const transport = env.attach({ ...NULL_HANDLER, handleRequest });
      const peer = env.name === A ? B : A;
      transport.route(peer, peer);
      const exchangeMessages = async (topic: number): Promise<void> => {
        for (let round = 0; round < 5; round++) {
          const response = transport.request(peer, note(`${topic}.${round}`), { timeoutMs: 4 });
          const text = await response.then(
            ({ message }) => message.text,
            (error: ClusterError) => error.code,
          );
          const key = utf8(`${topic}.${round}`);
          await env.store.batch([{ type: "put", key, value: utf8(text) }], { durable: true });
          env.log.info(text, { topic, round });
        }
      };
      await Promise.all([exchangeMessages(1), exchangeMessages(2), exchangeMessages(3)]);
      for await (const [key, value] of env.store.iterate({})) {
        env.log.info("kept", { key: decodeUtf8(key), value: decodeUtf8(value) });
      }
    };
    for (const name of [A, B]) fixture.process(name, boot).start();
    await fixture.runTo(10_000);
    assert(fixture.errors.length === 0, "a process threw an unexpected error");
    return fixture.lines;
  };
  const first = await run();
  expect(first.filter((line) => line.includes("kept"))).toHaveLength(30);
  expect(await run()).toEqual(first);
});
