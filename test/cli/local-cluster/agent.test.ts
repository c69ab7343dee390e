import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { Agent } from "../../../cli/local-cluster/agent.ts";
import { askAgent, orderAgent } from "../../../cli/local-cluster/agent-client.ts";
import { readLayout } from "../../../cli/local-cluster/data-directory.ts";
import { newLayout } from "../../../cli/local-cluster/layout.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { freePorts } from "../../support/free-ports.ts";

const key = new Uint8Array(32).fill(7);
const DEADLINE_MS = 10_000;

let directory: string;
let agent: Agent;
let place: { key: Uint8Array; uuid: string; address: string };
/** As "run osd.1". */
let done: string[];
/** Those that do not end before they are killed. */
let hanging: Map<string, { readonly promise: Promise<void>; readonly resolve: () => void }>;
/** Those that do not simply come up. */
let failures: Map<string, Promise<string>>;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-agent-"));
  const [port = 0] = await freePorts(1);
  const layout = newLayout("one", { osds: 2 });
  done = [];
  failures = new Map();
  hanging = new Map();
  agent = new Agent({
    directory,
    layout: { ...layout, ports: { ...layout.ports, agent: port } },
    key,
    supervisor: {
      run: ({ name }) => done.push(`run ${name}`),
      isRunning: (name) => hanging.has(name),
      stop: async (name) => {
        done.push(`stop ${name}`);
        await hanging.get(name)?.promise;
      },
      kill: async (name) => {
        done.push(`kill ${name}`);
        hanging.get(name)?.resolve();
        hanging.delete(name);
      },
      failure: (name) => failures.get(name) ?? Promise.resolve(undefined),
    },
    tell: () => {},
    end: () => done.push("end"),
    fail: (error) => {
      throw error;
    },
  });
  await agent.listen();
  place = { key, uuid: "one", address: `127.0.0.1:${port}` };
});
afterEach(async () => {
  await agent.close();
  await rm(directory, { recursive: true });
});

const killedOsds = () =>
  readLayout(directory)
    ?.osds.filter(({ isKilled }) => isKilled)
    .map(({ id }) => id);

test("an OSD that is killed stays so in the next life, too, until it is started", async () => {
  const osd = osdId(1);
  const answer = await orderAgent(place, { type: "killOsd", osd }, DEADLINE_MS);
  expect(answer.text).toMatch(/stays down until kelp osd start 1/);
  expect(killedOsds()).toEqual([1]);
  await orderAgent(place, { type: "killOsd", osd }, DEADLINE_MS);
  await orderAgent(place, { type: "startOsd", osd }, DEADLINE_MS);
  await orderAgent(place, { type: "startOsd", osd }, DEADLINE_MS);
  expect(killedOsds()).toEqual([]);
  expect(done).toEqual(["kill osd.1", "run osd.1"]);
});

test("an OSD that is stopped may close, and stays down in the same way", async () => {
  const osd = osdId(1);
  const answer = await orderAgent(place, { type: "stopOsd", osd }, DEADLINE_MS);
  expect(answer.text).toBe("osd.1 has stopped, and stays down until kelp osd start 1");
  expect(killedOsds()).toEqual([1]);
  await orderAgent(place, { type: "startOsd", osd }, DEADLINE_MS);
  expect(killedOsds()).toEqual([]);
  expect(done).toEqual(["stop osd.1", "run osd.1"]);
});

test("an OSD that hangs while it stops can be killed at once", async () => {
  const osd = osdId(1);
  let resolve = (): void => {};
  const promise = new Promise<void>((end) => (resolve = end));
  hanging.set("osd.1", { promise, resolve });
  const stopping = orderAgent(place, { type: "stopOsd", osd }, DEADLINE_MS);
  while (done.length === 0) await new Promise(setImmediate);
  const killed = await orderAgent(place, { type: "killOsd", osd }, DEADLINE_MS);
  expect(killed.text).toBe("osd.1 is down already");
  expect((await stopping).text).toMatch(/^osd.1 has stopped/);
  expect(done).toEqual(["stop osd.1", "kill osd.1"]);
});

test("OSDs that are added at once are several, on the host that was named or the emptiest", async () => {
  const hosts = ["h7", undefined, undefined];
  const answers = await Promise.all(
    hosts.map((host) => orderAgent(place, { type: "addOsd", host }, DEADLINE_MS)),
  );
  expect(answers.map(({ text }) => text)).toEqual([
    "osd.2 is added on h7",
    "osd.3 is added on h0",
    "osd.4 is added on h1",
  ]);
});

test("an OSD that does not come up is told with the reason, and holds up no other order", async () => {
  const osd = osdId(1);
  let end: (how: string) => void = () => {};
  failures.set("osd.1", new Promise((resolve) => (end = resolve)));
  await orderAgent(place, { type: "killOsd", osd }, DEADLINE_MS);
  const starts = orderAgent(place, { type: "startOsd", osd }, DEADLINE_MS);
  await expect.poll(() => done).toContain("run osd.1");
  await orderAgent(place, { type: "killOsd", osd }, DEADLINE_MS);
  end("exit code 1 (log/osd.1.log)");
  await expect(starts).rejects.toThrow(
    /osd\.1 does not come up: .*exit code 1 \(log.*, and stays down/,
  );
});

test("an OSD is removed with its directory once it was killed", async () => {
  const osd = osdId(1);
  const own = join(directory, "osd.1");
  await mkdir(own);
  const remove = { type: "removeOsd", osd } as const;
  await expect(orderAgent(place, remove, DEADLINE_MS)).rejects.toThrow(/osd\.1 runs/);
  expect(existsSync(own)).toBe(true);
  await orderAgent(place, { type: "killOsd", osd }, DEADLINE_MS);
  await orderAgent(place, remove, DEADLINE_MS);
  expect(existsSync(own)).toBe(false);
  expect(readLayout(directory)?.osds.map(({ id }) => id)).toEqual([0]);
  await expect(orderAgent(place, remove, DEADLINE_MS)).rejects.toThrow(/not started by this/);
});

describe("it refuses", () => {
  test("what its directory has no room for, and says so", async () => {
    await writeFile(join(directory, "mon.1"), "in the way");
    const kill = orderAgent(place, { type: "killOsd", osd: osdId(1) }, DEADLINE_MS);
    await expect(kill).rejects.toThrow(/cannot use/);
    expect(done).toEqual([]);
  });

  test("an OSD that is not its own, and a host that can be none", async () => {
    const foreign = orderAgent(place, { type: "killOsd", osd: osdId(9) }, DEADLINE_MS);
    await expect(foreign).rejects.toThrow(/osd\.9 was not started by this agent/);
    const nowhere = orderAgent(place, { type: "addOsd", host: "a b" }, DEADLINE_MS);
    await expect(nowhere).rejects.toMatchObject({ exitCode: 3 });
    expect(done).toEqual([]);
  });

  test("whoever has another key", async () => {
    const stranger = { ...place, key: new Uint8Array(32) };
    expect(await askAgent(stranger, { type: "endAll" }, 500)).toBeUndefined();
    expect(done).toEqual([]);
  });
});

test("it ends its process when it is told to, and says which that is", async () => {
  expect(await askAgent(place, { type: "askAgent" }, DEADLINE_MS)).toEqual({
    type: "agent",
    pid: process.pid,
  });
  await orderAgent(place, { type: "endAll" }, DEADLINE_MS);
  expect(done).toEqual(["end"]);
});
