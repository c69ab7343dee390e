/** What an operator can do to an OSD. Actions that move data show a preview first. */
import { Bug, CircleMinus, CirclePlus, HardDrive, Play, Power, Scale, Trash2, Zap } from "lucide";
import type { ComponentType } from "preact";
import type { OsdAction } from "../../../admin/view/schemas.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { Command } from "../../../cluster/message/command.ts";
import type { OsdDfRow } from "../../../cluster/message/query.ts";
import { request, session } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { useApi } from "../../client/use-query.ts";
import { Field, Menu, useInput } from "../../ui/controls.tsx";
import { change } from "../../ui/forms.tsx";
import { CommandDialog, ImpactPreview, usePreview } from "../../ui/map-change.tsx";
import { FormDialog, openDialog, showError, showToast } from "../../ui/overlays.tsx";
import { ReplaceDialog } from "./replace-dialog.tsx";

interface OsdDialogProps {
  readonly osd: OsdId;
  readonly onClose: () => void;
}

interface DiskDialogProps extends OsdDialogProps {
  /** HOST:PATH if the page knows the path, or else osd.N. */
  readonly name: string;
}

export function OsdMenu({ row, path }: { row: OsdDfRow; path?: string | undefined }) {
  const { osd, host, isUp, reweight } = row;
  const name = path ? `${host}:${path}` : `osd.${osd}`;
  const canManage = session.value?.canManageOsds === true;
  const open = (Dialog: ComponentType<DiskDialogProps>) => () =>
    openDialog((close) => <Dialog osd={osd} name={name} onClose={close} />);
  const start = (): void => {
    showToast(`Starting osd.${osd}…`, "neutral");
    runAction(osd, "start").catch(showError);
  };
  const items = [
    canManage && !isUp && { label: "Start", icon: Play, onSelect: start },
    { label: "Replace disk", icon: HardDrive, onSelect: open(ReplaceDialog) },
    {
      label: "Remove disk",
      icon: Trash2,
      onSelect: open(reweight > 0 ? DrainDialog : RemoveDialog),
    },
    reweight > 0
      ? { label: "Mark out", icon: CircleMinus, onSelect: open(OutDialog) }
      : { label: "Mark in", icon: CirclePlus, onSelect: open(InDialog) },
    { label: "Reweight", icon: Scale, onSelect: open(ReweightDialog) },
    ...(canManage && isUp
      ? [
          { label: "Stop", icon: Power, onSelect: () => openStopDialog(osd, "stop") },
          session.value?.isLocal && {
            label: "Corrupt a replica",
            icon: Bug,
            isDangerous: true,
            onSelect: open(CorruptDialog),
          },
          {
            label: "Kill",
            icon: Zap,
            isDangerous: true,
            onSelect: () => openStopDialog(osd, "kill"),
          },
        ]
      : []),
  ];
  return <Menu label={`Actions for osd.${osd}`} items={items} />;
}

async function runAction(osd: OsdId, action: OsdAction): Promise<void> {
  showToast((await request("POST /osds/:osd/:action", { osd: `${osd}`, action })).text);
}

function findOsd(osd: OsdId): OsdDfRow | undefined {
  return live.osds.value?.rows.find((row) => row.osd === osd);
}

export function OutDialog({ osd, onClose }: OsdDialogProps) {
  const command: Command = { type: "osdOut", osds: [osd] };
  return (
    <CommandDialog title={`Mark osd.${osd} out`} submitLabel="Mark out" {...{ command, onClose }}>
      <p>Its PGs move to other OSDs. It stays out until you mark it in.</p>
    </CommandDialog>
  );
}

function InDialog({ osd, onClose }: OsdDialogProps) {
  const command: Command = { type: "osdIn", osds: [osd] };
  return (
    <CommandDialog title={`Mark osd.${osd} in`} submitLabel="Mark in" {...{ command, onClose }}>
      <p>Its share of the PGs moves back to it.</p>
    </CommandDialog>
  );
}

function DrainDialog({ osd, name, onClose }: DiskDialogProps) {
  // The preview fails if the other disks cannot take the data.
  const preview = usePreview("POST /previews/removed-osd/:osd", { osd: `${osd}` });
  return (
    <FormDialog
      title={`Remove ${name}`}
      submitLabel="Drain"
      canSubmit={preview.data !== undefined}
      onSubmit={() => change(`Draining ${name}.`, "PUT /osds/:osd/drain", { osd: `${osd}` })}
      onClose={onClose}
    >
      <p>
        First drain the disk, which moves its data to the other disks. When the Activity tab shows
        that this has finished, choose Remove disk again. To cancel, choose Mark in.
      </p>
      <ImpactPreview preview={preview} />
    </FormDialog>
  );
}

function RemoveDialog({ osd, name, onClose }: DiskDialogProps) {
  const submit = async () =>
    showToast((await request("DELETE /osds/:osd", { osd: `${osd}` })).text);
  return (
    <FormDialog
      title={`Remove ${name}`}
      submitLabel="Remove"
      isDangerous
      onSubmit={submit}
      onClose={onClose}
    >
      <p>
        This removes the disk from the cluster and deletes Kelp's files on it. Nothing changes if
        any data still depends on the disk.
      </p>
    </FormDialog>
  );
}

function ReweightDialog({ osd, onClose }: OsdDialogProps) {
  const input = useInput(`${Number((findOsd(osd)?.reweight ?? 0).toFixed(5))}`);
  const weight = input.value === "" ? undefined : Number(input.value);
  const command =
    weight === undefined ? undefined : ({ type: "osdReweight", osd, weight } as const);
  return (
    <CommandDialog title={`Reweight osd.${osd}`} submitLabel="Reweight" {...{ command, onClose }}>
      <Field label="Reweight" hint="The fraction of its PGs that the OSD keeps, from 0 to 1.">
        <input type="number" required min={0} max={1} step="any" {...input} />
      </Field>
    </CommandDialog>
  );
}

const STOP_METHODS = {
  kill: { verb: "Kill", description: "The process ends without warning, as in a crash." },
  stop: { verb: "Stop", description: "The OSD asks to be marked down, then exits cleanly." },
} as const;

export function openStopDialog(osd: OsdId, method: keyof typeof STOP_METHODS): void {
  openDialog((close) => <StopDialog osd={osd} method={method} onClose={close} />);
}

function StopDialog({
  osd,
  method,
  onClose,
}: OsdDialogProps & { method: keyof typeof STOP_METHODS }) {
  const { verb, description } = STOP_METHODS[method];
  const preview = usePreview("POST /previews/failed-osd/:osd", { osd: `${osd}` });
  return (
    <FormDialog
      title={`${verb} osd.${osd}`}
      submitLabel={verb}
      isDangerous
      // The agent can stop a process even if no controller responds to the preview.
      canSubmit={preview.data !== undefined || preview.error !== undefined}
      onSubmit={() => runAction(osd, method)}
      onClose={onClose}
    >
      <p>
        {description} Its data stays on disk, and you can start it again. If it stays down, it is
        marked out with this effect:
      </p>
      <ImpactPreview preview={preview} />
    </FormDialog>
  );
}

function CorruptDialog({ osd, onClose }: OsdDialogProps) {
  return (
    <FormDialog
      title={`Corrupt a replica on osd.${osd}`}
      submitLabel="Corrupt"
      isDangerous
      onSubmit={() => runAction(osd, "corrupt")}
      onClose={onClose}
    >
      <p>
        This stops the OSD, damages its replica or fragment of one object and starts it again. A
        deep scrub then marks the PG inconsistent and repairs it from the other OSDs.
      </p>
    </FormDialog>
  );
}

export function openAddDialog(): void {
  const Dialog = session.value?.needsDisk === true ? AddDiskDialog : AddDialog;
  openDialog((close) => <Dialog onClose={close} />);
}

function AddDiskDialog({ onClose }: { onClose: () => void }) {
  // The listing is slower, but also has the hosts without a disk.
  const listed = useApi("GET /hosts", {}).data?.map(({ name }) => name);
  const hosts = listed ?? [...new Set(live.osds.value?.rows.flatMap(({ host }) => host || []))];
  const host = useInput(hosts[0]);
  const disk = useInput();
  const metadataDisk = useInput();
  const preview = usePreview("POST /previews/new-osd", { host: host.value });
  const submit = async () => {
    const body = {
      host: host.value,
      disk: disk.value,
      metadataDisk: metadataDisk.value || undefined,
    };
    showToast((await request("POST /osds", body)).text);
  };
  return (
    <FormDialog
      title="Add a disk"
      submitLabel="Add"
      canSubmit={preview.data !== undefined}
      onSubmit={submit}
      onClose={onClose}
    >
      <Field label="Host">
        <select {...host}>
          {hosts.map((name) => (
            <option key={name} value={name}>
              {name}
            </option>
          ))}
        </select>
      </Field>
      <Field label="Disk" hint="The mount point of an empty disk, such as /mnt/disk2.">
        <input required spellcheck={false} {...disk} />
      </Field>
      <Field
        label="Metadata SSD"
        hint="Optional. A mount point for the journal and metadata of a hard disk. OSDs can share it."
      >
        <input spellcheck={false} {...metadataDisk} />
      </Field>
      <ImpactPreview preview={preview} />
    </FormDialog>
  );
}

/** The value of the "A new host" option. It cannot collide with a valid host name. */
const NEW_HOST = "+";

/** Adds an OSD under `kelp up`, where a host is only a name. */
export function AddDialog(props: { prefersNewHost?: boolean; onClose: () => void }) {
  const { prefersNewHost, onClose } = props;
  const hosts = new Set(live.osds.value?.rows.flatMap(({ host }) => host || []));
  const choice = useInput(prefersNewHost ? NEW_HOST : "");
  const newName = useInput(`h${hosts.size}`);
  const isNewHost = choice.value === NEW_HOST;
  const host = isNewHost ? newName.value.trim() : choice.value || undefined;
  const preview = usePreview("POST /previews/new-osd", host === "" ? undefined : { host });
  const submit = async () => showToast((await request("POST /osds", { host })).text);
  return (
    <FormDialog
      title="Add an OSD"
      submitLabel="Add"
      canSubmit={preview.data !== undefined}
      onSubmit={submit}
      onClose={onClose}
    >
      <Field label="Host">
        <select {...choice}>
          <option value="">The host with the fewest working OSDs</option>
          <option value={NEW_HOST}>A new host</option>
          {[...hosts].map((name) => (
            <option key={name} value={name}>
              {name}
            </option>
          ))}
        </select>
      </Field>
      {isNewHost && (
        <Field label="Name of the new host">
          <input required spellcheck={false} {...newName} />
        </Field>
      )}
      {host !== "" && <ImpactPreview preview={preview} />}
    </FormDialog>
  );
}
