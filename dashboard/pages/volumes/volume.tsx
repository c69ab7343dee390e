/** One volume: its properties, usage, snapshots, attachments and grants. */
import { Camera, CopyPlus, RefreshCw, Trash2, Undo2 } from "lucide";
import type { ComponentType } from "preact";
import { formatSize, SIZE_LABELS, splitVolumeUsage } from "../../../admin/view/space.ts";
import type { VolumeDetail, VolumeUsage } from "../../../admin/view/volume-schemas.ts";
import { formatBytes, formatRateLimit } from "../../../cluster/base/format.ts";
import { RequestError, request } from "../../client/api.ts";
import { linkTo } from "../../client/route.ts";
import { useApiListing } from "../../client/use-listing.ts";
import { type Query, useQuery } from "../../client/use-query.ts";
import { Button, ChangeButton, Copyable, Menu } from "../../ui/controls.tsx";
import {
  Badge,
  Card,
  type Column,
  Facts,
  Loaded,
  Notice,
  Page,
  Table,
  Time,
} from "../../ui/layout.tsx";
import { openDialog } from "../../ui/overlays.tsx";
import { UsageMeter } from "../../ui/quota.tsx";
import { HistoryButton } from "../buckets/history.tsx";
import { GrantDialog, RevokeNbdDialog } from "./grant-dialogs.tsx";
import {
  CloneDialog,
  RateLimitDialog,
  RemoveSnapshotDialog,
  ResizeDialog,
  RevokeDialog,
  RollbackDialog,
  SnapshotDialog,
  type SnapshotDialogProps,
} from "./volume-dialogs.tsx";
import { opener, resumeWork, VolumeLink, VolumeMenu, VolumeState } from "./volume-parts.tsx";

interface VolumeProps {
  readonly volume: VolumeDetail;
}

const MAX_SHOWN_CLONES = 3;
const NONE = <span class="muted">None</span>;

export function VolumeDetailPage({ name }: { name: string }) {
  const query = useApiListing("GET /volumes/:volume", { volume: name });
  const isGone = query.error instanceof RequestError && query.error.code === "NOT_FOUND";
  const volume = isGone ? undefined : query.data;
  return (
    <Page
      title={name}
      description={<a href={linkTo("volumes")}>All volumes</a>}
      actions={
        volume && (
          <>
            <HistoryButton kind="volume" name={name} />
            <VolumeMenu volume={volume} />
          </>
        )
      }
    >
      <Loaded query={{ ...query, data: volume }}>{(loaded) => <Cards volume={loaded} />}</Loaded>
    </Page>
  );
}

function Cards({ volume }: VolumeProps) {
  const { id, size, parent, snapshots, pendingWork, isPaused, workError } = volume;
  // Measuring reads the whole object map, so it is repeated only after a change, not on each poll.
  const version = JSON.stringify([size, parent, snapshots.map(({ name }) => name), !pendingWork]);
  const load = () => request("GET /volumes/:volume/usage", { volume: volume.name });
  const usage = useQuery(id, load, version);
  return (
    <>
      {isPaused && (
        <Notice
          tone="warning"
          action={<ChangeButton onClick={() => resumeWork(volume)}>Resume</ChangeButton>}
        >
          The pending work of this volume is paused{workError ? `: ${workError}` : "."}
        </Notice>
      )}
      <div class="columns">
        <PropertiesCard volume={volume} />
        <UsageCard volume={volume} usage={usage} />
      </div>
      <SnapshotsCard volume={volume} usage={usage.data} />
      <div class="columns">
        <ConnectionsCard volume={volume} />
        <GrantsCard volume={volume} />
      </div>
    </>
  );
}

function PropertiesCard({ volume }: VolumeProps) {
  const { size, objectSize, pool, createdMs, rateLimit } = volume;
  return (
    <Card
      title="Properties"
      actions={
        <>
          <ChangeButton onClick={opener(RateLimitDialog, volume)}>Edit rate limit</ChangeButton>
          <ChangeButton onClick={opener(ResizeDialog, volume)}>Resize</ChangeButton>
        </>
      }
    >
      <Facts
        rows={[
          ["State", <VolumeState key="state" volume={volume} />],
          ["Size", formatBytes(size)],
          ["Rate limit", rateLimit ? formatRateLimit(rateLimit) : NONE],
          ["Parent", <Parent key="parent" volume={volume} />],
          ["Pool", pool],
          ["Provisioner", volume.owner ?? NONE],
          ["Object size", formatBytes(objectSize)],
          ["Created", <Time key="created" ms={createdMs} />],
        ]}
      />
    </Card>
  );
}

function Parent({ volume: { parent, isParentRemoved } }: VolumeProps) {
  if (parent === undefined) return NONE;
  return isParentRemoved ? (
    <span class="volumes-name">{parent} (removed)</span>
  ) : (
    <VolumeLink spec={parent} />
  );
}

function UsageCard({ volume, usage }: VolumeProps & { usage: Query<VolumeUsage> }) {
  const again = (
    <Button kind="quiet" icon={RefreshCw} label="Measure again" onClick={usage.reload} />
  );
  return (
    <Card title="Usage" actions={again}>
      <Loaded query={usage}>
        {(measured) => <UsageFigures volume={volume} usage={measured} />}
      </Loaded>
      <p class="muted">
        Counted in whole objects, before replication.
        {volume.parent !== undefined &&
          " Data that is shared with the parent counts for the parent."}
      </p>
    </Card>
  );
}

function UsageFigures({ volume, usage }: VolumeProps & { usage: VolumeUsage }) {
  const { retainedBytes, removedAncestors } = usage;
  const sizes = splitVolumeUsage(usage);
  const names = ["snapshotBytes", "historyBytes", "totalBytes"] as const;
  return (
    <>
      <UsageMeter
        label={SIZE_LABELS.liveBytes}
        used={Math.min(sizes.liveBytes, volume.size)}
        limit={volume.size}
        format={formatBytes}
      />
      <Facts rows={names.map((name) => [SIZE_LABELS[name], formatSize(sizes[name], true)])} />
      {retainedBytes > 0 && (
        <span>Snapshots include {formatBytes(retainedBytes)} that is kept for clones.</span>
      )}
      {removedAncestors.map(({ name, totalBytes }, index) => (
        <span key={index} class="volumes-name">
          Kept from removed volume {name}: <strong>{formatBytes(totalBytes)}</strong>
        </span>
      ))}
    </>
  );
}

function SnapshotsCard({ volume, usage }: VolumeProps & { usage: VolumeUsage | undefined }) {
  const open = (Dialog: ComponentType<SnapshotDialogProps>, snapshot: string) => () =>
    openDialog((close) => <Dialog volume={volume} snapshot={snapshot} onClose={close} />);
  const formatExclusive = (name: string) => {
    const view = usage?.views.find(({ snapshot }) => snapshot === name);
    return view === undefined ? <span class="muted">…</span> : formatBytes(view.exclusiveBytes);
  };
  const columns: Column<VolumeDetail["snapshots"][number]>[] = [
    { title: "Name", cell: ({ name }) => <span class="volumes-name">{name}</span> },
    { title: "Size", kind: "number secondary", cell: ({ size }) => formatBytes(size) },
    { title: "Exclusive", kind: "number", cell: ({ name }) => formatExclusive(name) },
    { title: "Clones", kind: "secondary", cell: ({ clones }) => <Clones names={clones} /> },
    { title: "Created", kind: "secondary", cell: ({ createdMs }) => <Time ms={createdMs} /> },
    {
      title: "Actions",
      kind: "actions",
      cell: ({ name }) => (
        <Menu
          label={`Actions for ${volume.name}@${name}`}
          items={[
            { label: "Clone", icon: CopyPlus, onSelect: open(CloneDialog, name) },
            { label: "Roll back", icon: Undo2, onSelect: open(RollbackDialog, name) },
            {
              label: "Remove",
              icon: Trash2,
              isDangerous: true,
              onSelect: open(RemoveSnapshotDialog, name),
            },
          ]}
        />
      ),
    },
  ];
  const rows = volume.snapshots.toReversed();
  return (
    <Card
      title="Snapshots"
      description={rows.length > 0 && "Removing a snapshot frees its exclusive data."}
      actions={
        <ChangeButton icon={Camera} onClick={opener(SnapshotDialog, volume)}>
          Take snapshot
        </ChangeButton>
      }
    >
      {rows.length === 0 ? (
        <p class="muted">None. Take a snapshot to roll the volume back later.</p>
      ) : (
        <Table label="Snapshots" columns={columns} rows={rows} keyOf={({ name }) => name} />
      )}
    </Card>
  );
}

function Clones({ names }: { names: readonly string[] }) {
  const hiddenCount = names.length - MAX_SHOWN_CLONES;
  return (
    <span class="muted">
      {names
        .slice(0, MAX_SHOWN_CLONES)
        .map((name, index) => [index > 0 && ", ", <VolumeLink key={name} spec={name} />])}
      {hiddenCount > 0 && ` and ${hiddenCount} more`}
    </span>
  );
}

function ConnectionsCard({ volume }: VolumeProps) {
  const { urls, target, activePortal, attachments, lockHolder } = volume;
  const attachedBy = attachments.map(({ label, snapshot }, index) => (
    <div key={index}>
      {label} {snapshot !== undefined && <span class="muted">(snapshot {snapshot})</span>}
    </div>
  ));
  return (
    <Card title="Connections">
      <div class="volumes-urls">
        {urls.map((url) => (
          <Copyable key={url} text={url} label={`Copy ${url}`} />
        ))}
        {urls.length === 0 && (
          <p class="muted">
            No block server is running. Start one with <code>kelp nbd run</code>.
          </p>
        )}
      </div>
      <Facts
        rows={[
          [
            "iSCSI target",
            <span key="target" class="volumes-name">
              {target}
            </span>,
          ],
          ["Active portal", activePortal ?? NONE],
          ["Attached by", attachments.length === 0 ? NONE : attachedBy],
          ["Lock holder", lockHolder?.label ?? NONE],
        ]}
      />
    </Card>
  );
}

function GrantsCard({ volume }: VolumeProps) {
  const rows = [
    ...volume.initiators.map(({ initiator, access }) => ({
      client: initiator,
      access,
      isIscsi: true,
    })),
    ...volume.grants.map((grant) => ({ isIscsi: false, ...grant })),
  ];
  const grant = () => openDialog((close) => <GrantDialog volume={volume.name} onClose={close} />);
  const revoke = ({ client, isIscsi }: (typeof rows)[number]) =>
    openDialog((close) =>
      isIscsi ? (
        <RevokeDialog volume={volume} initiator={client} onClose={close} />
      ) : (
        <RevokeNbdDialog volume={volume.name} client={client} onClose={close} />
      ),
    );
  const columns: Column<(typeof rows)[number]>[] = [
    { title: "Client", cell: ({ client }) => <span class="volumes-name">{client}</span> },
    {
      title: "Access",
      cell: ({ access }) => <Badge>{access === "write" ? "Read and write" : "Read-only"}</Badge>,
    },
    {
      title: "Actions",
      kind: "actions",
      cell: (row) => <ChangeButton onClick={() => revoke(row)}>Revoke</ChangeButton>,
    },
  ];
  return (
    <Card
      title="Grants"
      description="iSCSI initiators, and NBD clients with TLS, need a grant."
      actions={<ChangeButton onClick={grant}>Grant access</ChangeButton>}
    >
      {rows.length > 0 && (
        <Table label="Grants" columns={columns} rows={rows} keyOf={(row) => row.client} />
      )}
    </Card>
  );
}
