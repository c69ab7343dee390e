import { expect, test } from "vitest";
import { findLocalCluster } from "../../../agent/layout/data-directory.ts";
import { osdsOf } from "../../../agent/layout/layout.ts";
import { createMemoryStorage, openDirectoryStorage } from "../../../agent/testing/storage.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

test("in-memory clusters have distinct IDs and keys", async () => {
  const [one, other] = [
    await createMemoryStorage({ osds: 2 }),
    await createMemoryStorage({ osds: 2 }),
  ];
  expect(osdsOf(one.layout)).toEqual(osdsOf(other.layout));
  expect(one.layout.cluster).not.toBe(other.layout.cluster);
  expect(one.keyring.clusterKey).not.toEqual(other.keyring.clusterKey);
});

test("a directory uses the kelp up format, so other commands can find the cluster", async () => {
  const directory = temporaryDirectory();
  const first = await openDirectoryStorage(directory, { osds: 2 });
  first.release?.();
  const next = await openDirectoryStorage(directory, { osds: 3 });
  next.release?.();
  const last = await openDirectoryStorage(directory, {});
  last.release?.();
  expect(osdsOf(last.layout)).toEqual(osdsOf(next.layout));
  expect([next.layout.cluster, next.keyring.clusterKey]).toEqual([
    first.layout.cluster,
    first.keyring.clusterKey,
  ]);
  expect(osdsOf(next.layout).map(({ host }) => host)).toEqual(["h0", "h1", "h0"]);
  const clients = next.monitors.map(({ config }) => config.member.client);
  const addresses = clients.map(({ host, port }) => `${host}:${port}`);
  expect(addresses).toEqual([findLocalCluster(directory)?.coordinator]);
});

test("reports whether the directory already held a cluster", async () => {
  const directory = temporaryDirectory();
  for (const isReused of [false, true]) {
    const storage = await openDirectoryStorage(directory, {});
    storage.release?.();
    expect(storage.isReused).toBe(isReused);
  }
});
