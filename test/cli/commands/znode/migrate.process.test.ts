/** `kelp znode export` and `import` between two servers in this process. */
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { encodeExport } from "../../../../admin/znodes/export-file.ts";
import { parseAcl } from "../../../../cli/commands/znode/format.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../../cluster/base/error.ts";
import { ZooKeeperClient } from "../../../../cluster/zookeeper/client/client.ts";
import { OPEN_ACL } from "../../../../cluster/zookeeper/protocol/acl.ts";
import { sequenceOf } from "../../../../cluster/zookeeper/protocol/path.ts";
import { createZooKeeperClient } from "../../../harness/cluster/ensemble.ts";
import { temporaryDirectory } from "../../../harness/temporary-directory.ts";
import { startSingleMonitor } from "../../../monitor/daemon/single-monitor.ts";
import { runInProcess } from "../../kelp-command.ts";
import {
  createSampleTree,
  describeTree,
  LAST_ITEM,
  OWNER,
  SAMPLE_ZNODES,
  SEQUENTIAL,
} from "./sample-tree.ts";

const AUTH = ["--auth", `digest:${OWNER}`];

interface Server {
  readonly address: string;
  /** Authenticated as OWNER. */
  readonly client: ZooKeeperClient;
}

let source: Server;
let target: Server;
let directory: string;
let file: string;

async function startServer(): Promise<Server> {
  const monitor = await startSingleMonitor();
  const client = createZooKeeperClient(monitor.address);
  onTestFinished(async () => {
    await client.close();
    await monitor.close();
  });
  await client.addAuth("digest", OWNER);
  return { address: monitor.address, client };
}

beforeEach(async () => {
  [source, target] = [await startServer(), await startServer()];
  directory = temporaryDirectory();
  file = join(directory, "export");
});

const exportTree = (path: string, ...args: string[]) =>
  runInProcess(["znode", "export", path, file, "--server", source.address, ...args]);
const importTree = (...args: string[]) =>
  runInProcess(["znode", "import", file, "--server", target.address, ...args]);

async function exportSample(): Promise<Record<string, string>> {
  await createSampleTree(source.client, "/app");
  expect(await exportTree("/app", ...AUTH)).toMatchObject({
    out: `exported ${SAMPLE_ZNODES} znodes (348 B), skipped 2 ephemeral znodes\n`,
    exitCode: 0,
  });
  return await describeTree(source.client, "/app");
}

describe("a znode that may not be read", () => {
  const znode = (...args: string[]) => runInProcess(["znode", ...args, "--server", source.address]);
  beforeEach(async () => {
    await source.client.create("/app");
    await source.client.create("/app/drop", null, { acl: parseAcl("world:anyone:c") });
  });

  test("is listed without its details", async () => {
    const { out, exitCode } = await znode("ls", "/app", "--long", "--json");
    expect([JSON.parse(out), exitCode]).toEqual([{ name: "drop" }, 0]);
  });

  test("is accepted as a parent by create --parents", async () => {
    expect((await znode("create", "/app/drop/a/b", "--parents")).exitCode).toBe(0);
    expect(await source.client.exists("/app/drop/a/b")).toBeDefined();
  });

  test("stops an export until it is excluded", async () => {
    const { err, exitCode } = await exportTree("/app");
    expect([err, exitCode]).toEqual([expect.stringContaining("--exclude"), 1]);
    expect((await exportTree("/app", "--exclude", "/app/drop")).exitCode).toBe(0);
  });
});

async function nextNumber(parent: string): Promise<number | undefined> {
  return sequenceOf((await target.client.create(`${parent}/item-`, null, SEQUENTIAL)).path);
}

async function topLevel(): Promise<string[]> {
  return (await target.client.getChildren("/")).children.toSorted();
}

test("copies data and ACLs, and the import needs no credentials", async () => {
  const expected = await exportSample();
  expect(statSync(file).mode & 0o777).toBe(0o600);
  expect(await importTree("--to", "/new/app")).toMatchObject({
    out: `imported ${SAMPLE_ZNODES} znodes: ${SAMPLE_ZNODES} created, 0 updated, 0 unchanged\n`,
    exitCode: 0,
  });
  expect(await describeTree(target.client, "/new/app")).toEqual(expected);
  expect(await target.client.exists("/new/app/session")).toBeUndefined();
});

test("copies a tree that is wider and deeper than a batch", async () => {
  const wide = Array.from({ length: 140 }, (_, index) => `/app/${index}`);
  const paths = ["/app", ...wide, ...wide.map((path) => `${path}/leaf`)];
  await Promise.all(paths.map((path) => source.client.create(path, utf8(path))));
  await exportTree("/app");
  expect(JSON.parse((await importTree("--json")).out)).toMatchObject({ created: paths.length });
  expect(await describeTree(target.client, "/app")).toEqual(
    await describeTree(source.client, "/app"),
  );
});

test.each([
  ["children", LAST_ITEM + 1],
  ["exact", LAST_ITEM + 10],
  ["none", 1],
])("with --counters %s, the next sequential znode gets number %i", async (mode, number) => {
  await exportSample();
  await importTree(...(mode === "children" ? [] : ["--counters", mode]));
  expect(await nextNumber("/app/queue")).toBe(number);
  expect(await nextNumber("/app/dated")).toBe(1);
});

describe("export", () => {
  test.each([
    ["auth::cdrwa", "READ"],
    ["auth::cdrwa,world:anyone:r", "ADMIN"],
  ])("fails on the ACL %s without credentials, and keeps the old file", async (acl, permission) => {
    await source.client.create("/app");
    await source.client.create("/app/secret", null, { acl: parseAcl(acl) });
    writeFileSync(file, "old");
    const { err, exitCode } = await exportTree("/app");
    expect([exitCode, err.split("\n")[0]]).toEqual([
      1,
      expect.stringMatching(`/app/secret: .*${permission}`),
    ]);
    expect([readdirSync(directory), readFileSync(file, "utf8")]).toEqual([["export"], "old"]);
    expect((await exportTree("/app", "--exclude", "/app/secret")).out).toContain("1 znode ");
  });

  test.each([
    [["/missing"], 1, "NONODE"],
    [["/zookeeper/quota"], 2, "/zookeeper"],
    [["/app", "--exclude", "/other"], 2, "--exclude /other is not below /app"],
  ])("rejects %j", async ([path = "", ...args], exitCode, problem) => {
    const err = expect.stringContaining(problem);
    expect(await exportTree(path, ...args)).toMatchObject({ exitCode, err });
    expect(readdirSync(directory)).toEqual([]);
  });

  test("of / leaves out /zookeeper, and is merged into the target's /", async () => {
    await source.client.create("/zookeeper/quota/a");
    await source.client.create("/a");
    await target.client.create("/b");
    await exportTree("/");
    expect((await importTree()).out).toContain("1 created, 0 updated, 1 unchanged");
    expect(await topLevel()).toEqual(["a", "b", "zookeeper"]);
    expect(await target.client.exists("/zookeeper/quota/a")).toBeUndefined();
    expect((await importTree()).err).toContain("cannot import /a: it already exists");
  });

  test("through a chroot includes a znode named /zookeeper", async () => {
    for (const path of ["/app", "/app/zookeeper"]) await source.client.create(path);
    await exportTree("/", "--server", `${source.address}/app`);
    expect((await importTree()).err).toContain("/zookeeper belongs to the server");
    await importTree("--server", `${target.address}/copy`);
    expect(await target.client.exists("/copy/zookeeper")).toBeDefined();
  });
});

describe("import changes nothing", () => {
  test("if the file is truncated", async () => {
    await exportSample();
    writeFileSync(file, readFileSync(file).subarray(0, -1));
    expect(await importTree()).toMatchObject({
      err: `kelp: ${file} is truncated; export the tree again\n`,
      exitCode: 1,
    });
    expect(await topLevel()).toEqual(["zookeeper"]);
  });

  test.each([
    [{ acl: parseAcl("unknown:ann:r") }, "unknown:ann:r"],
    [{ data: new Uint8Array(1 << 20) }, "1048575"],
  ])("if the server would reject a later znode: case %#", async (fields, problem) => {
    const root = { path: "/a", data: undefined, acl: OPEN_ACL, counter: 1, minCounter: 0 };
    const batch = [root, { ...root, path: "/a/b", ...fields }];
    const chunks: Uint8Array[] = [];
    for await (const chunk of encodeExport({ root: "/a", password: "" }, [batch])) {
      chunks.push(chunk);
    }
    writeFileSync(file, Buffer.concat(chunks));
    expect(await importTree()).toMatchObject({
      err: expect.stringContaining(problem),
      exitCode: 3,
    });
    expect(await topLevel()).toEqual(["zookeeper"]);
  });

  test.each([
    [[], {}, /\/app: .*--overwrite/s],
    [["--overwrite"], { mode: "EPHEMERAL" }, /\/app\/null: .*ephemeral/],
    [["--overwrite"], { acl: parseAcl("auth::r") }, /\/app\/null: .*READ/],
  ] as const)("with %j if a znode exists with %j", async (args, options, problem) => {
    await exportSample();
    await target.client.create("/app");
    await target.client.create("/app/null", null, options);
    const before = await describeTree(target.client, "/app");
    const err = expect.stringMatching(problem);
    expect(await importTree(...args)).toMatchObject({ err, exitCode: 3 });
    expect(await describeTree(target.client, "/app")).toEqual(before);
  });
});

test("--overwrite replaces what differs and keeps other znodes", async () => {
  const expected = await exportSample();
  await importTree();
  await target.client.setData("/app/null", new Uint8Array(0));
  await target.client.setAcl("/app/private/key", OPEN_ACL);
  await target.client.setAcl("/app/empty", parseAcl("auth::ra"));
  await target.client.delete("/app/container");
  await target.client.create("/app/extra");
  expect((await importTree("--overwrite", ...AUTH)).out).toContain(
    `1 created, 3 updated, ${SAMPLE_ZNODES - 4} unchanged`,
  );
  await target.client.delete("/app/extra");
  expect(await describeTree(target.client, "/app")).toEqual(expected);
});

describe("when a request for /app/private fails after taking effect", () => {
  /** Makes the first matching request of any client fail with this error code. */
  function failOnce(method: "create" | "setAcl", code: "CONNECTION_LOST" | "UNREACHABLE"): void {
    const original = ZooKeeperClient.prototype[method] as (...args: unknown[]) => Promise<never>;
    const spy = vi.spyOn(ZooKeeperClient.prototype, method);
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementation(async function (this: ZooKeeperClient, ...args: unknown[]) {
      if (args[0] !== "/app/private") return await original.apply(this, args);
      spy.mockRestore();
      await original.apply(this, args);
      throw new ClusterError(code, "injected");
    });
  }

  test.each(["create", "setAcl"] as const)("a lost %s response is retried", async (method) => {
    const expected = await exportSample();
    failOnce(method, "CONNECTION_LOST");
    expect((await importTree()).out).toContain(`${SAMPLE_ZNODES} created`);
    expect(await describeTree(target.client, "/app")).toEqual(expected);
  });

  test("an interrupted import exposes nothing, and --overwrite completes it", async () => {
    const expected = await exportSample();
    failOnce("create", "UNREACHABLE");
    expect(await importTree()).toMatchObject({
      exitCode: 1,
      err: expect.stringContaining("--overwrite"),
    });
    const stranger = await runInProcess(["znode", "get", "/app/private", "-s", target.address]);
    expect(stranger.err).toContain("NOAUTH");
    expect((await importTree("--overwrite")).exitCode).toBe(0);
    expect(await describeTree(target.client, "/app")).toEqual(expected);
    expect(await nextNumber("/app/queue")).toBe(LAST_ITEM + 1);
  });
});
