import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Command } from "commander";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import {
  type CoordinatorFlags,
  placeOf,
  takesCoordinator,
  withTree,
} from "../../../cli/connect/coordinator.ts";
import { writeLayout } from "../../../cli/local-cluster/data-directory.ts";
import { newLayout } from "../../../cli/local-cluster/layout.ts";
import { createKeyFile } from "../../../cluster/coordination/key-file.ts";
import { KelpCommand } from "../kelp-command.ts";

let kelp: KelpCommand;
let directory: string;
beforeEach(async () => {
  kelp = await KelpCommand.start();
  directory = await mkdtemp(join(tmpdir(), "kelp-coordinator-"));
  vi.stubEnv("KELP_DIR", directory);
});
afterEach(async () => {
  vi.unstubAllEnvs();
  await kelp.stop();
  await rm(directory, { recursive: true });
});

async function flagsOf(...words: string[]): Promise<CoordinatorFlags> {
  let flags: CoordinatorFlags = {};
  const command = takesCoordinator(new Command("x")).action((options: CoordinatorFlags) => {
    flags = options;
  });
  await command.parseAsync(words, { from: "user" });
  return flags;
}

describe("where the cluster is", () => {
  test("is said by flags, else by the environment", async () => {
    vi.stubEnv("KELP_COORDINATOR", "b:2181");
    vi.stubEnv("KELP_KEY_FILE", "/b");
    expect(placeOf(await flagsOf())).toEqual({ coordinator: "b:2181", keyFile: "/b" });
    expect(placeOf(await flagsOf("--coordinator", "a:2181", "--key-file", "/a"))).toEqual({
      coordinator: "a:2181",
      keyFile: "/a",
    });
  });

  test("is a directory of kelp up, where no coordinator is named", async () => {
    const layout = newLayout("x", { monitors: 1 });
    const remedy = `kelp up starts the cluster in ${directory}.`;
    const local = { coordinator: "127.0.0.1:2181", keyFile: join(directory, "key"), remedy };
    await writeLayout(directory, layout);
    expect(placeOf(await flagsOf())).toEqual(local);
    expect(placeOf(await flagsOf("--key-file", "/a"))).toEqual({ ...local, keyFile: "/a" });
    vi.stubEnv("KELP_COORDINATOR", "b:2181");
    vi.stubEnv("KELP_KEY_FILE", "/b");
    expect(placeOf(await flagsOf())).toEqual({ coordinator: "b:2181", keyFile: "/b" });
    vi.stubEnv("KELP_DIR", undefined);
    expect(placeOf(await flagsOf("--dir", directory))).toEqual(local);
  });

  test("is no directory without a cluster", async () => {
    vi.stubEnv("KELP_COORDINATOR", "b:2181");
    const flags = await flagsOf("--dir", directory);
    expect(() => placeOf(flags)).toThrow(/^there is no cluster in .*; kelp up --dir .* makes one$/);
  });

  test.each([
    [
      {},
      /--coordinator .* or KELP_COORDINATOR\n {2}and which key .*--key-file PATH, or KELP_KEY_FILE\n.*kelp up/,
    ],
    [
      { keyFile: "/a" },
      /^say where the coordinator is: --coordinator .*KELP_COORDINATOR\n.*kelp up/,
    ],
    [
      { coordinator: "a:1", keyFile: "" },
      /^say which key it has: --key-file PATH, or KELP_KEY_FILE$/,
    ],
  ])("is asked for if it is not said: %o", (flags, message) => {
    expect(() => placeOf(flags)).toThrow(message);
    expect(() => placeOf(flags)).toThrow(expect.objectContaining({ exitCode: 2 }));
  });
});

describe("a command in a cluster", () => {
  const keyFile = (): string => join(directory, "key");

  test("has a session there, which ends with it", async () => {
    const flags = { coordinator: kelp.address, keyFile: keyFile() };
    await kelp.run("cluster", "init", "--coordinator", kelp.address, "--key-file", keyFile());
    const seen = await withTree(flags, async ({ client, cluster }) => {
      expect(kelp.server.sessionIds).toEqual([client.sessionId]);
      return cluster.format;
    });
    expect(seen).toBe(1);
    expect(kelp.server.sessionIds).toEqual([]);
  });

  test("is told that there is none, and how to make one", async () => {
    await createKeyFile(keyFile());
    const flags = { coordinator: kelp.address, keyFile: keyFile() };
    await expect(withTree(flags, async () => {})).rejects.toThrow(
      /^there is no cluster at .*; make one with kelp cluster init$/,
    );
  });

  test("is told that kelp up has not made it yet", async () => {
    const port = Number(kelp.address.split(":")[1]);
    const layout = newLayout("x", { monitors: 1 });
    await writeLayout(directory, { ...layout, ports: { ...layout.ports, "mon.1": port } });
    await createKeyFile(join(directory, "key"));
    await expect(withTree({}, async () => {})).rejects.toThrow(/; kelp up, .* when it is ready$/);
  });

  test("is told that the key file is not there", async () => {
    const flags = { coordinator: kelp.address, keyFile: keyFile() };
    await expect(withTree(flags, async () => {})).rejects.toMatchObject({
      code: "CONFIG_INVALID",
      message: expect.stringContaining("ENOENT"),
    });
  });

  test("is told that nobody answers, and by which flag to name who does", async () => {
    await createKeyFile(keyFile());
    const { address } = kelp;
    await kelp.stop();
    const flags = { coordinator: address, keyFile: keyFile() };
    await expect(withTree(flags, async () => {})).rejects.toThrow(
      /no ZooKeeper or Kelp monitor answers at .*\n.*--coordinator host:port/,
    );
  }, 20_000);
});
