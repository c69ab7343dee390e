/** The controller's schedule for volumes, on a cluster from `kelp up`. */
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { openVolumeHistory } from "../../../admin/history/volumes.ts";
import { timelineOf } from "../../../block/volume/history.ts";
import { withVolumes } from "../../../cli/commands/volume/session.ts";
import { joinParts } from "../../block/volume/memory-cluster.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const POLL = { timeout: 150_000, interval: 500 };
const RANGE = { offset: 0, length: 4_096 };
const dir = useTemporaryDirectory(beforeAll);

async function kelp(line: string) {
  const { out, err, exitCode } = await runInProcess([...line.split(" "), "--dir", dir, "--json"]);
  expect(exitCode, err).toBe(0);
  return JSON.parse(out);
}

test("a zeroed and removed volume can be restored, and its space returns", async () => {
  const up = spawnKelp(["up", "--dir", dir, "--port", "0", "--monitors", "1", "--osds", "1"]);
  onTestFinished(async () => void (await up.kill("SIGINT")), POLL.timeout);
  await up.waitForLine(/Ready/);
  await kelp("config set global default-history 1h");
  expect(await kelp("volume create a --size 8M")).toMatchObject({ historyMs: 3_600_000 });
  await withVolumes({ dir }, async ({ volumes }, context) => {
    const history = await openVolumeHistory(context);
    const data = Buffer.alloc(RANGE.length, "kelp");
    const disk = await volumes.attach({ name: "a" });
    await disk.write(0, data);
    const read = () => volumes.catalog.require({ name: "a" });
    await expect.poll(async () => (await read()).emptyLayer, POLL).toBeDefined();
    const atMs = timelineOf(await read()).points.at(-1)?.atMs ?? 0;
    await disk.writeZeroes(RANGE);
    await disk.close();
    expect(await kelp("volume info a")).toMatchObject({ snapshots: [] });
    expect(await kelp("df --volumes")).toMatchObject([{ historyBytes: RANGE.length }]);
    await kelp("volume rm a --yes");
    expect(await kelp("volume ls")).toEqual([]);

    const target = { name: "a", path: "" };
    await history.restore({ ...target, atMs, deletesNewer: false, isDryRun: false });
    await history.purge(target, Infinity);
    const restored = await volumes.attach({ name: "a" });
    expect(joinParts(await restored.read(RANGE))).toEqual(data);
    await restored.close();
    await history.setPeriod("a", 30_000, () => {});
  });
  await kelp("volume rm a --yes");
  await expect.poll(() => kelp("df --volumes"), { ...POLL, interval: 3_000 }).toEqual([]);
}, 400_000);
