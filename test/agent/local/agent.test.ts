import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { readLayout } from "../../../agent/layout/data-directory.ts";
import { osdsOf } from "../../../agent/layout/layout.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import type { DaemonAgentOptions } from "../../../agent/supervisor/daemon-agent.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import {
  type AgentEndpoint,
  requestAgent,
  runAgentCommand,
} from "../../../cluster/coordination/agent-requests.ts";
import type { AgentMessage } from "../../../cluster/message/agent.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { shortenExitTimeout, startStubAgent } from "./stub-agent.ts";

const keyring = new Keyring(new Uint8Array(32).fill(7));
const DEADLINE_MS = 10_000;

const directory = useTemporaryDirectory(beforeEach);
let endpoint: AgentEndpoint;
/** Supervisor calls, e.g. "run osd.1". */
let calls: string[];
/** Daemons whose stop hangs until they are killed. */
let hanging: Map<string, { readonly promise: Promise<void>; readonly resolve: () => void }>;
/** Startup failures to simulate, by daemon name. */
let failures: Map<string, Promise<string>>;
beforeEach(async () => {
  const [port = 0] = await freePorts(1);
  const layout = newLayout("one", { osds: 2 });
  const supervisor: DaemonAgentOptions["supervisor"] = {
    run: ({ name }) => calls.push(`run ${name}`),
    isRunning: (name) => hanging.has(name),
    stop: async (name) => {
      calls.push(`stop ${name}`);
      await hanging.get(name)?.promise;
    },
    kill: async (name) => {
      calls.push(`kill ${name}`);
      hanging.get(name)?.resolve();
      hanging.delete(name);
    },
    waitForStartup: (name) => failures.get(name) ?? Promise.resolve(undefined),
  };
  calls = [];
  failures = new Map();
  hanging = new Map();
  const ports = { ...layout.ports, agent: port };
  const shutdown = () => calls.push("shutdown");
  const options = { directory, layout: { ...layout, ports }, keyring, supervisor, shutdown };
  const agent = await startStubAgent(options);
  onTestFinished(() => agent.close());
  endpoint = { keyring, machine: REAL_MACHINE, uuid: "one", address: `127.0.0.1:${port}` };
});
const osd = osdId(1);
const send = (message: AgentMessage) => runAgentCommand(endpoint, message, DEADLINE_MS);

const killedOsds = () =>
  osdsOf(assertDefined(readLayout(directory), "the layout"))
    .filter(({ isStopped }) => isStopped)
    .map(({ id }) => id);

test("a killed OSD is recorded in the layout until it is started", async () => {
  const response = await send({ type: "killOsd", osd });
  expect(response.text).toContain("kelp osd start 1");
  expect(killedOsds()).toEqual([1]);
  await send({ type: "killOsd", osd });
  await send({ type: "startOsd", osd });
  await send({ type: "startOsd", osd });
  expect(killedOsds()).toEqual([]);
  expect(calls).toEqual(["kill osd.1", "run osd.1"]);
});

test("a stopped OSD shuts down gracefully and is recorded in the layout", async () => {
  const response = await send({ type: "stopOsd", osd });
  expect(response.text).toMatch(/^osd\.1 stopped.*kelp osd start 1$/);
  expect(killedOsds()).toEqual([1]);
  await send({ type: "startOsd", osd });
  expect(killedOsds()).toEqual([]);
  expect(calls).toEqual(["stop osd.1", "run osd.1"]);
});

test("kill interrupts a hung stop", async () => {
  let resolve = (): void => {};
  const promise = new Promise<void>((end) => (resolve = end));
  hanging.set("osd.1", { promise, resolve });
  const stopping = send({ type: "stopOsd", osd });
  while (calls.length === 0) await new Promise(setImmediate);
  const killed = await send({ type: "killOsd", osd });
  expect(killed.text).toBe("osd.1 is already stopped");
  expect((await stopping).text).toMatch(/^osd.1 stopped/);
  expect(calls).toEqual(["stop osd.1", "kill osd.1"]);
});

test("an OSD that has not exited is not reported as started", async () => {
  shortenExitTimeout();
  hanging.set("osd.1", { promise: new Promise(() => {}), resolve: () => {} });
  for (const type of ["stopOsd", "startOsd"] as const)
    await expect(send({ type, osd })).rejects.toMatchObject({ code: "REJECTED" });
  expect([calls, killedOsds()]).toEqual([["stop osd.1"], [1]]);
  hanging.clear();
  await send({ type: "startOsd", osd });
  expect(killedOsds()).toEqual([]);
});

test("a restart gives up on a daemon that does not exit, and keeps it supervised", async () => {
  shortenExitTimeout();
  hanging.set("osd.1", { promise: new Promise(() => {}), resolve: () => {} });
  const restart = send({ type: "restartDaemon", name: "osd.1" });
  await expect(restart).rejects.toMatchObject({ code: "REJECTED" });
  await send({ type: "restartDaemon", name: "osd.0" });
  expect(calls).toEqual(["stop osd.1", "run osd.1", "stop osd.0", "run osd.0"]);
});

test("concurrent OSD additions get distinct IDs, on the given host or the one with the fewest OSDs", async () => {
  const hosts = ["h7", undefined, undefined];
  const responses = await Promise.all(hosts.map((host) => send({ type: "addOsd", host })));
  expect(responses.map(({ text }) => text)).toEqual([
    "osd.2 added on h7",
    "osd.3 added on h0",
    "osd.4 added on h1",
  ]);
});

test("a failed start reports its reason and does not block other requests", async () => {
  let end: (how: string) => void = () => {};
  failures.set("osd.1", new Promise((resolve) => (end = resolve)));
  await send({ type: "killOsd", osd });
  const starting = send({ type: "startOsd", osd });
  await expect.poll(() => calls).toContain("run osd.1");
  await send({ type: "killOsd", osd });
  end("exit code 1 (log/osd.1.log)");
  await expect(starting).rejects.toThrow(
    /osd\.1 failed to start: .*exit code 1 \(log.* and will not be restarted/,
  );
});

test("removes an OSD and its directory only after it was killed", async () => {
  const osdDirectory = join(directory, "osd.1");
  await mkdir(osdDirectory);
  const remove = { type: "removeOsd", osd } as const;
  await expect(send(remove)).rejects.toThrow(/osd\.1 is running/);
  expect(existsSync(osdDirectory)).toBe(true);
  await send({ type: "killOsd", osd });
  await send(remove);
  expect(existsSync(osdDirectory)).toBe(false);
  expect(osdsOf(assertDefined(readLayout(directory), "the layout")).map(({ id }) => id)).toEqual([
    0,
  ]);
  await expectRejection(send(remove), "REJECTED", "kelp disk replace 1");
});

describe("the agent rejects", () => {
  test("a change that it cannot write to the data directory", async () => {
    await writeFile(join(directory, "mon.1"), "in the way");
    const kill = send({ type: "killOsd", osd: osdId(1) });
    await expect(kill).rejects.toThrow(/cannot use/);
    expect(calls).toEqual([]);
  });

  test("an unknown OSD and an invalid host name", async () => {
    const foreign = send({ type: "killOsd", osd: osdId(9) });
    await expectRejection(foreign, "REJECTED", "kelp disk replace 9");
    const nowhere = send({ type: "addOsd", host: "a b" });
    await expect(nowhere).rejects.toMatchObject({ code: "REJECTED" });
    expect(calls).toEqual([]);
  });

  test("a client with the wrong key", async () => {
    const wrongKeyEndpoint = { ...endpoint, keyring: new Keyring(new Uint8Array(32)) };
    expect(await requestAgent(wrongKeyEndpoint, { type: "shutdown" }, 500)).toBeUndefined();
    expect(calls).toEqual([]);
  });
});

test("reports its PID and shuts down on request", async () => {
  expect(await requestAgent(endpoint, { type: "queryAgent" }, DEADLINE_MS)).toEqual({
    type: "agent",
    pid: process.pid,
  });
  await send({ type: "shutdown" });
  expect(calls).toEqual(["shutdown"]);
});

test("without an agent, a request returns undefined and a command times out", async () => {
  const [port] = await freePorts(1);
  const endpoint = {
    keyring: new Keyring(new Uint8Array(32)),
    machine: REAL_MACHINE,
    uuid: "one",
    address: `127.0.0.1:${port}`,
  };
  expect(await requestAgent(endpoint, { type: "queryAgent" }, 300)).toBeUndefined();
  await expect(runAgentCommand(endpoint, { type: "shutdown" }, 300)).rejects.toMatchObject({
    code: "TIMEOUT",
    message: expect.stringMatching(`${endpoint.address}.*kelp agent`),
  });
});
