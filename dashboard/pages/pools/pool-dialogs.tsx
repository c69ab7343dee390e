/** The dialogs that create, change and delete pools. */
import { useState } from "preact/hooks";
import type { PoolsView } from "../../../admin/view/schemas.ts";
import { formatBytes, formatQuantity } from "../../../cluster/base/format.ts";
import { POOL_DELETE_SETTING } from "../../../cluster/coordination/config-scopes.ts";
import { MAX_DATA_FRAGMENTS, MAX_PARITY_FRAGMENTS } from "../../../cluster/erasure/profile.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { Checkbox, Field, useInput } from "../../ui/controls.tsx";
import { Notice } from "../../ui/layout.tsx";
import { CommandDialog } from "../../ui/map-change.tsx";
import { type Quota, useQuotaFields } from "../../ui/quota.tsx";

export type Pool = PoolsView["pools"][number];

export interface PoolDialogProps {
  readonly pool: Pool;
  readonly onClose: () => void;
}

export function quotaOf({ quotaBytes, quotaObjects }: Pool): Quota {
  return { bytesMax: quotaBytes || undefined, objectsMax: quotaObjects || undefined };
}

const toNumber = ({ value }: { value: string }) => (value === "" ? undefined : Number(value));
const ifChanged = <T,>(value: T, old: T) => (value === old ? undefined : value);

/** The admin API can only add replicas (invariant A5). If the field is empty, the controller chooses. */
function useReplicationFields(pool?: Pool) {
  const size = useInput(pool && String(pool.size));
  const placeholder = String(pool?.size ?? "Default");
  const meaning =
    pool?.isAutomatic === false
      ? "Copies of each object."
      : "Follows the hardware until you change it.";
  const fields = (
    <Field label="Replicas (size)" hint={`${meaning} For fewer, use kelp pool set.`}>
      <input type="number" min={pool?.size ?? 3} placeholder={placeholder} {...size} />
    </Field>
  );
  return { fields, settings: { size: ifChanged(toNumber(size), pool?.size) } };
}

function useErasureFields() {
  const [k, m, domain] = [useInput("4"), useInput("2"), useInput()];
  const fields = (
    <>
      <div class="fields">
        <Field label="Data fragments (K)" hint="Each object is cut into this many.">
          <input type="number" required min={2} max={MAX_DATA_FRAGMENTS} {...k} />
        </Field>
        <Field label="Parity fragments (M)" hint="This many fragments may be lost.">
          <input type="number" required min={1} max={MAX_PARITY_FRAGMENTS} {...m} />
        </Field>
      </div>
      <Field label="Failure domain" hint="Fragments are spread over these as evenly as possible.">
        <select {...domain}>
          {["", "osd", "host", "rack"].map((name) => (
            <option key={name} value={name}>
              {name || "Default"}
            </option>
          ))}
        </select>
      </Field>
    </>
  );
  const settings = {
    erasure: { k: Number(k.value), m: Number(m.value) },
    failureDomain: domain.value || undefined,
  };
  return { fields, settings };
}

export function CreatePoolDialog({ onClose }: Omit<PoolDialogProps, "pool">) {
  const nameInput = useInput();
  const pgNum = useInput();
  const [isErasure, setErasure] = useState(false);
  const [replication, erasure] = [useReplicationFields(), useErasureFields()];
  const { fields, settings } = isErasure ? erasure : replication;
  const name = nameInput.value.trim();
  const command: Command = {
    type: "poolCreate",
    name,
    pgNum: toNumber(pgNum),
    ...settings,
    application: "",
    confirm: true,
  };
  return (
    <CommandDialog
      title="Create a pool"
      submitLabel="Create"
      command={name === "" ? undefined : command}
      onClose={onClose}
    >
      <div class="fields">
        <Field label="Name">
          <input autocapitalize="off" spellcheck={false} {...nameInput} />
        </Field>
        <Field label="Placement groups" hint="A power of two. Grows with the data.">
          <input type="number" min={1} placeholder="Default" {...pgNum} />
        </Field>
      </div>
      <Checkbox
        label="Use erasure coding"
        hint="Saves space, but only for S3 and Swift data. To use the pool, run kelp gateway class set."
        checked={isErasure}
        onChange={setErasure}
      />
      {fields}
    </CommandDialog>
  );
}

export function EditPoolDialog({ pool, onClose }: PoolDialogProps) {
  const { fields, settings } = useReplicationFields(pool);
  const { fields: quotaFields, quota } = useQuotaFields(quotaOf(pool));
  const [nodelete, setNodelete] = useState(pool.nodelete);
  // Only changed settings are sent, so that concurrent changes to the others are kept.
  const changes = {
    ...settings,
    quotaBytes: ifChanged(quota?.bytesMax ?? 0, pool.quotaBytes),
    quotaObjects: ifChanged(quota?.objectsMax ?? 0, pool.quotaObjects),
    nodelete: ifChanged(nodelete, pool.nodelete),
  };
  const isReady = quota !== undefined && Object.values(changes).some((each) => each !== undefined);
  return (
    <CommandDialog
      title={`Edit ${pool.name}`}
      submitLabel="Save"
      command={
        isReady ? { type: "poolSet", name: pool.name, ...changes, confirm: true } : undefined
      }
      onClose={onClose}
    >
      {!pool.erasure && fields}
      {quotaFields}
      {!pool.nodelete && (
        <Checkbox
          label="Protect from deletion"
          hint="Only kelp pool set can remove the protection."
          checked={nodelete}
          onChange={setNodelete}
        />
      )}
    </CommandDialog>
  );
}

export function ScalePoolDialog({ pool, onClose }: PoolDialogProps) {
  const input = useInput(String(pool.pgNumTarget));
  const [autoscale, setAutoscale] = useState(pool.autoscale);
  const changes = {
    pgNum: ifChanged(toNumber(input), pool.pgNumTarget),
    autoscale: ifChanged(autoscale, pool.autoscale),
  };
  const isReady = Object.values(changes).some((each) => each !== undefined);
  return (
    <CommandDialog
      title={`Placement groups of ${pool.name}`}
      submitLabel="Save"
      command={isReady ? { type: "poolScale", name: pool.name, ...changes } : undefined}
      onClose={onClose}
    >
      <Field label="Placement groups" hint="A power of two. PGs can be split but not merged.">
        <input type="number" min={pool.pgNum} {...input} />
      </Field>
      <Checkbox
        label="Split automatically as the pool grows"
        checked={autoscale}
        onChange={setAutoscale}
      />
    </CommandDialog>
  );
}

export function RenamePoolDialog({ pool: { name: from }, onClose }: PoolDialogProps) {
  const input = useInput(from);
  const to = input.value.trim();
  return (
    <CommandDialog
      title={`Rename ${from}`}
      submitLabel="Rename"
      command={to === "" || to === from ? undefined : { type: "poolRename", from, to }}
      onClose={onClose}
    >
      <Field label="New name">
        <input autocapitalize="off" spellcheck={false} {...input} />
      </Field>
    </CommandDialog>
  );
}

export function DeletePoolDialog({ pool: { name, usage, nodelete }, onClose }: PoolDialogProps) {
  const typed = useInput();
  const contents =
    usage && ` (${formatQuantity(usage.objects, "object")}, ${formatBytes(usage.storedBytes)})`;
  return (
    <CommandDialog
      title={`Delete ${name}?`}
      submitLabel="Delete pool"
      isDangerous
      command={nodelete ? undefined : { type: "poolDelete", name, nameAgain: name, confirm: true }}
      canSubmit={typed.value === name}
      onClose={onClose}
    >
      <Notice tone="warning">
        {nodelete
          ? "This pool is protected from deletion. Remove the protection with kelp pool set first."
          : `All data in this pool${contents ?? ""} will be lost. This cannot be undone.`}
      </Notice>
      <Field label={`Type ${name} to confirm`}>
        <input autocapitalize="off" spellcheck={false} disabled={nodelete} {...typed} />
      </Field>
      <p class="muted">
        Pools can be deleted only after{" "}
        <code>kelp config set controller {POOL_DELETE_SETTING} true</code>.
      </p>
    </CommandDialog>
  );
}
