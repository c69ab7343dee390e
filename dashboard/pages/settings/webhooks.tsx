/** The webhooks that receive bucket notifications, and their undelivered events. */
import { Trash2 } from "lucide";
import type { WebhookView } from "../../../admin/view/schemas.ts";
import { formatCount } from "../../../cluster/base/format.ts";
import { request } from "../../client/api.ts";
import { refreshListings, useApiListing, usePolledListings } from "../../client/use-listing.ts";
import { ChangeButton, Copyable } from "../../ui/controls.tsx";
import { Badge, Card, type Column, Loaded, Notice, Table, Time } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";

const POLL_INTERVAL_MS = 10_000;

export function WebhooksCard() {
  usePolledListings(POLL_INTERVAL_MS);
  const query = useApiListing("GET /webhooks", {});
  return (
    <Card
      title="Bucket webhooks"
      description="Webhooks receive bucket notifications. A bucket's rules name one by its ARN."
    >
      <Loaded query={query}>{(webhooks) => <WebhookList webhooks={webhooks} />}</Loaded>
      <div class="row muted">
        To add one, run this on a server:
        <Copyable text="kelp bucket webhook create NAME URL --allow USER" />
      </div>
    </Card>
  );
}

function WebhookList({ webhooks }: { webhooks: readonly WebhookView[] }) {
  if (webhooks.length === 0) return <p>No webhooks.</p>;
  const columns: Column<WebhookView>[] = [
    { title: "ARN", cell: ({ arn }) => <Copyable text={arn} label="Copy ARN" /> },
    { title: "Server", kind: "secondary", cell: ({ origin }) => origin },
    { title: "Allowed owners", kind: "secondary", cell: ({ owners }) => owners.join(", ") },
    { title: "State", cell: (webhook) => <State webhook={webhook} /> },
    { title: "Pending", kind: "number", cell: ({ pendingEvents }) => formatCount(pendingEvents) },
    {
      title: "Oldest event",
      kind: "secondary",
      cell: ({ oldestEventMs }) => oldestEventMs !== undefined && <Time ms={oldestEventMs} />,
    },
    {
      title: "Actions",
      kind: "actions",
      cell: ({ name }) => (
        <ChangeButton
          kind="quiet"
          icon={Trash2}
          label={`Remove ${name}`}
          onClick={() => confirmRemoval(name)}
        />
      ),
    },
  ];
  const failing = webhooks.filter(({ lastError }) => lastError !== undefined);
  return (
    <>
      {failing.map(({ name, lastError }) => (
        <Notice key={name} tone="warning">
          Cannot notify {name}: {lastError}
        </Notice>
      ))}
      <Table label="Webhooks" columns={columns} rows={webhooks} keyOf={({ name }) => name} />
    </>
  );
}

function State({ webhook: { isFull, lastError } }: { webhook: WebhookView }) {
  if (isFull) return <Badge tone="bad">Blocking writes</Badge>;
  if (lastError !== undefined) return <Badge tone="warning">Failing</Badge>;
  return <Badge tone="good">OK</Badge>;
}

function confirmRemoval(name: string): void {
  openDialog((close) => (
    <FormDialog
      title={`Remove webhook ${name}?`}
      submitLabel="Remove webhook"
      isDangerous
      onClose={close}
      onSubmit={() => request("DELETE /webhooks/:name", { name }).then(refreshListings)}
    >
      <p>
        Its undelivered events are discarded, and so are later events of the rules that name it.
      </p>
    </FormDialog>
  ));
}
