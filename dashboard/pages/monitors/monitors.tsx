/** The monitor quorum and the active controller. `#/monitors/znodes` browses the znode tree. */
import { Network } from "lucide";
import type { SessionView } from "../../../admin/view/schemas.ts";
import { formatDuration } from "../../../cluster/base/format.ts";
import type { ClusterStatus, MonitorStatus } from "../../../cluster/message/query.ts";
import { isReadOnly } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { linkTo, route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useApi, usePolling } from "../../client/use-query.ts";
import {
  Badge,
  Card,
  type Column,
  Empty,
  Loaded,
  Loading,
  Page,
  Stat,
  Table,
  Tabs,
} from "../../ui/layout.tsx";
import { ZnodeBrowser } from "./znodes.tsx";
import "./monitors.css";

const DASHBOARDS_INTERVAL_MS = 5_000;

export function MonitorsPage() {
  const { item, query } = useStore(route);
  const isBrowsing = item === "znodes";
  const tabs = [
    { label: "Quorum", href: linkTo("monitors"), isCurrent: !isBrowsing },
    { label: "Znodes", href: linkTo("monitors", "znodes"), isCurrent: isBrowsing },
  ];
  return (
    <Page
      title="Monitors"
      description="The monitors replicate the znode tree, which holds the cluster map."
    >
      {!isReadOnly() && <Tabs label="Views" tabs={tabs} />}
      {isBrowsing ? <ZnodeBrowser path={query.get("path") || "/"} /> : <Quorum />}
    </Page>
  );
}

function Quorum() {
  const status = useStore(live.status);
  const controller = status?.controller.name;
  return (
    <>
      {status === undefined ? <Loading /> : <QuorumStats {...status} />}
      <div class="columns">
        {status && <MembersCard monitors={status.monitors} />}
        <DashboardsCard controller={controller} />
      </div>
    </>
  );
}

function QuorumStats({ monitors, controller }: ClusterStatus) {
  const count = monitors.filter(({ isInQuorum }) => isInQuorum).length;
  const leader = monitors.find(({ isLeader }) => isLeader);
  return (
    <div class="columns monitors-stats">
      {monitors.length > 0 && (
        <>
          <Stat label="In quorum" value={`${count} of ${monitors.length}`}>
            {describeMargin(count - (Math.floor(monitors.length / 2) + 1))}
          </Stat>
          <Stat label="Leader" value={leader?.name ?? "None"}>
            Orders all writes to the znode tree.
          </Stat>
        </>
      )}
      <Stat label="Active controller" value={controller.name}>
        Elected {formatDuration(controller.electedAgoMs)} ago.
      </Stat>
    </div>
  );
}

/** `spare` is the number of monitors in quorum beyond a majority. */
function describeMargin(spare: number): string {
  if (spare < 0) return "A majority is required.";
  if (spare === 0) return "Every one of them is needed for a majority.";
  return `A majority remains if ${spare} ${spare === 1 ? "fails" : "fail"}.`;
}

const MEMBER_COLUMNS: readonly Column<MonitorStatus>[] = [
  { title: "Address", cell: ({ name }) => <code>{name}</code> },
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

function MembersCard({ monitors }: Pick<ClusterStatus, "monitors">) {
  const rows = monitors.toSorted((left, right) => left.name.localeCompare(right.name));
  return (
    <Card title="Members" description="ZooKeeper clients can connect to any of these addresses.">
      {rows.length === 0 ? (
        <Empty
          icon={Network}
          title="No Kelp monitors"
          description="This cluster uses Apache ZooKeeper as its coordinator. Use ZooKeeper's tools to check its quorum."
        />
      ) : (
        <Table label="Members" columns={MEMBER_COLUMNS} rows={rows} keyOf={({ name }) => name} />
      )}
    </Card>
  );
}

function DashboardsCard({ controller }: { controller: string | undefined }) {
  const version = usePolling(DASHBOARDS_INTERVAL_MS);
  const query = useApi("GET /session", {}, version);
  const columns: Column<SessionView["dashboards"][number]>[] = [
    {
      title: "Daemon",
      cell: ({ name, url }) => (
        <div class="row">
          {name}
          {/* The controller that is embedded in mon.1 is named controller.mon.1. */}
          {(controller === name || controller === `controller.${name}`) && (
            <Badge tone="moving">Active controller</Badge>
          )}
          {new URL(url).origin === location.origin && <Badge>This page</Badge>}
        </div>
      ),
    },
    {
      title: "Address",
      cell: ({ url }) => <a href={`${url}/${linkTo("monitors")}`}>{new URL(url).host}</a>,
    },
  ];
  return (
    <Card title="Dashboards" description="If this page stops responding, open another one.">
      <Loaded query={query}>
        {({ dashboards }) => (
          <Table
            label="Dashboards"
            columns={columns}
            rows={dashboards}
            keyOf={({ name }) => name}
          />
        )}
      </Loaded>
    </Card>
  );
}
