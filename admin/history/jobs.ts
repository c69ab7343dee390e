/** Starts the snapshot schedules in the active controller. Their libraries load on first use. */
import { volumeRecord } from "../../block/volume/record.ts";
import type { ConnectionOptions } from "../../client/service-connection.ts";
import type { ServiceRole } from "../../cluster/coordination/paths.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import type { LeaderJobContext } from "../../controller/daemon/controller-process.ts";
import { fileSystemRecord } from "../../fs/catalog/record.ts";
import type { CatalogCopier } from "../recovery/catalog-copier.ts";
import { type HistoryAdapter, HistoryScheduler, type ScheduledKind } from "./scheduler.ts";

const POLL_MS = 2_000;

interface Kind extends Omit<ScheduledKind, "open"> {
  open(options: ConnectionOptions): Promise<HistoryAdapter>;
}

const KINDS: Partial<Record<ServiceRole, Kind>> = {
  nbd: {
    name: "volume",
    noun: "volume",
    parse(value) {
      const volume = tryDecode(volumeRecord, value);
      if (!volume?.historyMs) return undefined;
      return { name: volume.name, id: volume.id, periodMs: volume.historyMs, pools: [volume.pool] };
    },
    async open(options) {
      const { BlockConnection } = await import("../../block/connect/connect.ts");
      const { maintainVolume } = await import("./volume-schedule.ts");
      const connection = new BlockConnection(options);
      const { volumes, fencing } = connection;
      return { connection, maintain: (...run) => maintainVolume(volumes, fencing.clock, ...run) };
    },
  },
  nfs: {
    name: "fs",
    noun: "file system",
    parse(value) {
      const record = tryDecode(fileSystemRecord, value);
      if (record?.historyMs === undefined) return undefined;
      const { name, id, historyMs, dataPool, metadataPool } = record;
      return { name, id, periodMs: historyMs, pools: [dataPool, metadataPool] };
    },
    open: async (options) => (await import("./file-timeline.ts")).openFileAdapter(options),
  },
};

export function startHistory(
  context: LeaderJobContext,
  role: ServiceRole,
  copier: CatalogCopier,
  signal: AbortSignal,
): void {
  const { client: zookeeper, jobs, name: label, keyring, log, fail } = context;
  const kind = KINDS[role];
  if (kind === undefined) return;
  const open = async () => {
    const { processIo } = await import("../../client/service-connection.ts");
    const io = processIo({ keyring, log, fail });
    return await kind.open({ zookeeper, io, log, label, fail });
  };
  const scheduler = new HistoryScheduler({ ...kind, open }, zookeeper);
  const run = () => scheduler.update(copier.backup, signal);
  jobs.start({ name: `${kind.noun} history`, deletesData: false, intervalMs: POLL_MS, run });
  signal.addEventListener("abort", () => scheduler.stop());
}
