import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { decodeBinary } from "../../../../crush/format/binary.ts";
import { printText } from "../../../../crush/format/text-printer.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const cluster = KelpCluster.use(beforeAll, { osds: 3 });
const folder = useTemporaryDirectory(beforeAll);

const crush = (...args: string[]): Promise<string> => cluster.out("crush", ...args);
const locationOf = async (osd: string): Promise<string[]> =>
  (await cluster.json("osd", "info", osd)).location.map(({ name }: { name: string }) => name);

describe("kelp crush, on the cluster's map", () => {
  test("adds and moves buckets", async () => {
    await crush("add-bucket", "r1", "rack", "default");
    await crush("move", "h0", "rack=r1");
    expect(await locationOf("0")).toEqual(["default", "r1", "h0"]);
    await crush("move", "h0", "root=default");
    expect(await locationOf("0")).toEqual(["default", "h0"]);
  });

  test("creates and removes rules", async () => {
    await crush("rule", "create-replicated", "fast", "default", "host", "ssd");
    expect(await cluster.json("crush", "rule", "ls")).toContain("fast");
    expect(await crush("get-map", "--text")).toContain("take default class ssd\n");
    await crush("rule", "rm", "fast");
    expect(await cluster.json("crush", "rule", "ls")).not.toContain("fast");
    const unknown = await cluster.run("crush", "rule", "create-replicated", "x", "defalt", "host");
    expect(unknown.err).toContain("Did you mean default?");
  });

  test("get-map and set-map round-trip text and binary maps", async () => {
    await cluster.out("osd", "set", "1", "--weight", "2");
    const [binary, text] = [join(folder, "map"), join(folder, "map.txt")];
    expect(await crush("get-map", "-o", binary)).toBe("");
    await crush("get-map", "-o", text, "--text");
    expect(printText(decodeBinary(await readFile(binary)))).toBe(await readFile(text, "utf8"));
    expect(await crush("get-map", "--text")).toBe(await readFile(text, "utf8"));
    const { epoch } = cluster.map;
    await crush("set-map", binary);
    expect(cluster.map.epoch).toBe(epoch);
    const edited = (await readFile(text, "utf8")).replace(
      "osd.1 weight 2.000",
      "osd.1 weight 3.000",
    );
    await writeFile(text, edited);
    await crush("set-map", text);
    expect(await crush("get-map", "--text")).toContain("osd.1 weight 3.000");
    await writeFile(text, "no map");
    expect(await cluster.run("crush", "set-map", text)).toMatchObject({ exitCode: 3 });
    await writeFile(text, "x".repeat(4 << 20));
    const large = await cluster.run("crush", "set-map", text);
    expect(large).toMatchObject({ exitCode: 1, err: expect.stringContaining("crush convert") });
    const missing = await cluster.run("crush", "set-map", join(folder, "nowhere"));
    expect(missing).toMatchObject({ exitCode: 1, err: expect.stringContaining("ENOENT") });
  });

  test("set-map needs --force for a map that leaves a pool without OSDs", async () => {
    await cluster.out("pool", "create", "photos", "4", "--size", "3");
    await crush("add-bucket", "spare", "root");
    const file = join(folder, "emptied.txt");
    const original = await crush("get-map", "--text");
    await writeFile(file, original.replace("take default", "take spare"));
    const rejected = await cluster.run("crush", "set-map", file);
    expect(rejected).toMatchObject({ exitCode: 3, err: expect.stringContaining('pool "photos"') });
    expect(await crush("get-map", "--text")).toBe(original);
    await crush("set-map", file, "--force");
    expect(await crush("get-map", "--text")).toContain("take spare");
  });

  test("map dump writes an OSDMap file", async () => {
    const file = join(folder, "osdmap");
    const { epoch, bytes } = await cluster.json("map", "dump", "--osdmap", file);
    expect(epoch).toBe(cluster.map.epoch);
    expect((await readFile(file)).byteLength).toBe(bytes);
    const nowhere = await cluster.run("map", "dump", "--osdmap", join(folder, "no", "file"));
    expect(nowhere).toMatchObject({ exitCode: 1, err: expect.stringContaining("ENOENT") });
  });
});
