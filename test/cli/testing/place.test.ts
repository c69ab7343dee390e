import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { localPlace } from "../../../cli/local-cluster/data-directory.ts";
import { directoryPlace, memoryPlace } from "../../../cli/testing/place.ts";

test("clusters in memory have nothing in common", async () => {
  const [one, other] = [await memoryPlace({ osds: 2 }), await memoryPlace({ osds: 2 })];
  expect(one.layout.osds).toEqual(other.layout.osds);
  expect(one.layout.id).not.toBe(other.layout.id);
  expect(one.key).not.toEqual(other.key);
});

test("a directory is one of kelp up, where other commands find the cluster", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kelp-place-"));
  try {
    const first = await directoryPlace(directory, { osds: 2 });
    first.release?.();
    const next = await directoryPlace(directory, { osds: 3 });
    next.release?.();
    const last = await directoryPlace(directory, {});
    last.release?.();
    expect(last.layout.osds).toEqual(next.layout.osds);
    expect([next.layout.id, next.key]).toEqual([first.layout.id, first.key]);
    expect(next.layout.osds.map(({ host }) => host)).toEqual(["h0", "h1", "h0"]);
    const clients = next.monitors.map(({ config }) => config.member.client);
    const addresses = clients.map(({ host, port }) => `${host}:${port}`);
    expect(addresses).toEqual([localPlace(directory)?.coordinator]);
  } finally {
    await rm(directory, { recursive: true });
  }
});
