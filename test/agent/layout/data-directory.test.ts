import { mkdir, readdir, rm, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import {
  createDataDirectory,
  emptyDirectory,
  onDirectoryRemoved,
  readLayout,
  resolveDirectory,
  writeLayout,
} from "../../../agent/layout/data-directory.ts";
import { RESTORE_ADVICE } from "../../../agent/layout/layout.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { readMonitorConfig } from "../../../monitor/daemon/monitor-process.ts";
import { inodeOf, recordSyncs } from "../../cluster/kv/recorded-syncs.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeEach);
afterEach(() => void vi.unstubAllEnvs());

test("the directory is --dir, then KELP_DIR, then .kelp", () => {
  vi.stubEnv("KELP_DIR", "/b");
  expect([resolveDirectory("/a"), resolveDirectory(undefined)]).toEqual(["/a", "/b"]);
  vi.stubEnv("KELP_DIR", undefined);
  expect(resolveDirectory(undefined)).toBe(resolve(".kelp"));
});

test("an empty name never resolves to the working directory", () => {
  vi.stubEnv("KELP_DIR", "");
  expect(resolveDirectory(undefined)).toBe(resolve(".kelp"));
  expect(() => resolveDirectory("")).toThrow(
    expect.objectContaining({ code: "INVALID", message: expect.stringContaining("--dir") }),
  );
});

test("a layout round-trips and produces monitor configurations", async () => {
  expect(readLayout(join(directory, "nowhere"))).toBeUndefined();
  const layout = newLayout("x", {});
  await writeLayout(directory, layout);
  expect(readLayout(directory)).toEqual(layout);
  const { member } = await readMonitorConfig(join(directory, "mon.2", "zoo.cfg"));
  expect(member).toEqual({ id: 2, client: { host: "127.0.0.1", port: 2182 } });
});

test("syncs every file of a layout, and then its directory", async () => {
  const record = await recordSyncs();
  await writeLayout(directory, newLayout("x", { monitors: 1 })).finally(record.stop);
  const paths = [".", "mon.1/myid", "mon.1", "mon.1/zoo.cfg", "mon.1", "host.json", "."];
  const expected = await Promise.all(paths.map((path) => inodeOf(join(directory, path))));
  expect(record.syncs.map(({ inode }) => inode).slice(-paths.length)).toEqual(expected);
});

test("detects that the directory was replaced", async () => {
  const inner = join(directory, "own");
  await writeLayout(inner, newLayout("x", {}));
  const deleted = new Promise<void>((resolve) => onDirectoryRemoved(inner, resolve));
  await rm(inner, { recursive: true });
  await writeLayout(inner, newLayout("y", {}));
  await deleted;
});

test("detects that the directory was emptied", async () => {
  await writeLayout(directory, newLayout("x", {}));
  const onRemoved = vi.fn();
  onDirectoryRemoved(directory, onRemoved);
  await emptyDirectory(directory);
  await vi.waitFor(() => expect(onRemoved).toHaveBeenCalledOnce(), { timeout: 5_000 });
});

test("a corrupt host.json is an error", async () => {
  await writeLayout(directory, newLayout("x", {}));
  await writeFile(join(directory, "host.json"), "{");
  expect(() => readLayout(directory)).toThrow(RESTORE_ADVICE);
});

test("never deletes or adopts unrelated files", async () => {
  await writeFile(join(directory, "thesis.txt"), "content");
  await expect(createDataDirectory(directory)).rejects.toThrow(/thesis\.txt/);
  await writeLayout(directory, newLayout("x", {}));
  await mkdir(join(directory, "osd.0"));
  await emptyDirectory(directory);
  expect(await readdir(directory)).toEqual(["thesis.txt"]);
});

test("creates the directory and accepts leftovers of an interrupted start", async () => {
  const inner = join(directory, "a", "b");
  await createDataDirectory(inner);
  for (const name of ["key", "up.log", "up.log.1"]) await writeFile(join(inner, name), "");
  await createDataDirectory(inner);
});

test("reports file system errors as ordinary failures", async () => {
  const file = join(directory, "thesis.txt");
  await writeFile(file, "content");
  const problem = {
    code: "FAILED",
    message: expect.stringContaining(`cannot use ${file}`),
  };
  await mkdir(join(directory, "host.json"));
  expect(() => readLayout(directory)).toThrow(/cannot use .*: EISDIR/);
  await expect(createDataDirectory(file)).rejects.toMatchObject(problem);
  await expect(writeLayout(file, newLayout("x", {}))).rejects.toMatchObject(problem);
});
