/**
 * Guides the addition of a host. The owner creates the join token on a server, because a session
 * must not be able to obtain the cluster key or a daemon's credential (invariant A2).
 */
import { useState } from "preact/hooks";
import type { HostView } from "../../../admin/view/schemas.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { session } from "../../client/api.ts";
import { useApiListing } from "../../client/use-listing.ts";
import { Copyable, Spinner } from "../../ui/controls.tsx";
import { Loaded, Notice } from "../../ui/layout.tsx";
import { Dialog } from "../../ui/overlays.tsx";
import { AddDialog } from "./osd-actions.tsx";

export function AddHostDialog({ onClose }: { onClose: () => void }) {
  // The page behind the dialog polls the listings.
  const query = useApiListing("GET /hosts", {});
  if (session.value?.isLocal) return <AddDialog prefersNewHost onClose={onClose} />;
  return (
    <Dialog title="Add a host" onClose={onClose}>
      <Loaded query={query}>
        {(hosts) => (
          <>
            {session.value?.needsDisk ? <JoinSteps hosts={hosts} /> : <StepsWithoutAgents />}
            <NewHosts hosts={hosts} />
          </>
        )}
      </Loaded>
    </Dialog>
  );
}

function JoinSteps({ hosts }: { hosts: readonly HostView[] }) {
  const server = hosts.find(({ monitors, state }) => monitors.length > 0 && state !== "down");
  return (
    <ol class="stack">
      <li>On the new server, install Kelp, and mount an empty file system on each disk.</li>
      <li>
        <p>
          On <strong>{server?.name ?? "a monitor's host"}</strong>, run this as root. It prints a
          join command with a secret token. If you use racks, append <code>--rack NAME</code>.
        </p>
        <Copyable text="kelp host add" label="Copy the command" />
      </li>
      <li>Run the join command as root on the new server, with the mount points of its disks.</li>
    </ol>
  );
}

function StepsWithoutAgents() {
  return (
    <p>
      No host agent is running. On Kubernetes, add a Node, and extend the Helm value{" "}
      <code>osd.replicas</code> or <code>osd.storage.disks</code>. If you start the daemons
      yourself, run <code>kelp osd run</code> on the new host.
    </p>
  );
}

/** Announces the hosts that have appeared since the dialog was opened. */
function NewHosts({ hosts }: { hosts: readonly HostView[] }) {
  const [known] = useState(() => new Set(hosts.map(({ name }) => name)));
  const added = hosts.filter(({ name }) => !known.has(name));
  return (
    <>
      {added.map(({ name, upOsdCount }) => (
        <Notice key={name} tone="good">
          {name} has joined, with {formatQuantity(upOsdCount, "disk")} in service.
        </Notice>
      ))}
      {added.length === 0 && (
        <p class="row muted">
          <Spinner /> Waiting for the new host…
        </p>
      )}
    </>
  );
}
