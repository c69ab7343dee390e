/** `kelp cluster snapshots`: lists the snapshots of the znode tree that are stored in a pool. */
import { findSnapshotPool, SnapshotPool } from "../../../admin/recovery/snapshot-pool.ts";
import { resolveSettings } from "../../../admin/view/settings.ts";
import { formatBytes, formatTime } from "../../../cluster/base/format.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { listCentralConfig } from "../../../cluster/coordination/central-config.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { withOsds } from "../../connect/controller.ts";
import type { MapFlags } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { numberColumn, tabulate, textColumn } from "../../output/table.ts";
import { formatZxid } from "../monitor/backup.ts";

export async function listSnapshots(flags: MapFlags): Promise<void> {
  const snapshots = await withOsds(flags, async ({ zookeeper, client, map }) => {
    const entries = await listCentralConfig(zookeeper);
    const settings = resolveSettings(controllerConfig, entries, "controller");
    const pool = settings.find(({ name }) => name === "snapshot-pool")?.value;
    if (!pool) {
      const hint = "Turn them on with kelp config set controller snapshot-pool POOL.";
      throw errorWithHint("FAILED", "scheduled snapshots are off", hint);
    }
    await client.ready();
    return await new SnapshotPool(client, findSnapshotPool(map, pool)).list();
  });
  await print(flags, snapshots, (_, options) => {
    if (snapshots.length === 0) return ["no snapshots yet\n"];
    return tabulate(snapshots, options, [
      textColumn("CREATED (UTC)", (snapshot) => formatTime(snapshot.createdMs)),
      textColumn("ZXID", (snapshot) => formatZxid(snapshot.zxid)),
      numberColumn("EPOCH", (snapshot) => snapshot.mapEpoch),
      numberColumn("SIZE", (snapshot) => formatBytes(snapshot.size)),
    ]);
  });
}
