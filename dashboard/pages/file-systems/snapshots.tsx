/** The snapshots of a file system, and the files in them. */
import { Camera, Download } from "lucide";
import { formatRequest } from "../../../admin/api/requests.ts";
import type { ListedFile, SnapshotEntry } from "../../../admin/view/file-system-schemas.ts";
import { formatBytes } from "../../../cluster/base/format.ts";
import { isReadOnly, request } from "../../client/api.ts";
import { linkTo } from "../../client/route.ts";
import { useApiListing } from "../../client/use-listing.ts";
import { Button, ChangeButton } from "../../ui/controls.tsx";
import { ConfirmButton, change, useNameField } from "../../ui/forms.tsx";
import { Card, type Column, Empty, Loaded, Page, Table, Time } from "../../ui/layout.tsx";
import { FormDialog, openDialog, showError } from "../../ui/overlays.tsx";
import { Pager, usePaging } from "../../ui/pager.tsx";

const SNAPSHOTS = "/file-systems/:name/snapshots";

type FilePath = Readonly<Record<"name" | "snapshot" | "path", string>>;

export const linkToSnapshots = (to: Partial<FilePath>) => linkTo("file-systems", "snapshots", to);

export function SnapshotsPage({ query }: { query: URLSearchParams }) {
  const { name = "", snapshot, path = "" } = Object.fromEntries(query);
  return snapshot ? <Directory {...{ name, snapshot, path }} /> : <SnapshotList name={name} />;
}

function SnapshotList({ name }: { name: string }) {
  const query = useApiListing(`GET ${SNAPSHOTS}`, { name });
  const take = () => openDialog((close) => <SnapshotDialog name={name} onClose={close} />);
  const remove = (snapshot: string) =>
    change(`Removed ${name}@${snapshot}.`, `DELETE ${SNAPSHOTS}/:snapshot`, { name, snapshot });
  const renderName = ({ name: snapshot }: SnapshotEntry) =>
    isReadOnly() ? snapshot : <a href={linkToSnapshots({ name, snapshot })}>{snapshot}</a>;
  const renderActions = (row: SnapshotEntry) => (
    <ConfirmButton label="Remove" onConfirm={() => remove(row.name)}>
      The data that only snapshot {row.name} contains will be lost. This cannot be undone.
    </ConfirmButton>
  );
  const columns: Column<SnapshotEntry>[] = [
    { title: "Name", cell: (row) => <p class="clients-name">{renderName(row)}</p> },
    { title: "Created", cell: (row) => <Time ms={row.createdMs} /> },
    { title: "Size", kind: "number secondary", cell: (row) => formatBytes(row.bytes) },
    { title: "Actions", kind: "actions", cell: renderActions },
  ];
  const empty = <Empty icon={Camera} title="No snapshots yet" />;
  const renderList = (rows: readonly SnapshotEntry[]) => (
    <Table label="Snapshots" columns={columns} rows={rows} keyOf={(row) => row.name} />
  );
  return (
    <Page
      title={`Snapshots of ${name}`}
      description={<a href={linkTo("file-systems")}>All file systems</a>}
      actions={
        <ChangeButton kind="primary" icon={Camera} onClick={take}>
          Take snapshot
        </ChangeButton>
      }
    >
      <Loaded query={query}>{(rows) => <Card>{rows[0] ? renderList(rows) : empty}</Card>}</Loaded>
    </Page>
  );
}

function SnapshotDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const { field, name: snapshot } = useNameField();
  const take = () => change(`Created ${snapshot}.`, `POST ${SNAPSHOTS}`, { name, snapshot });
  return (
    <FormDialog title="New snapshot" submitLabel="Take snapshot" onSubmit={take} onClose={onClose}>
      {field}
      <p class="muted">Users find it in the hidden .snapshot folder of every directory.</p>
    </FormDialog>
  );
}

function Directory({ name, snapshot, path }: FilePath) {
  const paging = usePaging<string>(`${name}@${snapshot}${path}`);
  const input = { name, snapshot, path, after: paging.cursor };
  const query = useApiListing(`GET ${SNAPSHOTS}/:snapshot/files`, input);
  const rows = query.data?.files.toSorted((a, b) => a.name.localeCompare(b.name)) ?? [];
  const parent = path ? { name, snapshot, path: path.slice(0, path.lastIndexOf("/")) } : { name };
  const pathOf = (row: ListedFile) => ({ name, snapshot, path: `${path}/${row.name}` });
  const renderName = (row: ListedFile) =>
    row.type === "directory" ? <a href={linkToSnapshots(pathOf(row))}>{row.name}/</a> : row.name;
  const renderSize = ({ bytes, type }: ListedFile) =>
    bytes === undefined ? type : formatBytes(bytes);
  const renderDownload = (row: ListedFile) => {
    const start = () => download(pathOf(row), row.name).catch(showError);
    return <Button icon={Download} label={`Download ${row.name}`} onClick={start} />;
  };
  const columns: Column<ListedFile>[] = [
    { title: "Name", cell: (row) => <p class="clients-name">{renderName(row)}</p> },
    { title: "Modified", cell: ({ modifiedMs: ms }) => ms !== undefined && <Time ms={ms} /> },
    { title: "Size", kind: "number secondary", cell: renderSize },
    {
      title: "Actions",
      kind: "actions",
      cell: (row) => row.type === "file" && renderDownload(row),
    },
  ];
  const back = <a href={linkToSnapshots(parent)}>{path ? "Parent directory" : "All snapshots"}</a>;
  return (
    <Page title={`${name}@${snapshot}${path}`} description={back}>
      <Card>
        <Loaded query={query}>
          {() => <Table label="Files" columns={columns} rows={rows} keyOf={(row) => row.name} />}
        </Loaded>
      </Card>
      <Pager paging={paging} next={query.data?.next} />
    </Page>
  );
}

async function download(file: FilePath, fileName: string): Promise<void> {
  const { ticket } = await request(`POST ${SNAPSHOTS}/:snapshot/tickets`, file);
  const { url } = formatRequest(`GET ${SNAPSHOTS}/:snapshot/content`, { ...file, ticket });
  Object.assign(document.createElement("a"), { href: url, download: fileName }).click();
}
