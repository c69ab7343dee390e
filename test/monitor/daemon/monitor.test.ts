/** Tests of the Monitor class: startup, peer messages and shutdown. */

import { describe, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { OutboundMessage, TransportHandler } from "../../../cluster/net/transport.ts";
import { Monitor, monitorName, parseMonitorName } from "../../../monitor/daemon/monitor.ts";
import type { MonitorMessage } from "../../../monitor/message/registry.ts";
import { encodeSnapshotChunk } from "../../../monitor/message/registry.ts";
import { DEFAULT_SETTINGS } from "../../../monitor/tree/settings.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";
import { hello } from "../paxos/builders.ts";

const CONTEXT = { signal: new AbortController().signal, deadlineMs: 0 };
const EMPTY = new Uint8Array(0);

async function start(
  members: readonly number[],
  store = new MemoryStore(),
  scheduler = new Scheduler(),
) {
  const sent: { to: string; type: string }[] = [];
  const failures: unknown[] = [];
  let handler: TransportHandler<MonitorMessage> | undefined;
  let random = 0;
  const clock = virtualClock(scheduler);
  const monitor = await Monitor.start({
    self: 1,
    members,
    store,
    clock,
    log: SILENT_LOG,
    randomNumber: () => {
      random += 1;
      return random;
    },
    attach: (attachedHandler) => {
      handler = attachedHandler;
      return {
        self: monitorName(1),
        route: () => {},
        send: (to, { message }: OutboundMessage<MonitorMessage>) => {
          sent.push({ to, type: message.type });
          return true;
        },
        request: () => Promise.reject(new ClusterError("UNREACHABLE", "no peers in this test")),
        close: async () => {},
      };
    },
    performClient: () => {},
    server: {
      minSessionTimeoutMs: 4_000,
      maxSessionTimeoutMs: 40_000,
      commandWhitelist: new Set(),
    },
    settings: DEFAULT_SETTINGS,
    fail: (error) => failures.push(error),
  });
  if (handler === undefined) throw new Error("the monitor attached no handler");
  const run = async (ms: number): Promise<void> => {
    await scheduler.run(() => false, scheduler.nowMs + ms);
  };
  return { monitor, handler, sent, failures, run };
}

describe("a monitor's peer name", () => {
  test("round-trips its id", () => {
    expect(monitorName(12)).toBe("mon.12");
    expect(parseMonitorName(peerName("mon.12"))).toBe(12);
    expect(parseMonitorName(peerName("osd.12"))).toBeUndefined();
  });
});

/** A hello from the leader of an existing ensemble. */
const HELLO = hello({ promise: { round: 1, node: 2 }, last: 7, commit: 7, isLeader: true });

describe("Monitor", () => {
  test("serves when standalone, and recovers its state after a restart", async () => {
    const [store, scheduler] = [new MemoryStore(), new Scheduler()];
    const { monitor, run, failures } = await start([1], store, scheduler);
    expect(monitor.whyNotServing).toMatch(/bootstrap the ensemble/);
    await run(2_000);
    expect(monitor.whyNotServing).toBeUndefined();
    const { epoch } = monitor.state.stateMachine.tree;
    await Promise.all([monitor.close(), run(2_000)]);
    const restarted = await start([1], store, scheduler);
    expect(restarted.monitor.state.stateMachine.tree.epoch).toBe(epoch);
    await restarted.run(2_000);
    expect(restarted.monitor.state.stateMachine.tree.epoch).toBeGreaterThan(epoch);
    expect([...failures, ...restarted.failures]).toEqual([]);
  });

  test("refuses to restart with other members than it joined with", async () => {
    const store = new MemoryStore();
    const { monitor, handler, run } = await start([1, 2, 3], store);
    void handler.receive({ from: monitorName(2), message: HELLO, payload: EMPTY });
    await run(100);
    await Promise.all([monitor.close(), run(2_000)]);
    for (const members of [[1], [1, 2, 4], [1, 2, 3, 4, 5]]) {
      await expect(start(members, store)).rejects.toThrow("ensemble with members 1, 2, 3, but");
    }
    await start([3, 1, 2], store);
  });

  test("sends hellos to its peers and does not serve without them", async () => {
    const { monitor, sent, run } = await start([1, 2, 3]);
    await run(1_000);
    expect(new Set(sent.map(({ to, type }) => `${type} ${to}`))).toEqual(
      new Set(["hello mon.2", "hello mon.3"]),
    );
    expect(monitor.whyNotServing).toContain("mon.2, mon.3");
  });

  test("ignores messages from peers that are not monitors", async () => {
    const { monitor, handler, run } = await start([1]);
    await run(2_000);
    const before = monitor.state.replica.consensus.leaderContactAtMs;
    const message = { type: "touchSessions", sessions: [1] } as const;
    expect(handler.receive({ from: peerName("osd.3"), message, payload: EMPTY })).toBeUndefined();
    await run(100);
    expect(monitor.state.replica.consensus.leaderContactAtMs).toBe(before);
  });

  test("handles only snapshot requests, and only from monitors", async () => {
    const { handler } = await start([1, 2, 3]);
    const touched = { message: { type: "touchSessions", sessions: [] }, payload: EMPTY } as const;
    await expect(
      handler.handleRequest({ ...touched, from: monitorName(2) }, CONTEXT),
    ).rejects.toThrow("unsupported request type touchSessions");
    const message = { type: "snapshotChunk", transfer: 1, index: 0, isLast: false } as const;
    const fromOsd = { message, payload: EMPTY, from: peerName("osd.1") };
    await expect(handler.handleRequest(fromOsd, CONTEXT)).rejects.toThrow(
      "unsupported request type snapshotChunk",
    );
  });

  test("acknowledges snapshot chunks once durable, and rejects out-of-order ones", async () => {
    const { handler, run } = await start([1, 2, 3]);
    void handler.receive({ from: monitorName(2), message: HELLO, payload: EMPTY });
    const chunk = (index: number) => ({
      message: { type: "snapshotChunk", transfer: 4, index, isLast: false } as const,
      payload: encodeSnapshotChunk([]),
      from: monitorName(2),
    });
    const responses = [0, 1, 3].map((index) => handler.handleRequest(chunk(index), CONTEXT));
    await run(100);
    expect((await Promise.all(responses)).map(({ message }) => message)).toEqual([
      { type: "snapshotAck", ok: true },
      { type: "snapshotAck", ok: true },
      { type: "snapshotAck", ok: false },
    ]);
  });

  test("exits and suggests upgrading if a newer version wrote a chosen slot", async () => {
    const { handler, run, failures } = await start([1, 2, 3]);
    void handler.receive({ from: monitorName(2), message: HELLO, payload: EMPTY });
    const entries = [{ round: 1, size: 1 }];
    const message = { type: "chosen", prevSlot: 0, commit: 1, entries } as const;
    void handler.receive({ from: monitorName(2), message, payload: Uint8Array.of(99) });
    await run(100);
    expect(failures).toHaveLength(1);
    expect(String(failures[0])).toMatch(/slot 1\b.*version 99\b.*upgrade/);
    expect(failures[0]).toMatchObject({ code: "PROGRAM_OUTDATED" });
  });

  test("exits when its store fails", async () => {
    const store = new MemoryStore();
    const { run, failures } = await start([1], store);
    store.batch = () => Promise.reject(new ClusterError("STORE_FAILED", "broken"));
    await run(2_000);
    expect(failures).toHaveLength(1);
    expect(String(failures[0])).toContain("broken");
  });

  test("closes within a second, rejects events afterwards, and can be closed twice", async () => {
    const { monitor, run } = await start([1]);
    await run(2_000);
    const closing = monitor.close();
    await run(1_100);
    await closing;
    await monitor.close();
    expect(monitor.submit({ type: "resign" })).toBe(false);
    await expect(monitor.waitForCapacity()).rejects.toThrow("stopped");
  });
});
