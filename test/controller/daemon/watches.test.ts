import { afterEach, expect, test, vi } from "vitest";
import type { Clock } from "../../../cluster/base/clock.ts";
import type { MonitorStatus } from "../../../cluster/message/query.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { QuorumWatch } from "../../../controller/daemon/watches.ts";
import { FakeFourLetterServer } from "../../cli/commands/monitor/fake-four-letter-server.ts";

const mayKeepOpen = () => true;
const open: { stop(): unknown }[] = [];
afterEach(async () => {
  for (const one of open.splice(0).toReversed()) await one.stop();
});

async function server(response: string): Promise<string> {
  const started = await FakeFourLetterServer.start(response);
  open.push(started);
  return started.address;
}

function firstPoll(servers: readonly string[]): Promise<readonly MonitorStatus[]> {
  return new Promise((resolve) => {
    open.push(
      new QuorumWatch({
        servers,
        network: tcpNetwork,
        probeNetwork: tcpNetwork,
        clock: realClock,
        mayKeepOpen,
        onStatus: resolve,
      }),
    );
  });
}

test("only the leader and its followers are in the quorum", async () => {
  const servers = await Promise.all([
    server("Mode: leader\n"),
    server("Zxid: 0x3\nMode: follower\n"),
    server("This ZooKeeper instance is not currently serving requests\n"),
    server("srvr is not executed because it is not in the whitelist.\n"),
  ]);
  const stoppedServer = await FakeFourLetterServer.start("");
  const { address } = stoppedServer;
  await stoppedServer.stop();
  const rows = await firstPoll([...servers, address]);
  expect(rows.map(({ isInQuorum, isLeader }) => [isInQuorum, isLeader])).toEqual([
    [true, true],
    [true, false],
    [false, false],
    [false, false],
    [false, false],
  ]);
  expect(rows.map(({ name }) => name)).toEqual([...servers, address]);
});

test("a standalone server is its own leader", async () => {
  expect(await firstPoll([await server("Mode: standalone\n")])).toMatchObject([
    { isInQuorum: true, isLeader: true },
  ]);
});

test("discards the first poll after the process was paused, but not the next one", async () => {
  let nowMs = 0;
  const timers: (() => void)[] = [];
  const clock: Clock = {
    nowMs: () => nowMs,
    wallMs: () => nowMs,
    soon: (callback) => realClock.soon(callback),
    after: (_, callback) => {
      timers.push(callback);
      return { cancel: () => timers.splice(timers.indexOf(callback), 1) };
    },
  };
  const servers = [await server("This ZooKeeper instance is not currently serving requests\n")];
  let reports = 0;
  open.push(
    new QuorumWatch({
      servers,
      network: tcpNetwork,
      probeNetwork: tcpNetwork,
      clock,
      mayKeepOpen,
      onStatus: () => reports++,
    }),
  );
  /** Waits until the query's timeout has been replaced by the timer for the next poll. */
  const finishPoll = async (): Promise<void> => {
    const [timeout] = timers;
    await vi.waitFor(() => expect(timers).not.toContain(timeout), 30_000);
    await vi.waitFor(() => expect(timers).toHaveLength(1), 30_000);
  };
  const pollAfter = async (ms: number): Promise<number> => {
    nowMs += ms;
    timers.shift()?.();
    await finishPoll();
    return reports;
  };
  await finishPoll();
  expect(await pollAfter(2_000)).toBe(2);
  expect(await pollAfter(60_000)).toBe(2);
  expect(await pollAfter(60_000)).toBe(3);
});
