/** The file systems, one card each. `#/file-systems/clients` shows their clients. */
import { FolderTree, Plus, SearchX, SlidersHorizontal, Trash2 } from "lucide";
import type { ComponentType } from "preact";
import type { FileSystemEntry } from "../../../admin/view/file-system-schemas.ts";
import { listErasureCoded } from "../../../admin/view/file-system-text.ts";
import { listAllowedClients } from "../../../admin/view/nfs-clients.ts";
import { formatSize, SIZE_LABELS } from "../../../admin/view/space.ts";
import { formatBytes, formatCount } from "../../../cluster/base/format.ts";
import { isReadOnly } from "../../client/api.ts";
import { linkTo, route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useApiListing, usePolledListings } from "../../client/use-listing.ts";
import { Button, ChangeButton, Copyable, Menu, useInput } from "../../ui/controls.tsx";
import { Badge, Card, Empty, Facts, Loaded, Notice, Page } from "../../ui/layout.tsx";
import { openDialog } from "../../ui/overlays.tsx";
import { Pager, usePaging } from "../../ui/pager.tsx";
import { UsageMeter } from "../../ui/quota.tsx";
import { HistoryButton } from "../buckets/history.tsx";
import { ClientsPage, linkToClients } from "./clients.tsx";
import {
  CreateDialog,
  type FileSystemDialogProps,
  MountDialog,
  NoServerNotice,
  RemoveDialog,
  SettingsDialog,
} from "./file-system-dialogs.tsx";
import { linkToSnapshots, SnapshotsPage } from "./snapshots.tsx";

const STATE_BADGES = {
  active: <Badge tone="good">Active</Badge>,
  starting: <Badge tone="moving">Starting</Badge>,
  failed: <Badge tone="bad">Failed</Badge>,
  offline: <Badge tone="bad">Offline</Badge>,
  cloning: <Badge tone="moving">Cloning</Badge>,
  removing: <Badge tone="warning">Removing</Badge>,
};

export function FileSystemsPage() {
  const { item, query } = useStore(route);
  if (item === "snapshots") return <SnapshotsPage query={query} />;
  return item === "clients" ? <ClientsPage fileSystem={query.get("fileSystem")} /> : <ListPage />;
}

function ListPage() {
  usePolledListings();
  const search = useInput();
  const prefix = search.value.trim();
  const paging = usePaging<string>(prefix);
  const query = useApiListing("GET /file-systems", { prefix, after: paging.cursor });
  const label = "Search by name prefix";
  const create = () => openDialog((close) => <CreateDialog onClose={close} />);
  const empty = (
    <Card>
      {prefix === "" && paging.cursor === undefined ? (
        <Empty
          icon={FolderTree}
          title="No file systems yet"
          description="Choose Create file system, or run this command:"
          actions={<Copyable text="kelp fs create shared" />}
        />
      ) : (
        <Empty icon={SearchX} title="No matches" description="Try a shorter or different search." />
      )}
    </Card>
  );
  return (
    <Page
      title="File systems"
      description="Directories that many hosts can mount at once, served over NFS."
      actions={
        <>
          <input type="search" aria-label={label} placeholder={label} maxLength={128} {...search} />
          <a class="button" href={linkToClients()}>
            All clients
          </a>
          <HistoryButton kind="fs" />
          <ChangeButton kind="primary" icon={Plus} onClick={create}>
            Create file system
          </ChangeButton>
        </>
      }
    >
      <Loaded query={query}>
        {({ fileSystems }) =>
          fileSystems.length === 0
            ? empty
            : fileSystems.map((entry) => <FileSystemCard key={entry.id} entry={entry} />)
        }
      </Loaded>
      <Pager paging={paging} next={query.data?.next} />
    </Page>
  );
}

function FileSystemCard({ entry }: { entry: FileSystemEntry }) {
  const { name, state, group, servers, convertedPercent } = entry;
  const opener = (Dialog: ComponentType<FileSystemDialogProps>) => () =>
    openDialog((close) => <Dialog entry={entry} onClose={close} />);
  const isUsable = state !== "removing";
  const items = [
    isUsable && { label: "Settings", icon: SlidersHorizontal, onSelect: opener(SettingsDialog) },
    {
      label: isUsable ? "Remove" : "Resume removal",
      icon: Trash2,
      isDangerous: true,
      onSelect: opener(RemoveDialog),
    },
  ];
  const actions = (
    <>
      {STATE_BADGES[state]}
      {isUsable && convertedPercent !== undefined && (
        <Badge tone="moving">Converting: {convertedPercent} %</Badge>
      )}
      {isUsable && (
        <a class="button" href={linkToClients(name)}>
          Clients
        </a>
      )}
      {isUsable && (
        <a class="button" href={linkToSnapshots({ name })}>
          Snapshots
        </a>
      )}
      {isUsable && <HistoryButton kind="fs" name={name} />}
      {isUsable && <Button onClick={opener(MountDialog)}>Mount</Button>}
      <Menu label={`Actions for ${name}`} items={items} />
    </>
  );
  if (!isUsable) return <Card title={name} actions={actions} />;
  const access = entry.isReadOnly ? "Read-only" : "Read and write";
  const exception = entry.trustsLoopback ? ", except over loopback" : "";
  const serverRows = servers.map(({ address, host, isActive }, index) => (
    <div key={index}>
      {address}{" "}
      <span class="muted">
        {isActive ? "active" : "standby"} on {host}
      </span>
    </div>
  ));
  return (
    <Card title={name} actions={actions}>
      {state === "offline" && <NoServerNotice group={group} />}
      <div class="columns">
        <Facts
          rows={[
            ["Access", access],
            ["Root squash", entry.squashesRoot ? `On${exception}` : "Off"],
            ["Source port", entry.requiresPrivilegedPort ? `Below 1024${exception}` : "Any"],
            ["Allowed clients", listAllowedClients(entry).join(", ") || "None"],
            ["Pool", entry.pool],
            ["Erasure-coded", listErasureCoded(entry).join(", ") || "Nothing"],
            ["Provisioner", entry.owner ?? "None"],
            ["Server group", group],
            ["Servers", servers.length === 0 ? "None" : serverRows],
          ]}
        />
        <Usage entry={entry} />
      </div>
    </Card>
  );
}

function Usage({ entry: { name, usage, maxBytes, maxFiles } }: { entry: FileSystemEntry }) {
  if (usage === undefined)
    return (
      <Notice tone="warning">
        The usage cannot be read. Run <code>kelp check fs:{name}</code>.
      </Notice>
    );
  return (
    <div class="stack">
      <UsageMeter
        label={SIZE_LABELS.liveBytes}
        used={usage.bytes}
        limit={maxBytes || undefined}
        format={formatBytes}
      />
      <UsageMeter
        label="Files"
        used={usage.files}
        limit={maxFiles || undefined}
        format={formatCount}
      />
      {usage.snapshotBytes !== undefined && (
        <p class="muted">Snapshots and history: {formatSize(usage.snapshotBytes, true)}</p>
      )}
      {!isReadOnly() && (
        <a href={linkTo("cluster", "space", { scan: `fs:${name}` })}>Space by folder</a>
      )}
    </div>
  );
}
