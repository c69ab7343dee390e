/** The dialogs that create, change and remove volumes and snapshots. */
import { useState } from "preact/hooks";
import type { VolumeEntry } from "../../../admin/view/volume-schemas.ts";
import { formatBytes, formatCount } from "../../../cluster/base/format.ts";
import { parseSize } from "../../../cluster/base/units.ts";
import { request } from "../../client/api.ts";
import { linkTo, route } from "../../client/route.ts";
import { refreshListings } from "../../client/use-listing.ts";
import { Checkbox, Field, useInput } from "../../ui/controls.tsx";
import { change, useConfirmation, useNameField } from "../../ui/forms.tsx";
import { Notice } from "../../ui/layout.tsx";
import { FormDialog, showToast } from "../../ui/overlays.tsx";
import { formatExactSize, useQuotaFields } from "../../ui/quota.tsx";

export interface VolumeDialogProps {
  readonly volume: VolumeEntry;
  readonly onClose: () => void;
}

export interface SnapshotDialogProps extends VolumeDialogProps {
  readonly snapshot: string;
}

const SECTOR_SIZE = 512;

/** `size` is rounded up to whole sectors. It is 0 while the field is invalid. */
function useSizeField(initial: string) {
  const input = useInput(initial);
  const bytes =
    Math.ceil((parseSize(input.value.trim()) ?? Number.NaN) / SECTOR_SIZE) * SECTOR_SIZE;
  const isValid = Number.isSafeInteger(bytes) && bytes > 0;
  const problem = <strong class="bad">Enter a size such as 10 GiB.</strong>;
  const field = (
    <Field label="Size" hint={isValid ? `${formatCount(bytes)} bytes` : problem}>
      <input aria-invalid={!isValid} {...input} />
    </Field>
  );
  return { field, size: isValid ? bytes : 0 };
}

export function CreateDialog({ onClose }: { onClose: () => void }) {
  const { field: nameField, name } = useNameField();
  const { field: sizeField, size } = useSizeField("10 GiB");
  const create = async (): Promise<void> => {
    await request("POST /volumes", { name, size });
    location.assign(linkTo("volumes", name));
  };
  return (
    <FormDialog
      title="Create volume"
      submitLabel="Create"
      canSubmit={size > 0}
      onSubmit={create}
      onClose={onClose}
    >
      {nameField}
      {sizeField}
      <p class="muted">The volume uses space only where it has been written.</p>
    </FormDialog>
  );
}

export function ResizeDialog({ volume, onClose }: VolumeDialogProps) {
  const { field, size } = useSizeField(formatExactSize(volume.size));
  const [acceptedSize, setAcceptedSize] = useState<number>();
  const isLossAccepted = acceptedSize === size;
  const isShrinking = size > 0 && size < volume.size;
  const input = { volume: volume.name, size, allowShrink: isShrinking };
  return (
    <FormDialog
      title={`Resize ${volume.name}`}
      submitLabel="Resize"
      isDangerous={isShrinking}
      canSubmit={size > 0 && size !== volume.size && (!isShrinking || isLossAccepted)}
      onSubmit={() => change(`Resized ${volume.name}.`, "PATCH /volumes/:volume", input)}
      onClose={onClose}
    >
      {field}
      {isShrinking ? (
        <Checkbox
          label={`I accept that all data beyond ${formatBytes(size)} is lost`}
          hint="Shrink the partitions and file systems on the volume first."
          checked={isLossAccepted}
          onChange={(isChecked) => setAcceptedSize(isChecked ? size : undefined)}
        />
      ) : (
        <p class="muted">Clients see the new size when they next connect.</p>
      )}
    </FormDialog>
  );
}

export function RateLimitDialog({ volume: { name, rateLimit }, onClose }: VolumeDialogProps) {
  const { fields, quota: rates } = useQuotaFields(
    { bytesMax: rateLimit?.bytesPerSecond, objectsMax: rateLimit?.requestsPerSecond },
    "Requests per second",
    "Bytes per second",
  );
  const save = () =>
    change(`Saved the rate limit of ${name}.`, "PATCH /volumes/:volume/rate-limit", {
      volume: name,
      bytesPerSecond: rates?.bytesMax ?? 0,
      requestsPerSecond: rates?.objectsMax ?? 0,
    });
  return (
    <FormDialog
      title={`Rate limit of ${name}`}
      submitLabel="Save"
      canSubmit={rates !== undefined}
      onSubmit={save}
      onClose={onClose}
    >
      {fields}
      <p class="muted">Reads and writes count together. Requests over a limit are delayed.</p>
    </FormDialog>
  );
}

export function SnapshotDialog({ volume, onClose }: VolumeDialogProps) {
  const { field, name } = useNameField();
  const input = { volume: volume.name, name };
  return (
    <FormDialog
      title={`Take a snapshot of ${volume.name}`}
      submitLabel="Take snapshot"
      onSubmit={() =>
        change(`Created snapshot ${volume.name}@${name}.`, "POST /volumes/:volume/snapshots", input)
      }
      onClose={onClose}
    >
      {field}
      <p class="muted">
        A snapshot copies no data. If the volume is in use, the snapshot is crash-consistent.
      </p>
    </FormDialog>
  );
}

export function CloneDialog({
  volume,
  snapshot,
  onClose,
}: VolumeDialogProps & { snapshot?: string }) {
  const { field, name } = useNameField();
  const clone = async (): Promise<void> => {
    await request("POST /volumes/:volume/clones", { volume: volume.name, name, snapshot });
    location.assign(linkTo("volumes", name));
  };
  return (
    <FormDialog
      title={snapshot === undefined ? `Clone ${volume.name}` : `Clone ${volume.name}@${snapshot}`}
      submitLabel="Clone"
      onSubmit={clone}
      onClose={onClose}
    >
      {field}
      <p class="muted">The new volume shares the source's data, and stores only its changes.</p>
    </FormDialog>
  );
}

export function RollbackDialog({ volume, snapshot, onClose }: SnapshotDialogProps) {
  const { name } = volume;
  const { field, isConfirmed } = useConfirmation(name);
  const input = { volume: name, snapshot };
  const rollback = "POST /volumes/:volume/snapshots/:snapshot/rollback";
  return (
    <FormDialog
      title={`Roll ${name} back to ${snapshot}?`}
      submitLabel="Roll back"
      isDangerous
      canSubmit={isConfirmed}
      onSubmit={() => change(`Rolled ${name} back to ${snapshot}.`, rollback, input)}
      onClose={onClose}
    >
      <Notice tone="warning">
        The volume returns to this snapshot's data and size. Changes that are in no snapshot will be
        lost. All snapshots remain.
      </Notice>
      {field}
    </FormDialog>
  );
}

export function FlattenDialog({ volume, onClose }: VolumeDialogProps) {
  const input = { volume: volume.name };
  return (
    <FormDialog
      title={`Flatten ${volume.name}?`}
      submitLabel="Flatten"
      onSubmit={() =>
        change(`Started flattening ${volume.name}.`, "POST /volumes/:volume/flatten", input)
      }
      onClose={onClose}
    >
      <p class="volumes-name">
        This copies the data that the volume shares with {volume.parent}, so that it no longer
        depends on it. The volume stays usable meanwhile.
      </p>
    </FormDialog>
  );
}

export function RemoveSnapshotDialog({ volume, snapshot, onClose }: SnapshotDialogProps) {
  const input = { volume: volume.name, snapshot };
  const removal = "DELETE /volumes/:volume/snapshots/:snapshot";
  const spec = `${volume.name}@${snapshot}`;
  return (
    <FormDialog
      title={`Remove snapshot ${spec}?`}
      submitLabel="Remove snapshot"
      isDangerous
      onSubmit={() => change(`Removed snapshot ${spec}.`, removal, input)}
      onClose={onClose}
    >
      <p>The data that only this snapshot refers to will be lost. This cannot be undone.</p>
    </FormDialog>
  );
}

export function RevokeDialog({
  volume,
  initiator,
  onClose,
}: VolumeDialogProps & { initiator: string }) {
  const input = { volume: volume.name, initiator };
  const revocation = "DELETE /volumes/:volume/initiators/:initiator";
  return (
    <FormDialog
      title={`Revoke access to ${volume.name}?`}
      submitLabel="Revoke access"
      isDangerous
      onSubmit={() => change(`Revoked the access of ${initiator}.`, revocation, input)}
      onClose={onClose}
    >
      <p class="volumes-name">
        This disconnects {initiator}. If that host has the volume mounted, it loses the changes that
        it has not written yet.
      </p>
    </FormDialog>
  );
}

export function RemoveDialog({ volume, onClose }: VolumeDialogProps) {
  const { name, snapshotCount } = volume;
  const { field, isConfirmed } = useConfirmation(name);
  const remove = async (): Promise<void> => {
    await request("DELETE /volumes/:volume", { volume: name });
    showToast(`Started removing ${name}.`);
    if (route.value.item === "") refreshListings();
    else location.assign(linkTo("volumes"));
  };
  return (
    <FormDialog
      title={`Remove ${name}?`}
      submitLabel="Remove volume"
      isDangerous
      canSubmit={isConfirmed}
      onSubmit={remove}
      onClose={onClose}
    >
      <Notice tone="warning">
        All data in this volume
        {snapshotCount > 0 && " and its snapshots"} will be lost
        {volume.historyMs ? ", apart from its history" : ". This cannot be undone"}. Clones are not
        affected.
      </Notice>
      {field}
    </FormDialog>
  );
}
