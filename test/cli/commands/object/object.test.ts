import { readFile, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ObjectClient } from "../../../../cli/commands/object/object.ts";
import type { ClusterClient, OperateOptions } from "../../../../client/cluster-client.ts";
import { SILENT_LOG } from "../../../../cluster/base/log.ts";
import { MapSubscription } from "../../../../cluster/coordination/map-subscription.ts";
import {
  clientRegistry,
  MAX_OBJECT_SIZE,
  type OperationFailure,
} from "../../../../cluster/message/osd-op.ts";
import { FakeCluster, handlerOf, POOL } from "../../../client/fake-osds.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const kelp = KelpCluster.use(beforeAll);
const directory = useTemporaryDirectory(beforeAll);
let fakeOsds: FakeCluster;
let subscription: MapSubscription;

/** Boots three fake OSDs that listen on real sockets and follow the cluster map. */
beforeAll(async () => {
  for (const id of [0, 1, 2]) await kelp.allocateOsd(id);
  fakeOsds = new FakeCluster(kelp.map);
  subscription = new MapSubscription({
    client: kelp.client,
    log: SILENT_LOG,
    initialMap: kelp.map,
    onMap: (map) => {
      fakeOsds.add(map);
      for (const osd of fakeOsds.osds.values()) osd.advanceTo(map.epoch);
    },
    onFailure: (error) => expect.unreachable(String(error)),
  });
  for (const [id, osd] of fakeOsds.osds) {
    const messenger = kelp.createMessenger(`osd.${id}`, clientRegistry).attach(handlerOf(osd));
    await kelp.bootOsd(id, await messenger.listen("127.0.0.1:0"));
  }
  await kelp.out("pool", "create", "rbd", "32");
}, 30_000);
afterAll(() => subscription.stop());

async function fileOf(name: string, bytes: Uint8Array | string): Promise<string> {
  const path = join(directory, name);
  await writeFile(path, bytes);
  return path;
}

describe("kelp object", () => {
  test("puts, gets, lists, stats and removes an object", async () => {
    expect(
      await kelp.out("object", "put", "rbd", "hello", await fileOf("in", "hello, world")),
    ).toBe("");
    const copy = join(directory, "out");
    expect(await kelp.out("object", "get", "rbd", "hello", copy)).toBe("");
    expect(await readFile(copy, "utf8")).toBe("hello, world");
    expect(await kelp.out("object", "ls", "rbd")).toBe("    SIZE  NAME\n    12 B  hello\n");
    expect(await kelp.json("object", "ls", "rbd")).toEqual([{ name: "hello", size: 12 }]);
    const { data } = await kelp.json("object", "get", "rbd", "hello");
    expect(Buffer.from(data, "base64").toString()).toBe("hello, world");
    expect(await kelp.out("object", "rm", "rbd", "hello")).toBe("");
    expect(await kelp.json("object", "ls", "rbd")).toEqual([]);
  });

  test("round-trips a multi-operation object, and an overwrite truncates it", async () => {
    const large = Buffer.alloc(20 << 20, "0123456789abcdef-");
    await kelp.out("object", "put", "rbd", "large", await fileOf("large", large));
    const copy = join(directory, "large-copy");
    await kelp.out("object", "get", "rbd", "large", copy);
    expect((await readFile(copy)).equals(large)).toBe(true);
    await kelp.out("object", "put", "rbd", "large", await fileOf("small", "x"));
    expect(await kelp.json("object", "get", "rbd", "large")).toMatchObject({ size: 1 });
  });

  test("rejects an oversized object before sending anything", async () => {
    const path = await fileOf("huge", "");
    await truncate(path, MAX_OBJECT_SIZE + 1);
    const { exitCode, err } = await kelp.run("object", "put", "rbd", "huge", path);
    expect(exitCode).toBe(2);
    expect(err).toContain(path);
    expect(err).toContain("134217728 bytes");
    expect(fakeOsds.executed.filter((line) => line.includes("huge"))).toEqual([]);
  });

  test.each([
    [["get", "rbd", "nothing"], 3, "rbd/nothing: the object does not exist\n"],
    [["rm", "rbd", "nothing"], 3, "rbd/nothing: the object does not exist\n"],
    [["ls", "rdb"], 3, 'no such pool "rdb" (did you mean rbd?)'],
    [["put", "rbd", "x", "/no/such/file"], 1, "/no/such/file: ENOENT"],
    [["put", "rbd", "x", "/tmp"], 1, "/tmp: EISDIR"],
  ])("%j fails", async (args, exitCode, message) => {
    const outcome = await kelp.run("object", ...args);
    expect(outcome).toMatchObject({ exitCode, out: "" });
    expect(outcome.err).toContain(message);
  });

  test("exits with 75 and the reason on a timeout", async () => {
    await kelp.out("cluster", "flag", "set", "pause");
    const outcome = await kelp.run("object", "get", "rbd", "hello", "--timeout", "200ms");
    await kelp.out("cluster", "flag", "unset", "pause");
    expect(outcome.exitCode).toBe(75);
    expect(outcome.err).toContain(
      "it was never sent: client I/O is paused (the pause flag is set)",
    );
  });
});

const seenOptions: OperateOptions[] = [];

function failingClient(code: OperationFailure, detail: string): ObjectClient {
  const client: Pick<ClusterClient, "operate" | "list"> = {
    operate: async (_at, _steps, options = {}) => {
      seenOptions.push(options);
      return { type: "failed", failure: { code, step: 0, detail } };
    },
    list: async () => ({ objects: [], cursor: undefined }),
  };
  return new ObjectClient(client, { pool: POOL, name: "rbd" }, 5_000);
}

test.each([
  ["NOT_FOUND", "", "rbd/a: the object does not exist"],
  ["NOT_FOUND", "the object does not exist", "rbd/a: the object does not exist"],
  ["FULL", "osd.3", "rbd/a: an OSD is full or the pool quota is reached: osd.3"],
] as const)(
  "reports %s %j as a rejection without repeating the detail",
  async (code, detail, message) => {
    const outcome = failingClient(code, detail).execute("a", [{ type: "stat" }]);
    await expect(outcome).rejects.toMatchObject({ message, code: "REJECTED" });
    expect(seenOptions.at(-1)).toEqual({ timeoutMs: 5_000 });
  },
);

test("uses the caller's message for a version conflict", () => {
  const failure = { code: "MISMATCH", step: 0, detail: "version 3'4" } as const;
  const objects = failingClient("MISMATCH", "");
  const output = () => objects.requireSuccess("a", { type: "failed", failure }, "it was changed");
  expect(output).toThrow("rbd/a: it was changed");
});
