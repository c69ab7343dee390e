import { randomBytes } from "node:crypto";
import { expect, onTestFinished, test, vi } from "vitest";
import {
  InProcessCluster,
  memoryMonitor,
  standaloneMonitorConfig,
} from "../../../agent/testing/in-process-cluster.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { CLUSTER_KEY_SIZE } from "../../../cluster/wire/handshake.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";

const IP = "127.0.0.1";
const FAILURE = new Error("fatal");
const hang = () => new Promise<never>(() => {});

function createCluster() {
  const failures: unknown[] = [];
  const session = { keyring: new Keyring(randomBytes(CLUSTER_KEY_SIZE)), sessionTimeoutMs: 30_000 };
  const cluster = new InProcessCluster({
    ...session,
    host: IP,
    machineOf: () => REAL_MACHINE,
    onFailure: (error) => failures.push(error),
  });
  onTestFinished(() => cluster.stop());
  return { cluster, failures, session };
}

/** The daemon does nothing, and its start resolves with its context. */
function createDaemon() {
  const { cluster, failures } = createCluster();
  return { daemon: cluster.addService("idle", async (context) => context), failures };
}

test.each(["kill", "stop"] as const)(
  "%s interrupts a start, and releases what the daemon opens afterwards",
  async (end) => {
    const opened = new Latch();
    const release = vi.fn(async () => {});
    const daemon = createCluster().cluster.addService("slow", async ({ onKill }) => {
      await opened.released;
      onKill(release);
      await hang();
    });
    const starting = expectRejection(daemon.start(), "INTERRUPTED", "slow");
    await daemon[end]();
    await starting;
    expect(daemon.isRunning).toBe(false);
    opened.release();
    await expect.poll(() => release).toHaveBeenCalledOnce();
  },
);

test("a daemon that fails to start is shut down", async () => {
  const close = vi.fn();
  const daemon = createCluster().cluster.addService("broken", async ({ shutdown }) => {
    shutdown.register({ name: "store", phase: "close stores", close });
    throw FAILURE;
  });
  await expect(daemon.start()).rejects.toBe(FAILURE);
  expect(close).toHaveBeenCalledOnce();
  expect(daemon.isRunning).toBe(false);
});

test("a fatal error kills the daemon and is reported once", async () => {
  const { daemon, failures } = createDaemon();
  const { fail, machine } = await daemon.start();
  fail(FAILURE);
  fail(new Error("a consequence"));
  expect(failures).toEqual([FAILURE]);
  expect([daemon.isRunning, machine.killed.aborted]).toEqual([false, true]);
});

test("an error of a killed run is ignored, and leaves the next run alone", async () => {
  const { daemon, failures } = createDaemon();
  const killed = await daemon.start();
  await daemon.kill();
  const next = await daemon.start();
  killed.fail(FAILURE);
  expect(failures).toEqual([]);
  expect(daemon.started).toBe(next);
});

test("a fatal error during shutdown is reported, and ends the shutdown", async () => {
  const { daemon, failures } = createDaemon();
  const { fail, shutdown } = await daemon.start();
  shutdown.register({ name: "requests", phase: "drain", close: hang });
  const stopping = daemon.stop();
  fail(FAILURE);
  await stopping;
  expect(failures).toEqual([FAILURE]);
});

test("stop waits until a failed daemon has released its resources", async () => {
  const { daemon } = createDaemon();
  const { fail, onKill } = await daemon.start();
  let isReleased = false;
  onKill(async () => {
    await new Promise<void>(REAL_MACHINE.clock.soon);
    isReleased = true;
  });
  fail(FAILURE);
  await daemon.stop();
  expect(isReleased).toBe(true);
});

test("a monitor keeps its port and its data when it is killed", async () => {
  const { cluster, failures, session } = createCluster();
  const monitor = cluster.addMonitor("mon.1", memoryMonitor(standaloneMonitorConfig(IP)));
  await cluster.start();
  const { coordinator } = cluster;
  const writer = openCoordinator({ ...session, ...REAL_MACHINE, coordinator });
  await ensurePath(writer, "/kept");
  await writer.close();
  await monitor.kill();
  await cluster.start();
  expect(cluster.coordinator).toBe(coordinator);
  const reader = openCoordinator({ ...session, ...REAL_MACHINE, coordinator });
  onTestFinished(() => reader.close());
  expect(await reader.exists("/kept")).toBeDefined();
  expect(failures).toEqual([]);
});
