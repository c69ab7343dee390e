/** The dialogs that create, mount, change and remove file systems. */
import { useState } from "preact/hooks";
import type { FileSystemEntry } from "../../../admin/view/file-system-schemas.ts";
import { formatMountCommand, splitServerAddress } from "../../../admin/view/mount-command.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { formatProfile } from "../../../cluster/erasure/profile.ts";
import { FS_APPLICATION } from "../../../cluster/map/pool-info.ts";
import { useApi } from "../../client/use-query.ts";
import { Checkbox, Copyable, Field, useInput } from "../../ui/controls.tsx";
import { change, useConfirmation, useNameField } from "../../ui/forms.tsx";
import { Notice } from "../../ui/layout.tsx";
import { Dialog, FormDialog } from "../../ui/overlays.tsx";
import { useQuotaFields } from "../../ui/quota.tsx";

export interface FileSystemDialogProps {
  readonly entry: FileSystemEntry;
  readonly onClose: () => void;
}

function useClientsField(initial: readonly string[] = []) {
  const input = useInput(initial.join(", "));
  const field = (
    <Field
      label="Clients"
      hint="IP addresses and CIDR ranges. Root on these hosts can act as any user."
    >
      <input spellcheck={false} {...input} />
    </Field>
  );
  return { field, clients: input.value.split(/[\s,]/).filter(Boolean) };
}

/** Offers the pools that file systems use or may use. `initial` is empty for a new file system. */
function usePoolField(initial: string, hint: string) {
  const input = useInput(initial);
  const pools = useApi("GET /pools", {}).data?.pools ?? [];
  const usable = pools.filter(
    ({ application, erasure }) => application === FS_APPLICATION || (application === "" && erasure),
  );
  const field = (
    <Field label="Pool" hint={hint}>
      <select {...input}>
        {!usable.some(({ name }) => name === initial) && (
          <option value={initial}>{initial || "Default"}</option>
        )}
        {usable.map(({ name, erasure, size }) => (
          <option key={name} value={name}>
            {name} ({erasure ? formatProfile(erasure) : formatQuantity(size, "replica")})
          </option>
        ))}
      </select>
    </Field>
  );
  return { field, pool: input.value };
}

export function CreateDialog({ onClose }: { onClose: () => void }) {
  const { field, name } = useNameField();
  const { fields, quota } = useQuotaFields({}, "File limit");
  const { field: clientsField, clients } = useClientsField();
  const { field: poolField, pool } = usePoolField("", "An erasure-coded pool saves space.");
  const owner = useInput("");
  const [uid, gid] = owner.value.split(":").map(Number);
  const root = owner.value === "" ? undefined : { uid, gid };
  const limits = { maxBytes: quota?.bytesMax, maxFiles: quota?.objectsMax };
  // An empty list would replace the default, which admits the server's own host.
  const access = clients.length > 0 ? clients : undefined;
  const body = { name, root, clients: access, pool: pool || undefined, ...limits };
  return (
    <FormDialog
      title="Create file system"
      submitLabel="Create"
      canSubmit={quota !== undefined}
      onSubmit={() => change(`Created ${name}.`, "POST /file-systems", body)}
      onClose={onClose}
    >
      {field}
      {clientsField}
      <Field label="Owner" hint="User and group ID of the top directory, such as 1000:1000.">
        <input pattern="[0-9]+:[0-9]+" placeholder="0:0" {...owner} />
      </Field>
      {fields}
      {poolField}
      {clients.length === 0 && (
        <p class="muted">Without clients, only the NFS server's own host can mount it.</p>
      )}
    </FormDialog>
  );
}

export function SettingsDialog({ entry, onClose }: FileSystemDialogProps) {
  const { name, maxBytes: bytesMax, maxFiles: objectsMax } = entry;
  const { field: clientsField, clients } = useClientsField(entry.clients);
  const group = useInput(entry.group);
  const [isReadOnly, setReadOnly] = useState(entry.isReadOnly);
  const [squashesRoot, setSquashesRoot] = useState(entry.squashesRoot);
  const [requiresPrivilegedPort, setRequiresPort] = useState(entry.requiresPrivilegedPort);
  const [trustsLoopback, setTrustsLoopback] = useState(entry.trustsLoopback);
  const { fields, quota } = useQuotaFields({ bytesMax, objectsMax }, "File limit");
  const { field: poolField, pool } = usePoolField(
    entry.pool,
    "The data is converted in the background. A less redundant pool needs the CLI.",
  );
  const settings = {
    pool,
    clients,
    group: group.value.trim(),
    isReadOnly,
    squashesRoot,
    requiresPrivilegedPort,
    trustsLoopback,
    maxBytes: quota?.bytesMax ?? 0,
    maxFiles: quota?.objectsMax ?? 0,
  };
  // Sending an untouched field could undo another operator's change.
  const changes = Object.entries(settings).filter(
    ([key, value]) => String(value) !== String(entry[key as keyof typeof settings]),
  );
  const input = { name, ...(Object.fromEntries(changes) as Partial<typeof settings>) };
  return (
    <FormDialog
      title={`Settings of ${name}`}
      submitLabel="Save"
      canSubmit={quota !== undefined && changes.length > 0}
      onSubmit={() => change(`Saved ${name}.`, "PATCH /file-systems/:name", input)}
      onClose={onClose}
    >
      {clientsField}
      <Checkbox label="Read-only" checked={isReadOnly} onChange={setReadOnly} />
      <Checkbox
        label="Squash root"
        hint="Treats user and group 0 as 65534."
        checked={squashesRoot}
        onChange={setSquashesRoot}
      />
      <Checkbox
        label="Require a privileged port"
        hint="Otherwise every process on a client can act as any user."
        checked={requiresPrivilegedPort}
        onChange={setRequiresPort}
      />
      <Checkbox
        label="Trust loopback"
        hint="Exempts connections over loopback from both rules above."
        checked={trustsLoopback}
        onChange={setTrustsLoopback}
      />
      {fields}
      {poolField}
      <Field label="Server group" hint="Unmount the file system before you change its group.">
        <input required autocapitalize="none" spellcheck={false} {...group} />
      </Field>
    </FormDialog>
  );
}

export function NoServerNotice({ group }: { group: string }) {
  return (
    <Notice tone="warning">
      No NFS server is active. Start one with <code>kelp nfs run --group {group}</code>.
    </Notice>
  );
}

export function MountDialog({ entry, onClose }: FileSystemDialogProps) {
  const { name, group, mountAddress, servers } = entry;
  const server = splitServerAddress(mountAddress ?? servers[0]?.address ?? "");
  return (
    <Dialog title={`Mount ${name}`} isWide onClose={onClose}>
      {server === undefined ? (
        <NoServerNotice group={group} />
      ) : (
        <>
          <p>
            Create the directory <code>{name}</code> on the client. Then, on Linux:
          </p>
          <Copyable text={formatMountCommand(name, server, "linux")} label="Copy for Linux" />
          <p>On macOS:</p>
          <Copyable text={formatMountCommand(name, server, "macos")} label="Copy for macOS" />
          <p class="muted">
            File locks hold between Linux clients. macOS uses NFSv3, so its locks exclude only its
            own processes.
          </p>
        </>
      )}
    </Dialog>
  );
}

export function RemoveDialog({ entry: { name, historyMs }, onClose }: FileSystemDialogProps) {
  const { field, isConfirmed } = useConfirmation(name);
  return (
    <FormDialog
      title={`Remove ${name}`}
      submitLabel="Remove file system"
      isDangerous
      canSubmit={isConfirmed}
      onSubmit={() => change(`Removing ${name}.`, "DELETE /file-systems/:name", { name })}
      onClose={onClose}
    >
      <Notice tone="warning">
        {historyMs
          ? "This breaks its mounts. You can restore it until its history expires."
          : "This deletes all its files and snapshots, even if it is mounted, and cannot be undone."}
      </Notice>
      {field}
    </FormDialog>
  );
}
