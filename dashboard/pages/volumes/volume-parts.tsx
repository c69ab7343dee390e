/** The components that the list of volumes and the page of one volume share. */
import { Camera, CopyPlus, Play, Scaling, Trash2, Unlink } from "lucide";
import type { ComponentType } from "preact";
import type { VolumeEntry } from "../../../admin/view/volume-schemas.ts";
import { linkTo } from "../../client/route.ts";
import { Menu } from "../../ui/controls.tsx";
import { change } from "../../ui/forms.tsx";
import { Badge, Meter } from "../../ui/layout.tsx";
import { openDialog, showError } from "../../ui/overlays.tsx";
import {
  CloneDialog,
  FlattenDialog,
  RemoveDialog,
  ResizeDialog,
  SnapshotDialog,
  type VolumeDialogProps,
} from "./volume-dialogs.tsx";

export const opener = (Dialog: ComponentType<VolumeDialogProps>, volume: VolumeEntry) => () =>
  openDialog((close) => <Dialog volume={volume} onClose={close} />);

export function resumeWork(volume: VolumeEntry): void {
  const message = `Resumed the pending work of ${volume.name}.`;
  change(message, "POST /volumes/:volume/resume", { volume: volume.name }).catch(showError);
}

export function VolumeMenu({ volume }: { volume: VolumeEntry }) {
  const { name, parent, pendingWork, state } = volume;
  const changes = [
    { label: "Take snapshot", icon: Camera, onSelect: opener(SnapshotDialog, volume) },
    { label: "Clone", icon: CopyPlus, onSelect: opener(CloneDialog, volume) },
    { label: "Resize", icon: Scaling, onSelect: opener(ResizeDialog, volume) },
    parent !== undefined &&
      pendingWork?.task !== "flatten" && {
        label: "Flatten",
        icon: Unlink,
        onSelect: opener(FlattenDialog, volume),
      },
    { label: "Remove", icon: Trash2, isDangerous: true, onSelect: opener(RemoveDialog, volume) },
  ];
  // The lock holder may have crashed, so this is offered even if the work does not look paused.
  const resume = pendingWork && {
    label: "Resume work",
    icon: Play,
    onSelect: () => resumeWork(volume),
  };
  const items = state === "removing" ? [resume] : [resume, ...changes];
  return <Menu label={`Actions for ${name}`} items={items} />;
}

/** `spec` is `NAME` or `NAME@SNAPSHOT`. */
export function VolumeLink({ spec }: { spec: string }) {
  return (
    <a class="volumes-name" href={linkTo("volumes", spec.split("@")[0])}>
      {spec}
    </a>
  );
}

const STATE_BADGES = {
  available: <Badge>Available</Badge>,
  attached: <Badge tone="good">Attached</Badge>,
  importing: <Badge tone="moving">Importing</Badge>,
  removing: <Badge tone="warning">Removing</Badge>,
};

export function VolumeState({ volume }: { volume: VolumeEntry }) {
  const { name, state, pendingWork, isPaused } = volume;
  if (pendingWork === undefined) return STATE_BADGES[state];
  const { fraction } = pendingWork;
  const collection = state === "removing" ? "Removing" : "Freeing space";
  const task = pendingWork.task === "flatten" ? "Flattening" : collection;
  return (
    <div class="volumes-progress">
      <span>
        {task} {Math.floor(fraction * 100)}%{isPaused && " (paused)"}
      </span>
      <Meter
        label={`${task}: ${name}`}
        fraction={fraction}
        tone={isPaused ? "warning" : "moving"}
      />
    </div>
  );
}
