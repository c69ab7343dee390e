/** The Hosts page: the servers, their disks and the gateways. */
import { Plus, Unplug } from "lucide";
import type { DiskView, HostView } from "../../../admin/view/schemas.ts";
import { formatBytes, formatPercent } from "../../../cluster/base/format.ts";
import type { OsdDfRow } from "../../../cluster/message/query.ts";
import { session } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { useApi, usePolling } from "../../client/use-query.ts";
import { Button, Copyable } from "../../ui/controls.tsx";
import {
  Badge,
  Card,
  type Column,
  Empty,
  Loaded,
  Meter,
  Page,
  Stat,
  Table,
  type Tone,
} from "../../ui/layout.tsx";
import { Pager, usePaging } from "../../ui/pager.tsx";
import { toneOfUsage } from "../../ui/quota.tsx";
import { OsdMenu, openAddDialog } from "./osd-actions.tsx";
import { UsableSpace } from "./usable-space.tsx";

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
    title: "OSDs up",
    kind: "number",
    cell: ({ upOsdCount, osds }) => `${upOsdCount} of ${osds.length}`,
  },
  { title: "Data", kind: "number", cell: ({ dataBytes }) => formatBytes(dataBytes) },
];

const hasProblem = ({ state }: DiskView): boolean => state !== "ok" && state !== "unknown";

const DISK_COLUMNS: Column<OsdDfRow & { disks: DiskView[] }>[] = [
  { title: "OSD", cell: ({ osd }) => `osd.${osd}` },
  { title: "Host", cell: ({ host }) => host },
  {
    title: "State",
    cell: ({ isUp, reweight }) => (
      <div class="row">
        <Badge tone={isUp ? "good" : "bad"}>{isUp ? "up" : "down"}</Badge>
        {reweight === 0 && <Badge>out</Badge>}
      </div>
    ),
  },
  {
    title: "Disk",
    cell: ({ disks }) => disks.map((disk) => <DiskIdentity key={disk.role} disk={disk} />),
  },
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
  { title: "Actions", kind: "actions", cell: (row) => <OsdMenu row={row} /> },
];

function DiskIdentity({ disk }: { disk: DiskView }) {
  const { role, path, state, smart, isSystemDisk, drives } = disk;
  return (
    <div>
      <div class="row">
        {role === "metadata" && "Metadata:"}
        {path ? <code>{path}</code> : <span class="muted">unknown</span>}
        {hasProblem(disk) && <Badge tone={state === "failing" ? "warning" : "bad"}>{state}</Badge>}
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
      {formatPercent(fraction)} of {formatBytes(totalBytes)}
      <Meter label={label} fraction={fraction} tone={toneOfUsage(fraction)} />
    </>
  );
}

export function HostsPage() {
  const osds = useStore(live.osds)?.rows ?? [];
  const upCount = osds.filter(({ isUp }) => isUp).length;
  const version = `${usePolling(POLL_INTERVAL_MS)} ${upCount}`;
  const hosts = useApi("GET /hosts", {}, version);
  const gateways = useApi("GET /s3/gateways", {}, version);
  const { data: disks = [] } = useApi("GET /disks", {}, version);
  return (
    <Page
      title="Hosts"
      description={
        <>
          To add, drain or remove a host, see <code>kelp host --help</code>.
        </>
      }
    >
      <div class="stats">
        <UsableSpace />
        <Stat label="Disks in service" value={`${upCount} of ${osds.length}`}>
          {disks.some(hasProblem) && `${disks.filter(hasProblem).length} with problems`}
        </Stat>
      </div>
      <Card>
        <Loaded query={hosts}>
          {(rows) => (
            <Table label="Hosts" columns={HOST_COLUMNS} rows={rows} keyOf={({ name }) => name} />
          )}
        </Loaded>
      </Card>
      <DisksCard osds={osds} disks={disks} />
      <Card title="Gateways" description="Each one serves all buckets.">
        <Loaded query={gateways}>
          {(rows) =>
            rows.length === 0 ? (
              <Empty icon={Unplug} title="No gateway is running" />
            ) : (
              <div class="row">
                {rows.map(({ name, url }) => (
                  <Copyable key={name} text={url} label={`Copy ${url}`} />
                ))}
              </div>
            )
          }
        </Loaded>
      </Card>
    </Page>
  );
}

/** Lists the disks with problems first. */
function DisksCard({ osds, disks }: { osds: readonly OsdDfRow[]; disks: readonly DiskView[] }) {
  const paging = usePaging<number>();
  const start = paging.cursor ?? 0;
  const end = start + DISKS_PER_PAGE;
  const troubled = new Set(disks.filter(hasProblem).map(({ osd }) => osd));
  const rows = osds
    .toSorted((left, right) => Number(troubled.has(right.osd)) - Number(troubled.has(left.osd)))
    .slice(start, end)
    .map((row) => ({ ...row, disks: disks.filter(({ osd }) => osd === row.osd) }));
  const actions = useStore(session)?.canManageOsds && (
    <Button icon={Plus} onClick={openAddDialog}>
      Add OSD
    </Button>
  );
  return (
    <>
      <Card title="Disks" description="Each OSD stores data on one disk." actions={actions}>
        <Table label="Disks" columns={DISK_COLUMNS} rows={rows} keyOf={({ osd }) => osd} />
      </Card>
      <Pager paging={paging} next={end < osds.length ? end : undefined} />
    </>
  );
}
