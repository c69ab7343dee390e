import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import {
  createDirectory,
  directoryOf,
  emptyDirectory,
  onceGone,
  readLayout,
  writeLayout,
} from "../../../cli/local-cluster/data-directory.ts";
import { newLayout } from "../../../cli/local-cluster/layout.ts";
import { readMonitorConfig } from "../../../monitor/daemon/monitor-process.ts";

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-data-"));
});
afterEach(async () => {
  vi.unstubAllEnvs();
  await rm(directory, { recursive: true });
});

test("it is the one that is named, else that of the environment, else .kelp", () => {
  vi.stubEnv("KELP_DIR", "/b");
  expect([directoryOf("/a"), directoryOf(undefined)]).toEqual(["/a", "/b"]);
  vi.stubEnv("KELP_DIR", undefined);
  expect(directoryOf(undefined)).toBe(resolve(".kelp"));
});

test("a name that is empty is not where this process happens to be", () => {
  vi.stubEnv("KELP_DIR", "");
  expect(directoryOf(undefined)).toBe(resolve(".kelp"));
  expect(() => directoryOf("")).toThrow(/--dir: name a directory/);
});

test("a layout is found again, with what monitors read", async () => {
  expect(readLayout(join(directory, "nowhere"))).toBeUndefined();
  const layout = newLayout("x", {});
  await writeLayout(directory, layout);
  expect(readLayout(directory)).toEqual(layout);
  const { member } = await readMonitorConfig(join(directory, "mon.2", "zoo.cfg"));
  expect(member).toEqual({ id: 2, client: { host: "127.0.0.1", port: 2182 } });
});

test("whoever runs a cluster hears that its directory is gone, also if there is another one", async () => {
  const own = join(directory, "own");
  await writeLayout(own, newLayout("x", {}));
  const deleted = new Promise<void>((resolve) => onceGone(own, resolve));
  await rm(own, { recursive: true });
  await writeLayout(own, newLayout("y", {}));
  await deleted;
});

test("and that all in it is gone", async () => {
  await writeLayout(directory, newLayout("x", {}));
  const gone = vi.fn();
  onceGone(directory, gone);
  await emptyDirectory(directory);
  await vi.waitFor(() => expect(gone).toHaveBeenCalledOnce(), { timeout: 5_000 });
});

test("one that cannot be read is no empty directory", async () => {
  await writeLayout(directory, newLayout("x", {}));
  await writeFile(join(directory, "cluster.json"), "{");
  expect(() => readLayout(directory)).toThrow(/of another version.*--fresh/);
});

test("a directory with other things is left alone", async () => {
  await writeFile(join(directory, "thesis.txt"), "all of it");
  await expect(createDirectory(directory)).rejects.toThrow(/thesis\.txt/);
  await writeLayout(directory, newLayout("x", {}));
  await mkdir(join(directory, "osd.0"));
  await emptyDirectory(directory);
  expect(await readdir(directory)).toEqual(["thesis.txt"]);
});

test("a new directory is made, and an attempt that was cut short goes on", async () => {
  const inner = join(directory, "a", "b");
  await createDirectory(inner);
  for (const name of ["key", "up.log", "up.log.1"]) await writeFile(join(inner, name), "");
  await createDirectory(inner);
});

test("what cannot be a directory is told as what it is, and is no bug", async () => {
  const file = join(directory, "thesis.txt");
  await writeFile(file, "all of it");
  const problem = {
    exitCode: 1,
    message: expect.stringContaining(`cannot use ${file}`),
  };
  await mkdir(join(directory, "cluster.json"));
  expect(() => readLayout(directory)).toThrow(/cannot use .*: EISDIR/);
  await expect(createDirectory(file)).rejects.toMatchObject(problem);
  await expect(writeLayout(file, newLayout("x", {}))).rejects.toMatchObject(problem);
});
