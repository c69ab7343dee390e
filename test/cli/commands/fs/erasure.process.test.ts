/** Erasure-coded file systems on real daemons, through the CLI and the admin API. The tests run in order. */
import { randomBytes } from "node:crypto";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { withCluster } from "../../../../cli/connect/coordinator.ts";
import { readAnnouncements } from "../../../../cluster/coordination/announcements.ts";
import { apiClient, createUser } from "../../../admin/api/api-client.ts";
import { NfsClient } from "../../../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../../../harness/cluster/local-cluster.ts";
import { runInProcess } from "../../kelp-command.ts";

const MIB = 1 << 20;
const DATA = randomBytes(MIB);

const cluster = useLocalCluster("--monitors=1", "--osds=4", "--erasure=2+2", "--no-nbd");
const kelp = (line: string) => runInProcess([...line.split(" "), "--dir", cluster.info.dir]);

async function json(line: string) {
  const { out, err } = await kelp(`${line} --json`);
  return JSON.parse(out || err);
}

async function expectData(): Promise<void> {
  const client = await NfsClient.mount(cluster.info.nfs ?? "", "/home");
  onTestFinished(() => client.close());
  const data = await client.read(await client.lookup(client.root, "file"), 0, MIB);
  expect(DATA.equals(data)).toBe(true);
}

async function waitForConversion(erasureCoded: object[]): Promise<void> {
  const read = async () => {
    const entry = await json("fs info home");
    return [entry.erasureCoded, entry.convertedPercent];
  };
  await expect.poll(read).toEqual([erasureCoded, undefined]);
}

const listAnnounced = () =>
  withCluster({ dir: cluster.directory }, async ({ client }) =>
    (await readAnnouncements(client)).entries.filter(({ topic }) => topic === "protection"),
  );

beforeAll(async () => {
  await cluster.kelp("fs", "create", "home");
  const client = await NfsClient.mount(cluster.info.nfs ?? "", "/home");
  await client.write(await client.create(client.root, "file"), 0, DATA);
  client.close();
});

test("--erasure covers new file systems, unless they name another pool", async () => {
  expect(await json("fs create plain --pool filesystems")).not.toHaveProperty("erasureCoded");
  await waitForConversion([{ pool: "filesystems.data", profile: "2+2", bytes: MIB }]);
  await expectData();
});

test("an unsuitable pool is refused, and nothing changes", async () => {
  await cluster.kelp("pool", "create", "replicated");
  for (const pool of ["absent", "replicated", "gateway.data"])
    expect((await kelp(`fs set home --quota 1G --pool ${pool}`)).exitCode, pool).not.toBe(0);
  expect(await json("fs info home")).toMatchObject({ pool: "filesystems.data", maxBytes: 0 });
});

test("a less redundant pool needs the CLI, and is announced", async () => {
  await cluster.kelp("pool", "create", "weak", "--erasure=2+1");
  await createUser(cluster, "boss", "--role", "admin");
  const api = apiClient(cluster.info.admin ?? "", "boss");
  const convert = (pool: string) =>
    api.send("PATCH", "/v1/file-systems/home", JSON.stringify({ pool }), {
      "content-type": "application/json",
    });
  expect(await convert("weak")).toMatchObject({ status: 403 });
  expect(await listAnnounced()).toHaveLength(0);
  expect(await json("fs set home --pool weak")).toMatchObject({ pool: "weak" });
  expect(await listAnnounced()).toHaveLength(1);
  await waitForConversion([{ pool: "weak", profile: "2+1", bytes: MIB }]);
  await expectData();
  expect(await convert("filesystems")).toMatchObject({ status: 200 });
  await waitForConversion([]);
  await expectData();
  expect(await listAnnounced()).toHaveLength(1);
});

test("a clone has its source's pool, and a removal empties it", async () => {
  await kelp("fs set home --pool filesystems.data");
  await kelp("fs snapshot home@now");
  expect(await json("fs clone home@now copy")).toMatchObject({ pool: "filesystems.data" });
  await expect
    .poll(() => json("fs info copy"))
    .toMatchObject({ state: "active", erasureCoded: [{ bytes: MIB }] });
  expect(await kelp("check")).toMatchObject({ exitCode: 0 });
  for (const name of ["home", "copy"]) {
    await kelp(`fs set ${name} --history off --yes`);
    expect(await kelp(`fs rm ${name} --yes`)).toMatchObject({ exitCode: 0 });
  }
  expect((await kelp("object ls filesystems.data")).out).not.toContain(".data.");
});
