/** Composes the commands for a volume's grants. An API admin must not reach its data (invariant A9). */
import { useState } from "preact/hooks";
import { shellQuote } from "../../../cluster/base/format.ts";
import { Checkbox, Copyable, Field, useInput } from "../../ui/controls.tsx";
import { Dialog } from "../../ui/overlays.tsx";

const INITIATOR_PREFIX = /^(?:iqn|eui|naa)\./i;

interface GrantDialogProps {
  readonly volume: string;
  readonly onClose: () => void;
}

function Command({ words }: { words: readonly string[] }) {
  return <Copyable text={words.map(shellQuote).join(" ")} label="Copy the command" />;
}

export function GrantDialog({ volume, onClose }: GrantDialogProps) {
  const input = useInput();
  const [isReadOnly, setReadOnly] = useState(false);
  const client = input.value.trim();
  const flags = isReadOnly ? ["--read-only"] : [];
  const grant = <Command words={["kelp", "volume", "grant", volume, client, ...flags]} />;
  const steps = INITIATOR_PREFIX.test(client) ? (
    <>
      <p>Run this on a server. It prints the target and the CHAP secret for the initiator.</p>
      {grant}
    </>
  ) : (
    <>
      <p>
        If the client has no certificate yet, run this on a server, and move the new directory to
        the client:
      </p>
      <Command words={["kelp", "nbd", "credential", client, "--out", client]} />
      <p>Then grant the access:</p>
      {grant}
    </>
  );
  return (
    <Dialog title={`Grant access to ${volume}`} onClose={onClose}>
      <p class="muted">A grant opens the volume's data, so only the kelp command can add one.</p>
      <Field
        label="Client"
        hint="An iSCSI initiator's IQN, or a lower-case name for an NBD client."
      >
        <input autocapitalize="none" spellcheck={false} {...input} />
      </Field>
      <Checkbox label="Read-only" checked={isReadOnly} onChange={setReadOnly} />
      {/* The command would take a name that starts with a hyphen for an option. */}
      {/^\w/.test(client) && steps}
    </Dialog>
  );
}

export function RevokeNbdDialog({
  volume,
  client,
  onClose,
}: GrantDialogProps & { client: string }) {
  return (
    <Dialog title={`Revoke access to ${volume}`} onClose={onClose}>
      <p>Stop the client's use of the volume, and run this on a server:</p>
      <Command words={["kelp", "volume", "revoke", volume, client]} />
    </Dialog>
  );
}
