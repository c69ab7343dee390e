import { once } from "node:events";
import { mkdir, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { readLayout } from "../../../agent/layout/data-directory.ts";
import { RESTORE_ADVICE } from "../../../agent/layout/layout.ts";
import { hostCount } from "../../../agent/local/local-layout.ts";
import { findRunningAgent, prepareDirectory } from "../../../agent/local/prepare-directory.ts";
import { readKeyring } from "../../../cluster/auth/key-file.ts";
import { requireBaseline } from "../../../osd/daemon/baseline.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { JOINED_LAYOUT } from "../layout/joined-layout.ts";
import { startStubAgent } from "./stub-agent.ts";

const directory = useTemporaryDirectory(beforeEach);

const notify = (text: string): never => expect.unreachable(text);

test("creates a cluster and reuses it on the next start", async () => {
  const first = await prepareDirectory(directory, { port: 0 }, notify);
  expect(Object.values(first.ports)).not.toContain(0);
  expect(await prepareDirectory(directory, {}, notify)).toEqual(first);
  expect((await stat(join(directory, "key"))).mode & 0o777).toBe(0o600);
});

test("--erasure sizes a new cluster, and must match an existing one", async () => {
  const erasure = { k: 2, m: 2 };
  await expect(prepareDirectory(directory, { erasure, osds: 3 }, notify)).rejects.toMatchObject({
    code: "INVALID",
  });
  const layout = await prepareDirectory(directory, { port: 0, erasure: true }, notify);
  expect([layout.erasure, hostCount(layout)]).toEqual(["4+2", 7]);
  expect(await prepareDirectory(directory, { erasure: true }, notify)).toEqual(layout);
  await expect(prepareDirectory(directory, { erasure }, notify)).rejects.toMatchObject({
    code: "REJECTED",
  });
});

test("an unreadable OSD store does not keep the other daemons down", async () => {
  const layout = await prepareDirectory(directory, { port: 0 }, notify);
  for (const path of ["mon.1/kelp", "osd.0/store"])
    await mkdir(join(directory, path), { recursive: true });
  await writeFile(join(directory, "osd.0/store/partitions"), "");
  expect(await prepareDirectory(directory, {}, notify)).toEqual(layout);
  await expect(requireBaseline(join(directory, "osd.0"))).rejects.toMatchObject({
    code: "STORE_FAILED",
  });
});

test("refuses a layout that lists none of the monitors with a store", async () => {
  await prepareDirectory(directory, { port: 0, monitors: 1 }, notify);
  await mkdir(join(directory, "mon.2/kelp"), { recursive: true });
  await expect(prepareDirectory(directory, {}, notify)).rejects.toThrow(RESTORE_ADVICE);
});

test("regenerates an existing zoo.cfg, allowing ruok", async () => {
  await prepareDirectory(directory, { port: 0 }, notify);
  const path = join(directory, "mon.1", "zoo.cfg");
  await writeFile(path, "# from an older version\n");
  await prepareDirectory(directory, {}, notify);
  expect(await readFile(path, "utf8")).toMatch(/^4lw\.commands\.whitelist=.*ruok/m);
});

test("replaces a busy port and reports the change", async () => {
  const { ports } = await prepareDirectory(directory, { port: 0, gateways: 1 }, notify);
  const port = ports["gateway.1"];
  const server = createServer().listen(port, "127.0.0.1");
  await once(server, "listening");
  try {
    const output: string[] = [];
    const second = await prepareDirectory(directory, {}, (text) => output.push(text));
    expect(second.ports["gateway.1"]).not.toBe(port);
    const other = second.ports["gateway.1"];
    expect(output).toEqual([`port ${port} unavailable; using ${other} instead`]);
  } finally {
    server.close();
  }
});

test("kelp up --fresh deletes nothing without confirmation", async () => {
  const layout = await prepareDirectory(directory, { port: 0 }, notify);
  expect((await runInProcess(["up", "--fresh", "--dir", directory])).exitCode).toBe(3);
  expect(readLayout(directory)).toEqual(layout);
});

test("--fresh creates a new ID and key", async () => {
  const first = await prepareDirectory(directory, { port: 0 }, notify);
  const key = (await readKeyring(join(directory, "key"))).clusterKey;
  const second = await prepareDirectory(directory, { port: 0, fresh: true }, notify);
  expect(second.cluster).not.toBe(first.cluster);
  expect((await readKeyring(join(directory, "key"))).clusterKey).not.toEqual(key);
});

test.each([
  ["host.json", "mon.2/kelp"],
  ["host.json", "osd.0/store"],
  ["key", "mon.2/kelp"],
])("does not create a new %s beside %s", async (file, store) => {
  await prepareDirectory(directory, { port: 0 }, notify);
  await mkdir(join(directory, store), { recursive: true });
  await rm(join(directory, file));
  await expect(prepareDirectory(directory, { port: 0 }, notify)).rejects.toThrow(RESTORE_ADVICE);
  expect(await readdir(directory)).not.toContain(file);
});

test("--fresh deletes nothing in a directory without a cluster", async () => {
  const log = join(directory, "log");
  await writeFile(log, "unrelated");
  await writeFile(join(directory, "thesis.txt"), "");
  const preparing = prepareDirectory(directory, { port: 0, fresh: true }, notify);
  await expect(preparing).rejects.toThrow(/contains other files \(thesis\.txt\)/);
  expect(await readFile(log, "utf8")).toBe("unrelated");
});

test("--fresh keeps unrelated files next to a cluster", async () => {
  const first = await prepareDirectory(directory, { port: 0 }, notify);
  const note = join(directory, "note.txt");
  await writeFile(note, "");
  const second = await prepareDirectory(directory, { port: 0, fresh: true }, notify);
  expect(second.cluster).not.toBe(first.cluster);
  expect(await readFile(note, "utf8")).toBe("");
});

test("does not modify a running cluster, even with --fresh", async () => {
  const layout = await prepareDirectory(directory, { port: 0 }, notify);
  expect(await findRunningAgent(directory)).toBeUndefined();
  const keyring = await readKeyring(join(directory, "key"));
  const agent = await startStubAgent({ directory, layout, keyring, notify });
  onTestFinished(() => agent.close());
  expect(await findRunningAgent(directory)).toMatchObject({
    pid: process.pid,
    uuid: layout.cluster,
  });
  await expect(prepareDirectory(directory, { fresh: true }, notify)).rejects.toThrow(
    /is already running/,
  );
  expect(readLayout(directory)).toEqual(layout);
});

test("does not modify a locked directory", async () => {
  const layout = await prepareDirectory(directory, { port: 0 }, notify);
  for (const fresh of [{}, { fresh: true } as const]) {
    const preparing = prepareDirectory(directory, { port: 0, ...fresh }, notify, async () => false);
    await expect(preparing).rejects.toThrow(/is not responding/);
  }
  expect(readLayout(directory)).toEqual(layout);
});

test("rejects too small a memory budget before deleting anything", async () => {
  const layout = await prepareDirectory(directory, { port: 0, memory: 2 ** 31 }, notify);
  for (const fresh of [{}, { fresh: true } as const]) {
    const preparing = prepareDirectory(directory, { memory: 100 * 2 ** 20, ...fresh }, notify);
    await expect(preparing).rejects.toThrow(/100 MiB .* 4 OSDs\n {2}Use at least --memory 928MiB/);
  }
  expect(await prepareDirectory(directory, {}, notify)).toEqual(layout);
});

test.each(["{", '{"nodes":3}', '{"format":1}'])(
  "never deletes another program's host.json containing %s",
  async (text) => {
    const names = ["host.json", "key", "log"];
    for (const name of names) await writeFile(join(directory, name), text);
    for (const fresh of [{ fresh: true } as const, {}]) {
      const preparing = prepareDirectory(directory, { port: 0, ...fresh }, notify);
      await expect(preparing).rejects.toThrow(/was not created by Kelp; use another directory$/);
    }
    for (const name of names) expect(await readFile(join(directory, name), "utf8")).toBe(text);
  },
);

test.each([
  ["is damaged", "{"],
  ["belongs to a joined host", JSON.stringify(JOINED_LAYOUT)],
])("changes nothing, even with --fresh, if the layout %s", async (_, text) => {
  await prepareDirectory(directory, { port: 0 }, notify);
  await writeFile(join(directory, "host.json"), text);
  const readFiles = () =>
    Promise.all(["host.json", "key"].map((name) => readFile(join(directory, name))));
  const before = await readFiles();
  for (const options of [{}, { fresh: true } as const]) {
    await expect(prepareDirectory(directory, options, notify)).rejects.toThrow(directory);
  }
  expect(await readFiles()).toEqual(before);
});

test.each(["cluster.json", "host.json"])("refuses format 1 in %s, unchanged", async (name) => {
  await prepareDirectory(directory, { port: 0 }, notify);
  await rm(join(directory, "host.json"));
  const text = JSON.stringify({ format: 1, id: "x", monitors: 3, gateways: 1, osds: [] });
  await writeFile(join(directory, name), text);
  const before = await readdir(directory, { recursive: true });
  for (const options of [{}, { fresh: true } as const]) {
    const preparing = prepareDirectory(directory, options, notify);
    await expect(preparing).rejects.toMatchObject({ code: "DATA_OUTDATED" });
  }
  expect(await readdir(directory, { recursive: true })).toEqual(before);
  expect(await readFile(join(directory, name), "utf8")).toBe(text);
});
