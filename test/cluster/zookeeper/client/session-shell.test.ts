import { expect, test } from "vitest";
import { createPrng } from "../../../../cluster/base/prng.ts";
import type { ByteStream, StreamHandler } from "../../../../cluster/net/stream.ts";
import { SessionShell } from "../../../../cluster/zookeeper/client/session-shell.ts";
import { createSessionState } from "../../../../cluster/zookeeper/client/session-state.ts";
import { Scheduler } from "../../../sim/engine/scheduler.ts";
import { virtualClock } from "../../../support/virtual-clock.ts";
import { ScriptedSession } from "./scripted-session.ts";

interface Harness {
  readonly scheduler: Scheduler;
  readonly shell: SessionShell;
  readonly writes: (readonly Uint8Array[])[];
  readonly events: string[];
  readonly handler: () => StreamHandler;
  readonly destroyed: () => number;
  connect: () => void;
}

function createHarness(): Harness {
  const scheduler = new Scheduler();
  const writes: (readonly Uint8Array[])[] = [];
  const seen: string[] = [];
  let handler: StreamHandler | undefined;
  let destroyed = 0;
  /** Simulates a caller whose continuation takes several microtasks. */
  const follow = async (id: number): Promise<void> => {
    for (let hop = 0; hop < 20; hop++) await Promise.resolve();
    seen.push(`followed ${id}`);
  };
  const opened: ((stream: ByteStream) => void)[] = [];
  const stream: ByteStream = {
    remoteAddress: "a:1",
    queuedBytes: 0,
    start: (started) => {
      handler = started;
    },
    write: (chunks) => writes.push(chunks),
    pause: () => {},
    resume: () => {},
    end: () => {},
    destroy: () => {
      destroyed += 1;
    },
  };
  const shell = new SessionShell({
    state: createSessionState({ servers: ["a:1"], prng: createPrng(1) }),
    clock: virtualClock(scheduler),
    network: {
      listen: () => Promise.reject(new Error("a client does not listen")),
      connect: () => new Promise((resolve) => opened.push(resolve)),
    },
    maxResponseSize: 1000,
    listener: {
      replied: (id) => {
        seen.push(`replied ${id}`);
        follow(id).catch(() => {});
      },
      notified: (_watchers, { type }) => seen.push(type),
      statusChanged: (status) => seen.push(status),
    },
  });
  return {
    scheduler,
    shell,
    writes,
    events: seen,
    handler: () => handler as StreamHandler,
    destroyed: () => destroyed,
    connect: () => opened.shift()?.(stream),
  };
}

const settle = (harness: Harness): Promise<unknown> =>
  harness.scheduler.run(() => false, harness.scheduler.nowMs + 1);

/** Adds the length prefix. */
function framed(packet: Uint8Array): Uint8Array {
  const size = Buffer.alloc(4);
  size.writeInt32BE(packet.byteLength);
  return Buffer.concat([size, packet]);
}

function packetOf(build: (script: ScriptedSession) => void): Uint8Array {
  const script = new ScriptedSession();
  let packet = new Uint8Array();
  script.packet = (made) => {
    packet = Uint8Array.from(made);
    return [];
  };
  build(script);
  return framed(packet);
}

const connectResponsePacket = (): Uint8Array =>
  packetOf((script) => script.receiveConnectResponse());

test("a watch event is delivered after the continuations of earlier responses, and before later ones", async () => {
  const harness = createHarness();
  await settle(harness);
  harness.connect();
  await settle(harness);
  harness.handler().data(connectResponsePacket());
  await settle(harness);
  const about = { operation: "exists", body: { path: "/a", watch: true }, path: "/a" } as const;
  harness.shell.submit({ type: "requested", id: 1, ...about, watcher: {} });
  harness.shell.submit({ type: "requested", id: 2, ...about });
  await settle(harness);
  const first = packetOf((script) => script.reply("exists", 1, { err: -101 }));
  const event = packetOf((script) => script.event("nodeCreated", "/a"));
  const second = packetOf((script) => script.reply("exists", 2, { err: -101 }));
  harness.handler().data(Buffer.concat([first, event, second]));
  await settle(harness);
  expect(harness.events).toEqual([
    "connected",
    "replied 1",
    "followed 1",
    "nodeCreated",
    "replied 2",
    "followed 2",
  ]);
});

test("requests from one event loop iteration share one write", async () => {
  const harness = createHarness();
  await settle(harness);
  harness.connect();
  await settle(harness);
  expect(harness.writes).toHaveLength(1);
  harness.handler().data(connectResponsePacket());
  await settle(harness);
  expect(harness.events).toEqual(["connected"]);
  for (const id of [1, 2, 3]) {
    const body = { path: "/a", version: 0 };
    harness.shell.submit({ type: "requested", id, operation: "delete", body, path: "/a" });
  }
  await settle(harness);
  expect(harness.writes).toHaveLength(2);
  expect(harness.writes[1]).toHaveLength(3);
});

test("a connection that completes after close is destroyed", async () => {
  const harness = createHarness();
  await settle(harness);
  harness.shell.submit({ type: "closeRequested" });
  await settle(harness);
  harness.connect();
  await settle(harness);
  expect(harness.destroyed()).toBe(1);
  expect(harness.writes).toEqual([]);
  expect(harness.events).toEqual(["closed"]);
});

test("an invalid length prefix closes the connection", async () => {
  const harness = createHarness();
  await settle(harness);
  harness.connect();
  await settle(harness);
  harness.handler().data(Uint8Array.of(0x7f, 0xff, 0xff, 0xff));
  await settle(harness);
  expect(harness.destroyed()).toBe(1);
});
