/** Starts and ends the maintenance of a host. */

import { Wrench } from "lucide";
import { useState } from "preact/hooks";
import type { HostView } from "../../../admin/view/schemas.ts";
import { capitalize, request, session } from "../../client/api.ts";
import { refreshListings } from "../../client/use-listing.ts";
import { Menu } from "../../ui/controls.tsx";
import { change } from "../../ui/forms.tsx";
import { Notice } from "../../ui/layout.tsx";
import { Dialog, FormDialog, openDialog } from "../../ui/overlays.tsx";

interface HostDialogProps {
  readonly host: HostView;
  readonly onClose: () => void;
}

export function HostMenu({ host }: { host: HostView }) {
  const isInMaintenance = host.state === "maintenance";
  const label = isInMaintenance ? "End maintenance" : "Start maintenance";
  const HostDialog = isInMaintenance ? EndDialog : StartDialog;
  const onSelect = () => openDialog((close) => <HostDialog host={host} onClose={close} />);
  return <Menu label={`Actions for ${host.name}`} items={[{ label, icon: Wrench, onSelect }]} />;
}

function StartDialog({ host: { name }, onClose }: HostDialogProps) {
  const [confirm, setConfirm] = useState(false);
  const start = async () => {
    const input = { host: name, confirm };
    const { text } = await request("PUT /hosts/:host/maintenance", input).catch((error) => {
      if (error.code === "UNCONFIRMED") setConfirm(true);
      throw error;
    });
    refreshListings();
    // The result can say that some writes will fail, so a toast would be too easy to miss.
    openDialog((close) => <StartedDialog name={name} result={text} onClose={close} />);
  };
  return (
    <FormDialog
      title={`Start maintenance of ${name}`}
      submitLabel={confirm ? "Start anyway" : "Start maintenance"}
      onSubmit={start}
      onClose={onClose}
    >
      <p>
        Kelp first checks that the cluster can spare {name}. It then moves any floating address
        away, holds back the host's alerts for a day, and does not rebuild its data elsewhere.
      </p>
      <p class="muted">This stops nothing on the host.</p>
    </FormDialog>
  );
}

function StartedDialog(props: { name: string; result: string; onClose: () => void }) {
  const { name, result, onClose } = props;
  return (
    <Dialog title={`${name} is in maintenance`} onClose={onClose}>
      <Notice>{capitalize(result)}.</Notice>
      {session.value?.canManageOsds ? (
        <p>You can now reboot or repair it.</p>
      ) : (
        // Monitors are matched to hosts by address, and a pod has its own.
        <p>
          On Kubernetes, run <code>kubectl drain</code> before you stop the Node, because this check
          did not cover the monitors' pods.
        </p>
      )}
      <p>When all its disks are up again, choose End maintenance.</p>
    </Dialog>
  );
}

function EndDialog({ host: { name, osds, upOsdCount }, onClose }: HostDialogProps) {
  const end = () =>
    change(`Ended the maintenance of ${name}.`, "DELETE /hosts/:host/maintenance", { host: name });
  return (
    <FormDialog
      title={`End maintenance of ${name}`}
      submitLabel="End maintenance"
      onSubmit={end}
      onClose={onClose}
    >
      {upOsdCount < osds.length && (
        <Notice tone="warning">
          Disks up: {upOsdCount} of {osds.length}. If you end the maintenance now, Kelp treats the
          others as failed.
        </Notice>
      )}
      <p>Wait until the cluster is healthy before you continue with the next host.</p>
    </FormDialog>
  );
}
