/** NFSv4 clients and their locks. The page does not poll, because each listing searches for paths. */
import { Monitor, RefreshCw } from "lucide";
import type { NfsClientEntry, NfsClientList } from "../../../admin/view/file-system-schemas.ts";
import { describeOmissions, type LockRow, listLockRows } from "../../../admin/view/nfs-clients.ts";
import { formatCount, formatDuration } from "../../../cluster/base/format.ts";
import { linkTo } from "../../client/route.ts";
import { refreshListings, useApiListing } from "../../client/use-listing.ts";
import { Button, ChangeButton } from "../../ui/controls.tsx";
import { change } from "../../ui/forms.tsx";
import { Badge, Card, type Column, Empty, Loaded, Notice, Page, Table } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";
import "./clients.css";

const STATUS_BADGES = {
  active: <Badge tone="good">Active</Badge>,
  reclaiming: <Badge tone="moving">Reclaiming</Badge>,
  unresponsive: <Badge tone="warning">Unresponsive</Badge>,
  expiring: <Badge tone="bad">Expiring</Badge>,
};

export const linkToClients = (fileSystem?: string) =>
  linkTo("file-systems", "clients", { fileSystem });

export function ClientsPage({ fileSystem }: { fileSystem: string | null }) {
  const query = useApiListing("GET /nfs-clients", { fileSystem: fileSystem || undefined });
  return (
    <Page
      title={fileSystem ? `Clients of ${fileSystem}` : "NFS clients"}
      description={<a href={linkTo("file-systems")}>All file systems</a>}
      actions={
        <Button icon={RefreshCw} onClick={refreshListings}>
          Refresh
        </Button>
      }
    >
      <Loaded query={query}>{(listing) => <Listing listing={listing} />}</Loaded>
    </Page>
  );
}

function Listing({ listing }: { listing: NfsClientList }) {
  const { clients, problems } = listing;
  const locks = listLockRows(listing).map((row, index) => ({ index, ...row }));
  return (
    <>
      {problems.length > 0 && (
        <Notice tone="warning">Cannot list all clients: {problems.join("; ")}.</Notice>
      )}
      {clients.length + problems.length === 0 && (
        <Card>
          <Empty
            icon={Monitor}
            title="No clients"
            description="A client appears when it opens a file. NFSv3 clients are not listed."
          />
        </Card>
      )}
      {clients.length > 0 && (
        <Card>
          <Table label="Clients" columns={CLIENT_COLUMNS} rows={clients} keyOf={({ id }) => id} />
        </Card>
      )}
      {locks.length > 0 && (
        <Card title="Locks">
          <Table label="Locks" columns={LOCK_COLUMNS} rows={locks} keyOf={({ index }) => index} />
        </Card>
      )}
      {describeOmissions(listing).map((note) => (
        <p key={note} class="muted">
          {note}
        </p>
      ))}
    </>
  );
}

function describeClient({ address, name }: NfsClientEntry) {
  return (
    <>
      {address}
      <p class="muted clients-name">{name}</p>
    </>
  );
}

const CLIENT_COLUMNS: readonly Column<NfsClientEntry>[] = [
  { title: "Client", cell: describeClient },
  { title: "File systems", kind: "secondary", cell: ({ fileSystems }) => fileSystems.join(", ") },
  { title: "Status", cell: ({ status }) => STATUS_BADGES[status] },
  { title: "Idle", kind: "number secondary", cell: ({ idleMs }) => formatDuration(idleMs) },
  { title: "Opens", kind: "number secondary", cell: ({ openCount }) => formatCount(openCount) },
  { title: "Locks", kind: "number secondary", cell: ({ lockCount }) => formatCount(lockCount) },
  {
    title: "Actions",
    kind: "actions",
    cell: (client) => (
      <ChangeButton
        onClick={() => openDialog((close) => <EvictDialog client={client} onClose={close} />)}
      >
        Evict
      </ChangeButton>
    ),
  },
];

const LOCK_COLUMNS: readonly Column<LockRow & { index: number }>[] = [
  { title: "File", cell: ({ file }) => <p class="clients-name">{file}</p> },
  { title: "Type", cell: ({ type }) => type },
  { title: "Bytes", kind: "secondary", cell: ({ bytes }) => bytes },
  { title: "Client", cell: ({ client }) => describeClient(client) },
];

function EvictDialog({ client, onClose }: { client: NfsClientEntry; onClose: () => void }) {
  const { id, address } = client;
  return (
    <FormDialog
      title={`Evict ${address}`}
      submitLabel="Evict client"
      isDangerous
      onSubmit={() => change(`Evicted ${address}.`, "DELETE /nfs-clients/:id", { id })}
      onClose={onClose}
    >
      <Notice tone="warning">
        This releases the locks of client <code>{id}</code> in all file systems. Its programs get
        I/O errors on the files that they had locked, and their cached writes are lost.
      </Notice>
      <p class="muted">
        The client can still use its mounts. To prevent that, remove its address in the file
        system's settings.
      </p>
    </FormDialog>
  );
}
