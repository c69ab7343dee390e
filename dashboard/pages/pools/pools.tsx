/** The pools, with their usage and settings. */
import { Database, Pencil, Plus, Split, TextCursorInput, Trash2 } from "lucide";
import type { ComponentType } from "preact";
import type { PoolsView } from "../../../admin/view/schemas.ts";
import {
  formatBytes,
  formatCount,
  formatPercent,
  formatQuantity,
} from "../../../cluster/base/format.ts";
import { formatProfile } from "../../../cluster/erasure/profile.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { useApi, usePolling } from "../../client/use-query.ts";
import { ChangeButton, Menu } from "../../ui/controls.tsx";
import { Badge, Card, type Column, Empty, Loaded, Meter, Table } from "../../ui/layout.tsx";
import { openDialog } from "../../ui/overlays.tsx";
import { describeQuota, toneOfUsage } from "../../ui/quota.tsx";
import { useSearch } from "../../ui/search.tsx";
import {
  CreatePoolDialog,
  DeletePoolDialog,
  EditPoolDialog,
  type Pool,
  type PoolDialogProps,
  quotaOf,
  RenamePoolDialog,
  ScalePoolDialog,
} from "./pool-dialogs.tsx";
import "./pools.css";

const USAGE_INTERVAL_MS = 5_000;

export function Pools() {
  const version = `${useStore(live.status)?.epoch} ${usePolling(USAGE_INTERVAL_MS)}`;
  const query = useApi("GET /pools", {}, version);
  return <Loaded query={query}>{(view) => <PoolList {...view} />}</Loaded>;
}

const COLUMNS: readonly Column<Pool>[] = [
  { title: "Pool", cell: (pool) => <PoolName pool={pool} /> },
  { title: "Usage", cell: (pool) => <PoolUsage pool={pool} /> },
  {
    title: "Objects",
    kind: "number secondary",
    cell: ({ usage }) => usage && formatCount(usage.objects),
  },
  {
    title: "Redundancy",
    kind: "number secondary",
    cell: ({ erasure, size, minSize }) => (
      <>
        {erasure ? `Erasure ${formatProfile(erasure)}` : formatQuantity(size, "replica")}{" "}
        <small>(min {minSize})</small>
      </>
    ),
  },
  { title: "PGs", kind: "number secondary", cell: ({ pgNum }) => formatCount(pgNum) },
  { title: "Rule", kind: "secondary", cell: ({ rule }) => rule ?? <Badge tone="bad">None</Badge> },
  { title: "Quota", kind: "secondary", cell: (pool) => describeQuota(quotaOf(pool)) },
];

function PoolList({ pools }: PoolsView) {
  const { input, matches, footer } = useSearch({
    label: "Search pools",
    items: pools,
    textOf: ({ name }) => name,
  });
  const menu: Column<Pool> = {
    title: "Actions",
    kind: "actions",
    cell: (pool) => <PoolMenu pool={pool} />,
  };
  const create = () => openDialog((close) => <CreatePoolDialog onClose={close} />);
  const actions = (
    <>
      <div>{input}</div>
      <ChangeButton icon={Plus} onClick={create}>
        Create pool
      </ChangeButton>
    </>
  );
  return (
    <Card
      title="Pools"
      description="A pool sets how its data is protected and placed."
      actions={actions}
    >
      {pools.length === 0 && (
        <Empty
          icon={Database}
          title="No pools yet"
          description="Create a pool to store objects in it."
        />
      )}
      {matches.length > 0 && (
        <Table
          label="Pools"
          columns={[...COLUMNS, menu]}
          rows={matches}
          keyOf={({ pool }) => pool}
        />
      )}
      {footer}
    </Card>
  );
}

function PoolName({ pool }: { pool: Pool }) {
  const { name, application, nodelete, isQuotaFull, size, usage } = pool;
  return (
    <div class="pools-name">
      <strong>{name}</strong>
      <div class="row">
        <small>ID {pool.pool}</small>
        {application && <Badge>{application}</Badge>}
        {nodelete && <Badge tone="moving">Protected</Badge>}
        {pool.pgpNum < pool.pgNumTarget && (
          <Badge tone="moving">Splitting to {formatCount(pool.pgNumTarget)} PGs</Badge>
        )}
        {size === 1 && <Badge tone="warning">No redundancy</Badge>}
        {(usage?.degraded ?? 0) > 0 && <Badge tone="warning">Degraded</Badge>}
        {isQuotaFull && <Badge tone="bad">Quota reached</Badge>}
      </div>
    </div>
  );
}

/** The bar shows whichever limit is closer: the free space or the quota. */
function PoolUsage({ pool: { name, erasure, usage } }: { pool: Pool }) {
  if (usage === undefined) return <span class="muted">Not reported yet</span>;
  const { storedBytes, usedBytes, maxAvailBytes, usedRatio, quotaRatio = -1 } = usage;
  const ratio = Math.max(usedRatio, quotaRatio);
  const available = maxAvailBytes === undefined ? "" : `, ${formatBytes(maxAvailBytes)} available`;
  return (
    <div class="pools-usage">
      <div class="section-header">
        {formatBytes(storedBytes)}
        <small>
          {formatPercent(ratio)}
          {ratio === quotaRatio && " of quota"}
        </small>
      </div>
      <Meter label={`Usage of ${name}`} fraction={ratio} tone={toneOfUsage(ratio)} />
      <small>
        {formatBytes(usedBytes)} with {erasure ? "parity" : "replicas"}
        {available}
      </small>
    </div>
  );
}

function PoolMenu(props: Omit<PoolDialogProps, "onClose">) {
  const opener = (Dialog: ComponentType<PoolDialogProps>) => () =>
    openDialog((close) => <Dialog {...props} onClose={close} />);
  const items = [
    { label: "Edit", icon: Pencil, onSelect: opener(EditPoolDialog) },
    { label: "Placement groups", icon: Split, onSelect: opener(ScalePoolDialog) },
    !props.pool.application && {
      label: "Rename",
      icon: TextCursorInput,
      onSelect: opener(RenamePoolDialog),
    },
    { label: "Delete", icon: Trash2, isDangerous: true, onSelect: opener(DeletePoolDialog) },
  ];
  return <Menu label={`Actions for ${props.pool.name}`} items={items} />;
}
