import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { readLayout } from "../../../cli/data-directory/data-directory.ts";
import { newLayout } from "../../../cli/data-directory/layout.ts";
import { Agent } from "../../../cli/local-cluster/agent.ts";
import { requestAgent, runAgentCommand } from "../../../cli/local-cluster/agent-client.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { freePorts } from "../../support/free-ports.ts";
import { temporaryDirectory } from "../../support/temporary-directory.ts";

const key = new Uint8Array(32).fill(7);
const DEADLINE_MS = 10_000;

let directory: string;
let agent: Agent;
let endpoint: { key: Uint8Array; uuid: string; address: string };
/** Supervisor calls, e.g. "run osd.1". */
let calls: string[];
/** Daemons whose stop hangs until they are killed. */
let hanging: Map<string, { readonly promise: Promise<void>; readonly resolve: () => void }>;
/** Startup failures to simulate, by daemon name. */
let failures: Map<string, Promise<string>>;
beforeEach(async () => {
  directory = temporaryDirectory();
  const [port = 0] = await freePorts(1);
  const layout = newLayout("one", { osds: 2 });
  calls = [];
  failures = new Map();
  hanging = new Map();
  agent = new Agent({
    directory,
    layout: { ...layout, ports: { ...layout.ports, agent: port } },
    key,
    supervisor: {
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
    },
    notify: () => {},
    shutdown: () => calls.push("end"),
    fail: (error) => {
      throw error;
    },
  });
  await agent.listen();
  endpoint = { key, uuid: "one", address: `127.0.0.1:${port}` };
});
afterEach(async () => {
  await agent.close();
});

const killedOsds = () =>
  readLayout(directory)
    ?.osds.filter(({ isKilled }) => isKilled)
    .map(({ id }) => id);

test("a killed OSD is recorded in the layout until it is started", async () => {
  const osd = osdId(1);
  const response = await runAgentCommand(endpoint, { type: "killOsd", osd }, DEADLINE_MS);
  expect(response.text).toMatch(/restart it with kelp osd start 1/);
  expect(killedOsds()).toEqual([1]);
  await runAgentCommand(endpoint, { type: "killOsd", osd }, DEADLINE_MS);
  await runAgentCommand(endpoint, { type: "startOsd", osd }, DEADLINE_MS);
  await runAgentCommand(endpoint, { type: "startOsd", osd }, DEADLINE_MS);
  expect(killedOsds()).toEqual([]);
  expect(calls).toEqual(["kill osd.1", "run osd.1"]);
});

test("a stopped OSD shuts down gracefully and is recorded in the layout", async () => {
  const osd = osdId(1);
  const response = await runAgentCommand(endpoint, { type: "stopOsd", osd }, DEADLINE_MS);
  expect(response.text).toBe("osd.1 stopped; restart it with kelp osd start 1");
  expect(killedOsds()).toEqual([1]);
  await runAgentCommand(endpoint, { type: "startOsd", osd }, DEADLINE_MS);
  expect(killedOsds()).toEqual([]);
  expect(calls).toEqual(["stop osd.1", "run osd.1"]);
});

test("kill interrupts a hung stop", async () => {
  const osd = osdId(1);
  let resolve = (): void => {};
  const promise = new Promise<void>((end) => (resolve = end));
  hanging.set("osd.1", { promise, resolve });
  const stopping = runAgentCommand(endpoint, { type: "stopOsd", osd }, DEADLINE_MS);
  while (calls.length === 0) await new Promise(setImmediate);
  const killed = await runAgentCommand(endpoint, { type: "killOsd", osd }, DEADLINE_MS);
  expect(killed.text).toBe("osd.1 is already stopped");
  expect((await stopping).text).toMatch(/^osd.1 stopped/);
  expect(calls).toEqual(["stop osd.1", "kill osd.1"]);
});

test("concurrent OSD additions get distinct IDs, on the given host or the one with the fewest OSDs", async () => {
  const hosts = ["h7", undefined, undefined];
  const responses = await Promise.all(
    hosts.map((host) => runAgentCommand(endpoint, { type: "addOsd", host }, DEADLINE_MS)),
  );
  expect(responses.map(({ text }) => text)).toEqual([
    "osd.2 added on h7",
    "osd.3 added on h0",
    "osd.4 added on h1",
  ]);
});

test("a failed start reports its reason and does not block other requests", async () => {
  const osd = osdId(1);
  let end: (how: string) => void = () => {};
  failures.set("osd.1", new Promise((resolve) => (end = resolve)));
  await runAgentCommand(endpoint, { type: "killOsd", osd }, DEADLINE_MS);
  const starts = runAgentCommand(endpoint, { type: "startOsd", osd }, DEADLINE_MS);
  await expect.poll(() => calls).toContain("run osd.1");
  await runAgentCommand(endpoint, { type: "killOsd", osd }, DEADLINE_MS);
  end("exit code 1 (log/osd.1.log)");
  await expect(starts).rejects.toThrow(
    /osd\.1 failed to start: .*exit code 1 \(log.* and will not be restarted/,
  );
});

test("removes an OSD and its directory only after it was killed", async () => {
  const osd = osdId(1);
  const own = join(directory, "osd.1");
  await mkdir(own);
  const remove = { type: "removeOsd", osd } as const;
  await expect(runAgentCommand(endpoint, remove, DEADLINE_MS)).rejects.toThrow(/osd\.1 is running/);
  expect(existsSync(own)).toBe(true);
  await runAgentCommand(endpoint, { type: "killOsd", osd }, DEADLINE_MS);
  await runAgentCommand(endpoint, remove, DEADLINE_MS);
  expect(existsSync(own)).toBe(false);
  expect(readLayout(directory)?.osds.map(({ id }) => id)).toEqual([0]);
  await expect(runAgentCommand(endpoint, remove, DEADLINE_MS)).rejects.toThrow(
    /not managed by this/,
  );
});

describe("the agent rejects", () => {
  test("a change that it cannot write to the data directory", async () => {
    await writeFile(join(directory, "mon.1"), "in the way");
    const kill = runAgentCommand(endpoint, { type: "killOsd", osd: osdId(1) }, DEADLINE_MS);
    await expect(kill).rejects.toThrow(/cannot use/);
    expect(calls).toEqual([]);
  });

  test("an unknown OSD and an invalid host name", async () => {
    const foreign = runAgentCommand(endpoint, { type: "killOsd", osd: osdId(9) }, DEADLINE_MS);
    await expect(foreign).rejects.toThrow(/osd\.9 is not managed by this agent/);
    const nowhere = runAgentCommand(endpoint, { type: "addOsd", host: "a b" }, DEADLINE_MS);
    await expect(nowhere).rejects.toMatchObject({ exitCode: 3 });
    expect(calls).toEqual([]);
  });

  test("a client with the wrong key", async () => {
    const wrongKeyEndpoint = { ...endpoint, key: new Uint8Array(32) };
    expect(await requestAgent(wrongKeyEndpoint, { type: "endAll" }, 500)).toBeUndefined();
    expect(calls).toEqual([]);
  });
});

test("reports its PID and shuts down on request", async () => {
  expect(await requestAgent(endpoint, { type: "queryAgent" }, DEADLINE_MS)).toEqual({
    type: "agent",
    pid: process.pid,
  });
  await runAgentCommand(endpoint, { type: "endAll" }, DEADLINE_MS);
  expect(calls).toEqual(["end"]);
});
