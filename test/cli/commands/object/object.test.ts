import { mkdtemp, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { OBJECT_SIZE_MAX } from "../../../../cluster/message/osd-op.ts";
import { ObjectCluster } from "./object-cluster.ts";

let cluster: ObjectCluster;
let directory: string;
beforeAll(async () => {
  cluster = await ObjectCluster.start(3);
  directory = await mkdtemp(join(tmpdir(), "kelp-object-"));
  await cluster.kelp.out("pool", "create", "rbd", "32");
}, 30_000);
afterAll(async () => {
  await rm(directory, { recursive: true });
  await cluster.stop();
});

async function fileOf(name: string, bytes: Uint8Array | string): Promise<string> {
  const path = join(directory, name);
  await writeFile(path, bytes);
  return path;
}

describe("kelp object", () => {
  test("what was put can be got, listed, looked at and removed", async () => {
    const { kelp } = cluster;
    expect(
      await kelp.out("object", "put", "rbd", "hello", await fileOf("in", "hello, world")),
    ).toBe("");
    const copy = join(directory, "out");
    expect(await kelp.out("object", "get", "rbd", "hello", copy)).toBe("");
    expect(await readFile(copy, "utf8")).toBe("hello, world");
    expect(await kelp.out("object", "ls", "rbd")).toBe("    SIZE  NAME\n    12 B  hello\n");
    expect(await kelp.json("object", "ls", "rbd")).toEqual([{ name: "hello", size: 12 }]);
    expect(await kelp.json("object", "stat", "rbd", "hello")).toMatchObject({ size: 12 });
    expect(await kelp.out("object", "stat", "rbd", "hello")).toContain(
      "size     12 B (12 bytes)\n",
    );
    const { data } = await kelp.json("object", "get", "rbd", "hello");
    expect(Buffer.from(data, "base64").toString()).toBe("hello, world");
    expect(await kelp.out("object", "rm", "rbd", "hello")).toBe("");
    expect(await kelp.json("object", "ls", "rbd")).toEqual([]);
  });

  test("an object that takes several operations replaces a larger one, and none of that is left", async () => {
    const { kelp } = cluster;
    const large = Buffer.alloc(20 << 20, "0123456789abcdef-");
    await kelp.out("object", "put", "rbd", "large", await fileOf("large", large));
    const copy = join(directory, "large-copy");
    await kelp.out("object", "get", "rbd", "large", copy);
    expect((await readFile(copy)).equals(large)).toBe(true);
    await kelp.out("object", "put", "rbd", "large", await fileOf("small", "x"));
    expect(await kelp.json("object", "stat", "rbd", "large")).toMatchObject({ size: 1 });
  });

  test("what is too large is refused before anything is sent", async () => {
    const path = await fileOf("huge", "");
    await truncate(path, OBJECT_SIZE_MAX + 1);
    const { exitCode, err } = await cluster.kelp.run("object", "put", "rbd", "huge", path);
    expect(exitCode).toBe(2);
    expect(err).toContain(
      "is larger than an object can be (128 MiB, 134217728 bytes); nothing was sent",
    );
    expect(cluster.toys.carriedOut.filter((line) => line.includes("huge"))).toEqual([]);
  });

  test("locate explains, and its JSON agrees with pg map", async () => {
    const { kelp } = cluster;
    const text = await kelp.out("object", "locate", "rbd", "photo.jpg");
    expect(text).toContain('1.  The name "photo.jpg" has the hash 0x5e8d8df0.\n');
    expect(text).toContain(
      "2.  Pool rbd has 32 PGs (placement groups); the end of the hash chooses 1.10.\n",
    );
    const located = await kelp.json("object", "locate", "rbd", "photo.jpg");
    const mapped = await kelp.json("pg", "map", "--pool", "rbd", "--object", "photo.jpg");
    expect(located).toMatchObject(mapped);
    expect(located.osds).toHaveLength(3);
    expect(located.osds[0]).toMatchObject({ osd: mapped.acting.primary, role: "primary" });
  });

  test.each([
    [["get", "rbd", "nothing"], 3, "rbd/nothing: the object does not exist\n"],
    [["rm", "rbd", "nothing"], 3, "rbd/nothing: the object does not exist\n"],
    [["ls", "rdb"], 3, 'there is no pool "rdb" (did you mean rbd?)'],
    [["put", "rbd", "x", "/no/such/file"], 1, "/no/such/file: ENOENT"],
    [["put", "rbd", "x", "/tmp"], 1, "/tmp: EISDIR"],
  ])("%j is refused", async (words, exitCode, message) => {
    const outcome = await cluster.kelp.run("object", ...words);
    expect(outcome).toMatchObject({ exitCode, out: "" });
    expect(outcome.err).toContain(message);
  });

  test("without an answer it says so, and exits with the code for trying again", async () => {
    const { kelp } = cluster;
    await kelp.out("flag", "set", "pause");
    const outcome = await kelp.run("object", "stat", "rbd", "hello", "--timeout", "200ms");
    await kelp.out("flag", "unset", "pause");
    expect(outcome.exitCode).toBe(75);
    expect(outcome.err).toContain(
      "it was never sent: clients have to wait while the flag pause is set",
    );
  });
});
