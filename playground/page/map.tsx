/** The cluster map: the znode that names its newest epoch, and the cause of each epoch. */
import { incPath } from "../../cluster/coordination/paths.ts";
import { useStore } from "../../dashboard/client/store.ts";
import { Causes } from "../../dashboard/pages/settings/epoch.tsx";
import { Card, type Column, Facts, Table } from "../../dashboard/ui/layout.tsx";
import type { HostState } from "../cluster/hosts.ts";
import type { EpochRow } from "../cluster/observer.ts";
import { frame } from "./cluster.ts";
import "../../dashboard/pages/settings/history.css";

const DESCRIPTION =
  "The monitors replicate a tree of znodes with Paxos. The controller writes each change of the " +
  "map into it as a new epoch, and all daemons and clients watch one znode for that.";

const COLUMNS: readonly Column<EpochRow>[] = [
  {
    title: "Epoch",
    cell: ({ epoch, peeringSince = epoch }) =>
      peeringSince < epoch ? `${peeringSince}–${epoch}` : epoch,
  },
  {
    title: "Cause",
    cell: ({ causes, peeringSince }) =>
      peeringSince === undefined ? (
        <Causes causes={causes} max={2} />
      ) : (
        <span class="muted">PGs agreed on their OSDs (up_thru and pg_temp)</span>
      ),
  },
];

export function nameLeader(hosts: readonly HostState[]): string {
  const monitors = hosts.flatMap((host) => host.monitors);
  return monitors.find(({ role }) => role === "leader")?.name ?? "none";
}

export function MapCard() {
  const { znode, epochs = [], hosts = [], topics } = useStore(frame) ?? {};
  const [newest] = epochs;
  return (
    <Card title="Cluster map" description={DESCRIPTION}>
      <Facts
        rows={[
          ["Paxos leader", nameLeader(hosts)],
          ["Controller", topics?.status?.controller.name],
          ["Watched znode", znode && <code>{`${znode.path} (version ${znode.version})`}</code>],
          ["Newest change", newest && <code>{incPath(newest.epoch)}</code>],
        ]}
      />
      <div class="playground-epochs">
        <Table label="Epochs" columns={COLUMNS} rows={epochs} keyOf={({ epoch }) => epoch} />
      </div>
    </Card>
  );
}
