/** The second tab of the Cluster page: the servers, their disks and the monitors. */

import { Plus } from "lucide";
import { useEffect } from "preact/hooks";
import type { DiskView, HostView } from "../../../admin/view/schemas.ts";
import { formatBytes, formatPercent } from "../../../cluster/base/format.ts";
import type { OsdDfRow } from "../../../cluster/message/query.ts";
import { session } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { refreshListings, useApiListing, usePolledListings } from "../../client/use-listing.ts";
import { Button, ChangeButton } from "../../ui/controls.tsx";
import { Badge, Card, type Column, Loaded, Meter, Table, type Tone } from "../../ui/layout.tsx";
import { openDialog } from "../../ui/overlays.tsx";
import { Pager, usePaging } from "../../ui/pager.tsx";
import { toneOfUsage } from "../../ui/quota.tsx";
import { AddHostDialog } from "./add-host.tsx";
import { HostMenu } from "./maintenance.tsx";
import { MonitorsCard } from "./monitors.tsx";
import { OsdMenu, openAddDialog } from "./osd-actions.tsx";

/** Listing the hosts queries every agent. */
const POLL_INTERVAL_MS = 10_000;
const DISKS_PER_PAGE = 50;
const HOST_TONES: Readonly<Record<string, Tone>> = { up: "good", degraded: "warning", down: "bad" };

const HOST_COLUMNS: Column<HostView>[] = [
  { title: "Host", cell: ({ name }) => name },
  {
    title: "State",
    cell: ({ state, failedDaemons }) => (
      <div class="row">
        <Badge tone={HOST_TONES[state] ?? "moving"}>{state}</Badge>
        {failedDaemons.map((name) => (
          <Badge key={name} tone="bad">
            {name} is down
          </Badge>
        ))}
      </div>
    ),
  },
  {
    title: "Address",
    kind: "secondary",
    cell: ({ addresses, floatingAddress }) =>
      [...addresses, ...(floatingAddress ? [`${floatingAddress} (floating)`] : [])].join(", "),
  },
  {
    title: "Services",
    kind: "secondary",
    cell: ({ monitors, servers }) =>
      [...new Set([...monitors.map(() => "monitor"), ...servers])].join(", "),
  },
  {
    title: "Disks up",
    kind: "number",
    cell: ({ upOsdCount, osds }) => `${upOsdCount} of ${osds.length}`,
  },
  { title: "Data", kind: "number secondary", cell: ({ dataBytes }) => formatBytes(dataBytes) },
  { title: "Actions", kind: "actions", cell: (host) => <HostMenu host={host} /> },
];

const hasProblem = ({ state }: DiskView): boolean => state !== "ok" && state !== "unknown";

const DISK_COLUMNS: Column<OsdDfRow & { disks: DiskView[] }>[] = [
  { title: "Host", cell: ({ host }) => host },
  {
    title: "Disk",
    cell: ({ disks }) => disks.map((disk) => <DiskIdentity key={disk.role} disk={disk} />),
  },
  {
    title: "State",
    cell: ({ isUp, reweight }) => (
      <div class="row">
        <Badge tone={isUp ? "good" : "bad"}>{isUp ? "up" : "down"}</Badge>
        {reweight === 0 && <Badge>out</Badge>}
      </div>
    ),
  },
  { title: "OSD", kind: "secondary", cell: ({ osd }) => `osd.${osd}` },
  { title: "Class", kind: "secondary", cell: ({ deviceClass }) => deviceClass },
  {
    title: "Used",
    cell: ({ osd, isHeard, usedBytes, totalBytes, metadata }) =>
      isHeard ? (
        <div class="field">
          <DiskUsage label={`Disk usage of osd.${osd}`} {...{ usedBytes, totalBytes }} />
          {metadata && (
            <DiskUsage label={`Metadata usage of osd.${osd}`} prefix="Metadata: " {...metadata} />
          )}
        </div>
      ) : (
        <span class="muted">unknown</span>
      ),
  },
  {
    title: "Actions",
    kind: "actions",
    cell: (row) => <OsdMenu row={row} path={row.disks.find(({ role }) => role === "data")?.path} />,
  },
];

function DiskIdentity({ disk }: { disk: DiskView }) {
  const { role, path, state, smart, isSystemDisk, isSlow, drives } = disk;
  return (
    <div class="cluster-disk">
      <div class="row">
        {role === "metadata" && "Metadata:"}
        {path ? <code>{path}</code> : <span class="muted">unknown path</span>}
        {hasProblem(disk) && <Badge tone={state === "failing" ? "warning" : "bad"}>{state}</Badge>}
        {isSlow && <Badge tone="warning">slow</Badge>}
        {isSystemDisk && role === "data" && <Badge tone="warning">system disk</Badge>}
      </div>
      {drives.map(({ device, model, serial }) => (
        <div key={device} class="muted">
          {[device, model, serial && `serial ${serial}`].filter(Boolean).join(", ")}
        </div>
      ))}
      {smart && <div class="muted">SMART: {smart}</div>}
    </div>
  );
}

function DiskUsage(props: NonNullable<OsdDfRow["metadata"]> & { label: string; prefix?: string }) {
  const { label, prefix, usedBytes, totalBytes } = props;
  const fraction = totalBytes && usedBytes / totalBytes;
  return (
    <>
      {prefix}
      <span>
        {formatPercent(fraction)} <small class="secondary">of {formatBytes(totalBytes)}</small>
      </span>
      <Meter label={label} fraction={fraction} tone={toneOfUsage(fraction)} />
    </>
  );
}

export function Hosts() {
  const osds = useStore(live.osds)?.rows ?? [];
  usePolledListings(POLL_INTERVAL_MS);
  const hosts = useApiListing("GET /hosts", {});
  const disks = useApiListing("GET /disks", {});
  useEffect(refreshListings, [osds.filter(({ isUp }) => isUp).length]);
  const add = () => openDialog((close) => <AddHostDialog onClose={close} />);
  const actions = (
    <ChangeButton icon={Plus} onClick={add}>
      Add host
    </ChangeButton>
  );
  return (
    <>
      <Card title="Hosts" actions={actions}>
        <Loaded query={hosts}>
          {(rows) => (
            <Table label="Hosts" columns={HOST_COLUMNS} rows={rows} keyOf={({ name }) => name} />
          )}
        </Loaded>
      </Card>
      <DisksCard osds={osds} disks={disks.data ?? []} />
      <MonitorsCard />
    </>
  );
}

/** Lists the disks with problems first, and the others by host. */
function DisksCard({ osds, disks }: { osds: readonly OsdDfRow[]; disks: readonly DiskView[] }) {
  const paging = usePaging<number>();
  const start = paging.cursor ?? 0;
  const end = start + DISKS_PER_PAGE;
  const troubled = new Set(
    disks.filter((disk) => hasProblem(disk) || disk.isSlow).map(({ osd }) => osd),
  );
  const rank = ({ osd, isUp }: OsdDfRow) => (troubled.has(osd) || !isUp ? 0 : 1);
  const { compare } = new Intl.Collator("en", { numeric: true });
  const rows = osds
    .toSorted((left, right) => rank(left) - rank(right) || compare(left.host, right.host))
    .slice(start, end)
    .map((row) => ({ ...row, disks: disks.filter(({ osd }) => osd === row.osd) }));
  const actions = useStore(session)?.canManageOsds && (
    <Button icon={Plus} onClick={openAddDialog}>
      Add disk
    </Button>
  );
  return (
    <>
      <Card title="Disks" description="Each is served by one OSD." actions={actions}>
        <Table label="Disks" columns={DISK_COLUMNS} rows={rows} keyOf={({ osd }) => osd} />
      </Card>
      <Pager paging={paging} next={end < osds.length ? end : undefined} />
    </>
  );
}
