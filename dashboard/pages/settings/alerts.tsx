/** The destinations that are told about incidents. */
import type { AlertView } from "../../../admin/alerts/operations.ts";
import { useApiListing, usePolledListings } from "../../client/use-listing.ts";
import { ChangeButton, Field, useInput } from "../../ui/controls.tsx";
import { change } from "../../ui/forms.tsx";
import { Badge, Card, type Column, Loaded, Table } from "../../ui/layout.tsx";
import { FormDialog, openDialog, showError } from "../../ui/overlays.tsx";

const POLL_INTERVAL_MS = 5_000;
const URL_HINT =
  "Mail: smtp://USER@SERVER?to=ADDRESS. Chat: slack+https://… Push: ntfy+https://… " +
  "A request every minute: heartbeat+https://… Other URLs receive JSON.";

const add = () => openDialog((close) => <DestinationDialog onClose={close} />);
const test = (name: string) => change("Sent a test message.", "POST /alerts/:name/test", { name });

const COLUMNS: readonly Column<AlertView>[] = [
  { title: "Name", cell: ({ name }) => name },
  { title: "Target", kind: "secondary", cell: ({ kind, target }) => `${target} (${kind})` },
  { title: "State", cell: ({ lastError }) => lastError ?? <Badge tone="good">OK</Badge> },
  {
    title: "Actions",
    kind: "actions",
    cell: ({ name }) => (
      <ChangeButton onClick={() => test(name).catch(showError)}>Test</ChangeButton>
    ),
  },
];

export function AlertSettings() {
  usePolledListings(POLL_INTERVAL_MS);
  return (
    <Card
      title="Alerts"
      description="Kelp sends a message when an incident opens, gets worse or ends. To remove a destination, run kelp alert rm."
      actions={<ChangeButton onClick={add}>Add destination</ChangeButton>}
    >
      <Loaded query={useApiListing("GET /alerts", {})}>
        {(rows) =>
          rows.length > 0 && (
            <Table label="Destinations" columns={COLUMNS} rows={rows} keyOf={({ name }) => name} />
          )
        }
      </Loaded>
    </Card>
  );
}

function DestinationDialog({ onClose }: { onClose: () => void }) {
  const [name, url, password, ca] = [useInput(), useInput(), useInput(), useInput()];
  const submit = () =>
    change("Sent a test message and added the destination.", "POST /alerts", {
      name: name.value.trim(),
      url: url.value.trim(),
      password: password.value,
      ca: ca.value.trim() || undefined,
    });
  return (
    <FormDialog title="Destination" submitLabel="Test and add" onSubmit={submit} onClose={onClose}>
      <Field label="Name">
        <input required autocapitalize="none" {...name} />
      </Field>
      <Field label="URL" hint={URL_HINT}>
        <input required autocapitalize="none" autocomplete="off" spellcheck={false} {...url} />
      </Field>
      <Field label="Password or token" hint="Optional.">
        <input type="password" autocomplete="new-password" {...password} />
      </Field>
      <Field label="CA certificate" hint="Optional, in PEM format.">
        <textarea rows={2} {...ca} />
      </Field>
    </FormDialog>
  );
}
