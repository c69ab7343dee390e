import { describe, expect, test } from "vitest";
import type { CreateOptions, RemovalProgress } from "../../../fs/catalog/file-systems.ts";
import { DEFAULT_SETTINGS } from "../../../fs/catalog/record.ts";
import { RESUME_REMOVAL_MS } from "../../../fs/server/export-table.ts";
import { DATA_POOL, INDEX_POOL } from "../../gateway/store/fake-cluster.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { ServerFixture, startServing } from "../server/fixture.ts";

function listObjects({ cluster }: ServerFixture): string[] {
  return [INDEX_POOL, DATA_POOL].flatMap((pool) => cluster.objects.namesIn(pool));
}

test.each<[string, string, CreateOptions]>([
  ["file system name", "a/b", {}],
  ["group name", "a", { settings: { group: ".." } }],
  ["client address", "a", { settings: { clients: ["10.0.0.0/33"] } }],
  ["client address", "a", { settings: { clients: ["fe80::1%eth0"] } }],
  ["too many", "a", { settings: { clients: new Array(65).fill("::1") } }],
  ["size quota", "a", { settings: { maxBytes: -1 } }],
  ["file quota", "a", { settings: { maxFiles: 0.5 } }],
  ["user ID", "a", { root: { uid: 2 ** 32 } }],
  ["mode 10000", "a", { root: { mode: 0o10000 } }],
])("create refuses bad input: %s", async (message, name, options) => {
  const fixture = new ServerFixture();
  await expectRejection(fixture.fileSystems.create(name, options), "INVALID", message);
  expect(listObjects(fixture)).toEqual(["catalog"]);
});

test("concurrent creates succeed once for each name", async () => {
  const { fileSystems } = new ServerFixture();
  const results = await Promise.allSettled(["b", "a", "b"].map((name) => fileSystems.create(name)));
  expect(results.filter(({ status }) => status === "rejected")).toMatchObject([
    { reason: { code: "EXISTS" } },
  ]);
  expect(await fileSystems.list()).toMatchObject([{ name: "a" }, { name: "b" }]);
});

test("set changes only the given settings, and measure reads the usage", async () => {
  const { fileSystems, record } = await startServing();
  await fileSystems.set("home", { maxFiles: 9, clients: undefined });
  await expectRejection(fileSystems.set("home", { maxFiles: 1, clients: ["host"] }), "INVALID");
  await expectRejection(fileSystems.set("other", {}), "NOT_FOUND");
  expect((await fileSystems.require("home")).settings).toEqual({
    ...DEFAULT_SETTINGS,
    maxFiles: 9,
  });
  expect(await fileSystems.measure(record)).toMatchObject({ inodeCount: 2, usedBytes: 3 });
});

test("grants are validated and bounded", async () => {
  const { fileSystems } = new ServerFixture();
  await fileSystems.create("home");
  for (const addresses of [["host"], new Array(17).fill("::1")])
    await expectRejection(fileSystems.grant("home", "a", addresses), "INVALID");
  await expectRejection(fileSystems.grant("home", "a b", []), "INVALID");
  for (let index = 0; index < 256; index++) await fileSystems.grant("home", `h${index}`, ["::1"]);
  await expectRejection(fileSystems.grant("home", "a", ["::1"]), "FULL");
  await fileSystems.grant("home", "h0", ["::2"]);
  expect((await fileSystems.require("home")).grants?.get("h0")).toEqual(["::2"]);
});

test("a cancelled grant or revocation changes nothing", async () => {
  const { fileSystems } = new ServerFixture();
  await fileSystems.create("home");
  await fileSystems.grant("home", "a", ["::1"]);
  const signal = AbortSignal.abort();
  await expect(fileSystems.grant("home", "b", ["::2"], signal)).rejects.toBe(signal.reason);
  await expect(fileSystems.revoke("home", "a", signal)).rejects.toBe(signal.reason);
  expect((await fileSystems.require("home")).grants).toEqual(new Map([["a", ["::1"]]]));
});

describe("removal", () => {
  test("deletes only the file system's own objects, even on a full cluster", async () => {
    const { fixture, fileSystems, cluster, first, record } = await startServing();
    await fileSystems.create("other");
    await fixture.writeFile(first, "other");
    await fixture.advanceClock(10_000);
    const before = listObjects(fixture);
    const kept = before.filter((name) => !name.startsWith(`${record.id}.`));
    cluster.objects.isFull = true;
    await expectRejection(fileSystems.create("third"), "FULL");
    const reports: RemovalProgress[] = [];
    await fileSystems.startRemoval("home");
    await fixture.until(
      fileSystems.finishRemoval(record, { onProgress: (each) => reports.push(each) }),
    );
    expect(listObjects(fixture)).toEqual(kept);
    expect(reports.at(-1)).toEqual({ deletedCount: before.length - kept.length, fraction: 1 });
    expect(cluster.blocklist.size).toBe(0);
    expect(await first.member.exports?.findById(record.id)).toBeUndefined();
  });

  test("fences a server that does not respond", async () => {
    const { fixture, fileSystems, cluster, first } = await startServing();
    const clients = await fixture.readClients();
    // The fake cluster checks its blocklist before a pause, so the checkpoint has to finish first.
    await fixture.advanceClock(6_000);
    void first.objects.pauseAfter(0);
    const record = await fileSystems.startRemoval("home");
    await fixture.until(fileSystems.finishRemoval(record));
    expect([...cluster.blocklist]).toEqual(clients);
    await fixture.advanceClock(10_000);
    first.objects.resume();
    await fixture.advanceClock(10_000);
    expect(listObjects(fixture)).toEqual(["catalog"]);
  });

  test("works after the data pool was deleted", async () => {
    const { fixture, fileSystems, cluster, first } = await startServing();
    fixture.deletedPools.add(DATA_POOL);
    await expectRejection(fixture.open(first), "IO", "was deleted");
    await fixture.until(fileSystems.finishRemoval(await fileSystems.startRemoval("home")));
    expect(cluster.objects.namesIn(INDEX_POOL)).toEqual(["catalog"]);
  });

  test("is finished by the server after an interruption, and spares a successor", async () => {
    const { fixture, fileSystems, first } = await startServing();
    const record = await fileSystems.startRemoval("home");
    const abort = new AbortController();
    const options = { signal: abort.signal, onProgress: () => abort.abort() };
    await expect(fixture.until(fileSystems.finishRemoval(record, options))).rejects.toThrow(
      "abort",
    );
    await expectRejection(fileSystems.create("home"), "BUSY", "kelp fs rm home");
    await fixture.advanceClock(RESUME_REMOVAL_MS + 2_000);
    expect(listObjects(fixture)).toEqual(["catalog"]);
    await fileSystems.create("home");
    await fileSystems.finishRemoval(record);
    await fixture.writeFile(first);
  });
});
