import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { connectRequest, OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import { markSubmitted, unmarkSubmitted } from "../../../monitor/core/forwarding.ts";
import { Monitor } from "../../../monitor/daemon/monitor.ts";
import type { NodeId } from "../../../monitor/paxos/state.ts";
import type { Entry } from "../../../monitor/tree/batch.ts";
import { DEFAULT_SETTINGS } from "../../../monitor/tree/settings.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";
import { virtualClock } from "../../support/virtual-clock.ts";
import { rawPacket } from "../zookeeper/server-fixture.ts";
import { TIMEOUT_MS as CORE_TIMEOUT_MS, CoreFixture, withSession } from "./core-fixture.ts";

const TIMEOUT_MS = 10_000;
const CONNECT = encode(connectRequest, {
  protocolVersion: 0,
  lastZxidSeen: 0,
  timeOut: TIMEOUT_MS,
  sessionId: 0n,
  passwd: new Uint8Array(16),
  readOnly: false,
});

describe("the leader's session tracker", () => {
  let scheduler: Scheduler;
  let monitor: Monitor;

  beforeEach(async () => {
    scheduler = new Scheduler();
    const node = 1 as NodeId;
    monitor = await Monitor.start({
      self: node,
      members: [node],
      store: new MemoryStore(),
      clock: virtualClock(scheduler),
      log: SILENT_LOG,
      randomNumber: () => 7,
      attach: () => ({
        self: peerName("mon.1"),
        route: () => {},
        send: () => false,
        request: () => Promise.reject(new Error("no peers in this test")),
        close: () => Promise.resolve(),
      }),
      performClient: () => {},
      server: {
        minSessionTimeoutMs: 4_000,
        maxSessionTimeoutMs: 40_000,
        commandWhitelist: new Set(),
      },
      settings: DEFAULT_SETTINGS,
      fail: (error) => {
        throw error;
      },
    });
    await until(() => monitor.state.isServing);
  });

  afterEach(async () => {
    const closed = monitor.close();
    await scheduler.run(() => false, scheduler.nowMs + 2_000);
    await closed;
  });

  const until = async (isDone: () => boolean): Promise<void> => {
    expect(await scheduler.run(isDone, scheduler.nowMs + 60_000)).toBe("done");
  };

  const connect = async (client: number): Promise<void> => {
    monitor.submit({
      type: "clientOpened",
      client,
      address: "10.0.0.1:5",
      password: new Uint8Array(16),
    });
    monitor.submit({ type: "clientPackets", client, packets: [CONNECT] });
    await until(() => monitor.state.tracker.count === client);
  };

  const sessionCounts = (): number[] => {
    const { tracker, stateMachine } = monitor.state;
    return [tracker.count, stateMachine.tree.sessions.count];
  };

  test("drops a closed session immediately", async () => {
    await connect(1);
    await connect(2);
    const closeSession = rawPacket(1, OPCODES.closeSession, new Uint8Array(0));
    monitor.submit({ type: "clientPackets", client: 1, packets: [closeSession] });
    await until(() => monitor.state.stateMachine.tree.sessions.count === 1);
    expect(sessionCounts()).toEqual([1, 1]);
  });

  test("drops an expired session", async () => {
    await connect(1);
    monitor.submit({ type: "clientClosed", client: 1 });
    const fromMs = scheduler.nowMs;
    await until(() => monitor.state.stateMachine.tree.sessions.count === 0);
    expect(scheduler.nowMs - fromMs).toBeGreaterThanOrEqual(TIMEOUT_MS);
    expect(sessionCounts()).toEqual([0, 0]);
  });
});

test("a session does not expire while its reattach is pending", () => {
  const core = CoreFixture.serving();
  core.connect(1);
  const { stateMachine, submitted } = core.state;
  const [session] = [...stateMachine.tree.sessions.all()].map(({ id }) => id);
  const attachment: Entry = {
    type: "attachSession",
    session: session ?? 0,
    server: 9,
    connection: 1,
    timeoutMs: CORE_TIMEOUT_MS,
    password: new Uint8Array(16),
    from: { server: 0, connection: 0 },
  };
  markSubmitted(submitted, attachment);
  core.advanceClock(2 * CORE_TIMEOUT_MS);
  expect(stateMachine.tree.sessions.count).toBe(1);
  unmarkSubmitted(submitted, attachment);
  core.advanceClock(100);
  expect(stateMachine.tree.sessions.count).toBe(0);
});

const PING = 11;

function reports(core: CoreFixture): number {
  const { length } = core.sent("touched");
  core.effects.length = 0;
  return length;
}

test("a follower repeats its session activity report until the leader confirms receipt", () => {
  const core = withSession();
  core.heartbeat(2);
  core.heartbeat(2);
  reports(core);
  core.advanceClock(100);
  core.request(1, -2, PING);
  for (const backed of [false, false, true, true]) core.heartbeat(2, { backed });
  expect(reports(core)).toBe(2);
});

test("unconfirmed session activity is reported again to a new leader", () => {
  const core = withSession();
  core.heartbeat(2);
  core.heartbeat(2);
  core.request(1, -2, PING);
  core.heartbeat(2);
  reports(core);
  core.heartbeat(2, { round: 2, from: 3, backed: false });
  expect(core.sent("touched").map(({ to }) => to)).toEqual([3]);
});
