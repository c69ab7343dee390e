/** The file systems, one card each. */
import { FolderTree, Plus, SlidersHorizontal, Trash2 } from "lucide";
import type { ComponentType } from "preact";
import type { FileSystemEntry, FileSystemList } from "../../../admin/view/file-system-schemas.ts";
import { formatBytes, formatCount } from "../../../cluster/base/format.ts";
import { request } from "../../client/api.ts";
import { useListing, usePolledListings } from "../../client/use-listing.ts";
import { Button, ChangeButton, Copyable, Menu } from "../../ui/controls.tsx";
import { Badge, Card, Empty, Facts, Loaded, Notice, Page } from "../../ui/layout.tsx";
import { openDialog } from "../../ui/overlays.tsx";
import { UsageMeter } from "../../ui/quota.tsx";
import {
  CreateDialog,
  type FileSystemDialogProps,
  MountDialog,
  NoServerNotice,
  RemoveDialog,
  SettingsDialog,
} from "./file-system-dialogs.tsx";

const STATE_BADGES = {
  active: <Badge tone="good">Active</Badge>,
  starting: <Badge tone="moving">Starting</Badge>,
  failed: <Badge tone="bad">Failed</Badge>,
  offline: <Badge tone="bad">Offline</Badge>,
  removing: <Badge tone="warning">Removing</Badge>,
};

export function FileSystemsPage() {
  usePolledListings();
  const query = useListing("", () => request<FileSystemList>("GET", "/file-systems"));
  const create = () => openDialog((close) => <CreateDialog onClose={close} />);
  const empty = (
    <Card>
      <Empty
        icon={FolderTree}
        title="No file systems yet"
        description="Choose Create file system, or run this command:"
        actions={<Copyable text="kelp fs create shared" />}
      />
    </Card>
  );
  return (
    <Page
      title="File systems"
      description="Directories that many hosts can mount at once, served over NFS."
      actions={
        <ChangeButton kind="primary" icon={Plus} onClick={create}>
          Create file system
        </ChangeButton>
      }
    >
      <Loaded query={query}>
        {({ fileSystems }) =>
          fileSystems.length === 0
            ? empty
            : fileSystems.map((entry) => <FileSystemCard key={entry.id} entry={entry} />)
        }
      </Loaded>
    </Page>
  );
}

function FileSystemCard({ entry }: { entry: FileSystemEntry }) {
  const { name, state, group, servers, clients } = entry;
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
            ["Clients", clients.join(", ") || "None"],
            ["Pool", entry.pool],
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
        The usage cannot be read. Run <code>kelp fs check {name}</code>.
      </Notice>
    );
  return (
    <div class="stack">
      <UsageMeter
        label="Data"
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
    </div>
  );
}
