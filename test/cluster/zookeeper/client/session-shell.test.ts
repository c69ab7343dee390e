import { expect, test } from "vitest";
import { createPrng } from "../../../../cluster/base/prng.ts";
import type { ByteStream, StreamHandler } from "../../../../cluster/net/stream.ts";
import { SessionShell } from "../../../../cluster/zookeeper/client/session-shell.ts";
import { createSessionState } from "../../../../cluster/zookeeper/client/session-state.ts";
import { virtualClock } from "../../../harness/virtual-clock.ts";
import { Scheduler } from "../../../sim/engine/scheduler.ts";
import { connectResponsePacket, eventPacket, replyPacket } from "./scripted-session.ts";

function createHarness() {
  const scheduler = new Scheduler();
  const writes: (readonly Uint8Array[])[] = [];
  const events: string[] = [];
  let handler: StreamHandler | undefined;
  let destroyCount = 0;
  /** Simulates a caller whose continuation takes several microtasks. */
  const runContinuation = async (id: number): Promise<void> => {
    for (let hop = 0; hop < 20; hop++) await Promise.resolve();
    events.push(`continuation ${id}`);
  };
  const pendingConnects: ((stream: ByteStream) => void)[] = [];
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
      destroyCount += 1;
    },
  };
  const shell = new SessionShell({
    state: createSessionState({ servers: ["a:1"], prng: createPrng(1) }),
    clock: virtualClock(scheduler),
    network: {
      listen: () => Promise.reject(new Error("a client does not listen")),
      connect: () => new Promise((resolve) => pendingConnects.push(resolve)),
    },
    maxResponseSize: 1000,
    listener: {
      replied: (id) => {
        events.push(`replied ${id}`);
        runContinuation(id).catch(() => {});
      },
      notified: (_watchers, { type }) => events.push(type),
      statusChanged: (status) => events.push(status),
    },
  });
  const settle = () => scheduler.run(() => false, scheduler.nowMs + 1);
  const connect = async (): Promise<void> => {
    await settle();
    pendingConnects.shift()?.(stream);
    await settle();
  };
  const receive = async (...chunks: Uint8Array[]): Promise<void> => {
    handler?.data(Buffer.concat(chunks));
    await settle();
  };
  return { shell, writes, events, settle, connect, receive, destroyCount: () => destroyCount };
}

/** Adds the length prefix. */
function framed(packet: Uint8Array): Uint8Array {
  const size = Buffer.alloc(4);
  size.writeInt32BE(packet.byteLength);
  return Buffer.concat([size, packet]);
}

test("a watch event is delivered after the continuations of earlier responses, and before later ones", async () => {
  const harness = createHarness();
  await harness.connect();
  await harness.receive(framed(connectResponsePacket()));
  const request = { operation: "exists", body: { path: "/a", watch: true }, path: "/a" } as const;
  harness.shell.submit({ type: "requested", id: 1, ...request, watcher: {} });
  harness.shell.submit({ type: "requested", id: 2, ...request });
  await harness.settle();
  await harness.receive(
    framed(replyPacket("exists", 1, { err: -101 })),
    framed(eventPacket("nodeCreated", "/a")),
    framed(replyPacket("exists", 2, { err: -101 })),
  );
  expect(harness.events).toEqual([
    "connected",
    "replied 1",
    "continuation 1",
    "nodeCreated",
    "replied 2",
    "continuation 2",
  ]);
});

test("requests from one event loop iteration share one write", async () => {
  const harness = createHarness();
  await harness.connect();
  expect(harness.writes).toHaveLength(1);
  await harness.receive(framed(connectResponsePacket()));
  expect(harness.events).toEqual(["connected"]);
  for (const id of [1, 2, 3]) {
    const body = { path: "/a", version: 0 };
    harness.shell.submit({ type: "requested", id, operation: "delete", body, path: "/a" });
  }
  await harness.settle();
  expect(harness.writes).toHaveLength(2);
  expect(harness.writes[1]).toHaveLength(3);
});

test("a connection that completes after close is destroyed", async () => {
  const harness = createHarness();
  await harness.settle();
  harness.shell.submit({ type: "closeRequested" });
  await harness.connect();
  expect(harness.destroyCount()).toBe(1);
  expect(harness.writes).toEqual([]);
  expect(harness.events).toEqual(["closed"]);
});

test("an invalid length prefix closes the connection", async () => {
  const harness = createHarness();
  await harness.connect();
  await harness.receive(Uint8Array.of(0x7f, 0xff, 0xff, 0xff));
  expect(harness.destroyCount()).toBe(1);
});
