import { once } from "node:events";
import { mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { Agent } from "../../../cli/local-cluster/agent.ts";
import { runningAgent } from "../../../cli/local-cluster/agent-client.ts";
import { readLayout } from "../../../cli/local-cluster/data-directory.ts";
import { settle } from "../../../cli/local-cluster/settle.ts";
import { readClusterKey } from "../../../cluster/coordination/key-file.ts";

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-settle-"));
});
afterEach(async () => {
  await rm(directory, { recursive: true });
});

const tell = (text: string): never => expect.unreachable(text);

test("a cluster is made, and the next time it is the same one", async () => {
  const first = await settle(directory, { port: 0 }, tell);
  expect(Object.values(first.ports)).not.toContain(0);
  expect(await settle(directory, {}, tell)).toEqual(first);
  expect((await stat(join(directory, "key"))).mode & 0o777).toBe(0o600);
});

test("a port that somebody has gives way to another one, and that is told", async () => {
  const { ports } = await settle(directory, { port: 0, gateways: 1 }, tell);
  const port = ports["gateway.1"];
  const server = createServer().listen(port, "127.0.0.1");
  await once(server, "listening");
  try {
    const told: string[] = [];
    const second = await settle(directory, {}, (text) => told.push(text));
    expect(second.ports["gateway.1"]).not.toBe(port);
    const other = second.ports["gateway.1"];
    expect(told).toEqual([`not free: port ${port}; uses ${other} instead`]);
  } finally {
    server.close();
  }
});

test("a fresh one has another id and key, also where the old one cannot be read", async () => {
  const first = await settle(directory, { port: 0 }, tell);
  const key = await readClusterKey(join(directory, "key"));
  await writeFile(join(directory, "cluster.json"), "{");
  await expect(settle(directory, {}, tell)).rejects.toThrow(/--fresh/);
  const second = await settle(directory, { port: 0, fresh: true }, tell);
  expect(second.id).not.toBe(first.id);
  expect(await readClusterKey(join(directory, "key"))).not.toEqual(key);
});

test("where no cluster is, a fresh one deletes nothing, whatever it is called", async () => {
  const log = join(directory, "log");
  await writeFile(log, "of somebody else");
  await writeFile(join(directory, "thesis.txt"), "");
  const settling = settle(directory, { port: 0, fresh: true }, tell);
  await expect(settling).rejects.toThrow(/holds other things \(thesis\.txt\)/);
  expect(await readFile(log, "utf8")).toBe("of somebody else");
});

test("what somebody has put beside a cluster does not keep a fresh one away", async () => {
  const first = await settle(directory, { port: 0 }, tell);
  const note = join(directory, "note.txt");
  await writeFile(note, "");
  const second = await settle(directory, { port: 0, fresh: true }, tell);
  expect(second.id).not.toBe(first.id);
  expect(await readFile(note, "utf8")).toBe("");
});

test("one that runs is left alone, even if a fresh one is asked for", async () => {
  const layout = await settle(directory, { port: 0 }, tell);
  expect(await runningAgent(directory)).toBeUndefined();
  const agent = new Agent({
    directory,
    layout,
    key: await readClusterKey(join(directory, "key")),
    supervisor: {
      run: () => {},
      isRunning: () => false,
      stop: async () => {},
      kill: async () => {},
      failure: async () => undefined,
    },
    tell,
    end: () => {},
    fail: (error) => tell(String(error)),
  });
  await agent.listen();
  expect(await runningAgent(directory)).toMatchObject({ pid: process.pid, uuid: layout.id });
  await expect(settle(directory, { fresh: true }, tell)).rejects.toThrow(/runs already/);
  expect(readLayout(directory)).toEqual(layout);
  await agent.close();
});

test("one that another process has is left alone, even if that one does not answer", async () => {
  const layout = await settle(directory, { port: 0 }, tell);
  for (const fresh of [{}, { fresh: true } as const]) {
    const settling = settle(directory, { port: 0, ...fresh }, tell, async () => false);
    await expect(settling).rejects.toThrow(/does not answer/);
  }
  expect(readLayout(directory)).toEqual(layout);
});

test("too little memory is refused with the least that works, before anything is deleted", async () => {
  const layout = await settle(directory, { port: 0, memory: 2 ** 31 }, tell);
  for (const fresh of [{}, { fresh: true } as const]) {
    const settling = settle(directory, { memory: 100 * 2 ** 20, ...fresh }, tell);
    await expect(settling).rejects.toThrow(/100 MiB .* 4 OSDs\n {2}--memory 928MiB is the least/);
  }
  expect(await settle(directory, {}, tell)).toEqual(layout);
});

test.each(["{", '{"nodes":3}', '{"format":1}'])(
  "somebody else's cluster.json with %s is no reason to delete, or to advise it",
  async (text) => {
    const names = ["cluster.json", "key", "log"];
    for (const name of names) await writeFile(join(directory, name), text);
    for (const fresh of [{ fresh: true } as const, {}]) {
      const settling = settle(directory, { port: 0, ...fresh }, tell);
      await expect(settling).rejects.toThrow(/is not Kelp's; name another directory$/);
    }
    for (const name of names) expect(await readFile(join(directory, name), "utf8")).toBe(text);
  },
);
