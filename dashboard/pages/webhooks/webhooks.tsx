/** The webhooks that receive bucket notifications, and their undelivered events. */
import { Trash2, Webhook } from "lucide";
import type { WebhookView } from "../../../admin/view/schemas.ts";
import { formatCount, formatQuantity } from "../../../cluster/base/format.ts";
import { path, request } from "../../client/api.ts";
import { usePolling, useQuery } from "../../client/use-query.ts";
import { ChangeButton, Copyable } from "../../ui/controls.tsx";
import {
  Badge,
  Card,
  type Column,
  Empty,
  Loaded,
  Notice,
  Page,
  Table,
  Time,
} from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";

const POLL_INTERVAL_MS = 5_000;

export function WebhooksPage() {
  const load = () => request<WebhookView[]>("GET", "/webhooks");
  const query = useQuery("webhooks", load, usePolling(POLL_INTERVAL_MS));
  return (
    <Page
      title="Webhooks"
      description="Webhooks receive bucket notifications. A bucket's rules name one by its ARN."
    >
      <Loaded query={query}>
        {(webhooks) => <WebhookList webhooks={webhooks} onChange={query.reload} />}
      </Loaded>
      <Card
        title="Add a webhook"
        description="The gateways connect to its URL, so adding one needs a cluster credential."
      >
        <Copyable text="kelp webhook create NAME URL --allow USER" />
      </Card>
    </Page>
  );
}

function WebhookList(props: { webhooks: readonly WebhookView[]; onChange: () => void }) {
  const { webhooks, onChange } = props;
  if (webhooks.length === 0) return <Empty icon={Webhook} title="No webhooks" />;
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
          onClick={() => confirmRemoval(name, onChange)}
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
      <Card title={formatQuantity(webhooks.length, "webhook")}>
        <Table label="Webhooks" columns={columns} rows={webhooks} keyOf={({ name }) => name} />
      </Card>
    </>
  );
}

function State({ webhook: { isFull, lastError } }: { webhook: WebhookView }) {
  if (isFull) return <Badge tone="bad">Blocking writes</Badge>;
  if (lastError !== undefined) return <Badge tone="warning">Failing</Badge>;
  return <Badge tone="good">OK</Badge>;
}

function confirmRemoval(name: string, onChange: () => void): void {
  openDialog((close) => (
    <FormDialog
      title={`Remove webhook ${name}?`}
      submitLabel="Remove webhook"
      isDangerous
      onClose={close}
      onSubmit={() => request("DELETE", path`/webhooks/${name}`).then(onChange)}
    >
      <p>
        Its undelivered events are discarded, and so are later events of the rules that name it.
      </p>
    </FormDialog>
  ));
}
