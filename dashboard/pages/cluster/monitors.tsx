import { formatDuration } from "../../../cluster/base/format.ts";
import type { MonitorStatus } from "../../../cluster/message/query.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { useApiListing } from "../../client/use-listing.ts";
import { Badge, Card, type Column, Facts, Table } from "../../ui/layout.tsx";

function describeQuorum(monitors: readonly MonitorStatus[]): string {
  if (monitors.length === 0)
    return "This cluster uses Apache ZooKeeper. Check it with its own tools.";
  const majority = Math.floor(monitors.length / 2) + 1;
  const spare = monitors.filter(({ isInQuorum }) => isInQuorum).length - majority;
  if (spare < 0) return "A majority is required.";
  if (spare === 0) return "Every running monitor is needed for a majority.";
  return `A majority remains if ${spare} ${spare === 1 ? "fails" : "fail"}.`;
}

const MEMBER_COLUMNS: readonly Column<MonitorStatus>[] = [
  { title: "ZooKeeper address", cell: ({ name }) => <code>{name}</code> },
  {
    title: "Role",
    cell: ({ isInQuorum, isLeader }) => isInQuorum && (isLeader ? "Leader" : "Follower"),
  },
  {
    title: "State",
    cell: ({ isInQuorum }) =>
      isInQuorum ? <Badge tone="good">In quorum</Badge> : <Badge tone="bad">Out of quorum</Badge>,
  },
];

export function MonitorsCard() {
  const status = useStore(live.status);
  const links = useApiListing("GET /session", {}).data?.dashboards.map(({ name, url }) => (
    <p key={name}>
      <a href={url}>{new URL(url).host}</a> ({name})
    </p>
  ));
  if (status === undefined) return null;
  const { name, electedAgoMs } = status.controller;
  const rows = status.monitors.toSorted((left, right) => left.name.localeCompare(right.name));
  return (
    <Card title="Monitors" description={describeQuorum(rows)}>
      {rows.length > 0 && (
        <Table label="Monitors" columns={MEMBER_COLUMNS} rows={rows} keyOf={(row) => row.name} />
      )}
      <Facts
        rows={[
          ["Active controller", `${name}, elected ${formatDuration(electedAgoMs)} ago`],
          ["Dashboards", links],
        ]}
      />
    </Card>
  );
}
