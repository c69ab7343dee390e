/** Edits notification rules. S3 replaces all rules at once, so each change rewrites the others. */
import { Plus, Trash } from "lucide";
import { useState } from "preact/hooks";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { refreshListings, useListing } from "../../client/use-listing.ts";
import { Button, Checkbox, Field, useInput } from "../../ui/controls.tsx";
import { KeyName } from "../../ui/key-name.tsx";
import { Badge, Card, type Column, Loaded, Notice, Table } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";
import { useBucketOptions } from "./queries.tsx";
import { type Bucket, readXmlSetting, writeSetting } from "./s3.ts";
import { element, serialize, textOf } from "./xml.ts";

const EVENT_LABELS: Readonly<Record<string, string>> = {
  "s3:ObjectCreated:*": "Object created",
  "s3:ObjectRemoved:*": "Object deleted",
  "s3:LifecycleExpiration:*": "Object expired",
  "s3:ObjectTagging:*": "Tags changed",
  "s3:ObjectAcl:Put": "ACL changed",
};

const idOf = (rule: Element) => textOf(rule, "Id");
const webhookOf = (rule: Element) => textOf(rule, "Topic, Queue").split(":").at(-1) ?? "";

/** Returns a pattern such as "photos/*.jpg". Filter values are URL-encoded. */
function describeKeys(rule: Element): string {
  const [prefix, suffix] = ["Prefix", "Suffix"].map((name) => {
    const filter = [...rule.querySelectorAll("FilterRule")].find(
      (each) => textOf(each, "Name") === name,
    );
    return decodeURIComponent((filter ? textOf(filter, "Value") : "").replaceAll("+", " "));
  });
  return `${prefix}*${suffix}`;
}

async function readRules(bucket: Bucket): Promise<Element[]> {
  return [...((await readXmlSetting(bucket, "notification"))?.children ?? [])];
}

async function changeRules(bucket: Bucket, removed: readonly Element[], added = "") {
  const kept = (await readRules(bucket)).filter((rule) => !removed.map(idOf).includes(idOf(rule)));
  const document = element("NotificationConfiguration", [...kept.map(serialize), added]);
  await writeSetting(bucket, "notification", document);
  refreshListings();
}

export function NotificationsCard({ bucket }: { bucket: Bucket }) {
  const query = useListing("notification", () => readRules(bucket));
  const webhooks = useBucketOptions(bucket).data?.webhooks;
  const isOrphan = (rule: Element) => webhooks?.includes(webhookOf(rule)) === false;
  const remove = (rule: Element) => {
    // The gateway rejects a configuration that names an unavailable webhook.
    const orphans = (query.data ?? []).filter((each) => each !== rule && isOrphan(each));
    openDialog((close) => (
      <FormDialog
        title="Delete this notification rule?"
        submitLabel="Delete rule"
        isDangerous
        onSubmit={() => changeRules(bucket, [rule, ...orphans])}
        onClose={close}
      >
        <p>
          Webhook {webhookOf(rule)} will receive no new events from this rule.
          {orphans.length > 0 &&
            ` This also deletes ${formatQuantity(orphans.length, "rule")} whose webhook is unavailable.`}
        </p>
      </FormDialog>
    ));
  };
  const columns: Column<Element>[] = [
    {
      title: "Webhook",
      cell: (rule) => (
        <span class="row">
          {webhookOf(rule)}
          {isOrphan(rule) && <Badge tone="warning">unavailable</Badge>}
        </span>
      ),
    },
    { title: "Keys", cell: (rule) => <KeyName text={describeKeys(rule)} /> },
    {
      title: "Events",
      kind: "secondary",
      cell: (rule) =>
        [...rule.querySelectorAll("Event")]
          .map(({ textContent: event }) => EVENT_LABELS[event ?? ""] ?? event)
          .join(", "),
    },
    {
      title: "Actions",
      kind: "actions",
      cell: (rule) => (
        <Button
          kind="quiet"
          icon={Trash}
          label={`Delete the rule for ${webhookOf(rule)}`}
          onClick={() => remove(rule)}
        />
      ),
    },
  ];
  const add = () => openDialog((close) => <RuleDialog bucket={bucket} onClose={close} />);
  return (
    <Card
      title="Notifications"
      description="Rules that send an event to a webhook when an object changes."
      actions={
        <Button icon={Plus} onClick={add}>
          Add notification
        </Button>
      }
    >
      <Loaded query={query}>
        {(rules) =>
          rules.length > 0 && (
            <Table label="Notification rules" columns={columns} rows={rules} keyOf={idOf} />
          )
        }
      </Loaded>
    </Card>
  );
}

function RuleDialog({ bucket, onClose }: { bucket: Bucket; onClose: () => void }) {
  const options = useBucketOptions(bucket);
  const selected = useInput();
  const webhook = selected.value || options.data?.webhooks[0];
  const [events, setEvents] = useState(["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]);
  const prefix = useInput();
  const suffix = useInput();
  const save = (): Promise<void> => {
    const filters = Object.entries({ Prefix: prefix.value, Suffix: suffix.value })
      .filter(([, text]) => text !== "")
      .map(([name, text]) => {
        const value = encodeURIComponent(text).replaceAll("%2F", "/");
        return element("FilterRule", [element("Name", name), element("Value", value)]);
      });
    const rule = element("TopicConfiguration", [
      element("Topic", `arn:aws:sns:::${webhook}`),
      ...events.map((event) => element("Event", event)),
      element("Filter", [element("S3Key", filters)]),
    ]);
    return changeRules(bucket, [], rule);
  };
  const form = (webhooks: readonly string[]) => (
    <>
      <Field label="Webhook">
        <select {...selected} value={webhook}>
          {webhooks.map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </Field>
      {Object.entries(EVENT_LABELS).map(([event, label]) => (
        <Checkbox
          key={event}
          label={label}
          checked={events.includes(event)}
          onChange={(isOn) =>
            setEvents(isOn ? [...events, event] : events.filter((each) => each !== event))
          }
        />
      ))}
      <div class="buckets-pair">
        <Field label="Key prefix">
          <input placeholder="Any" spellcheck={false} {...prefix} />
        </Field>
        <Field label="Key suffix">
          <input placeholder="Any" spellcheck={false} {...suffix} />
        </Field>
      </div>
    </>
  );
  return (
    <FormDialog
      title="Add notification rule"
      submitLabel="Save rule"
      canSubmit={webhook !== undefined && events.length > 0}
      onSubmit={save}
      onClose={onClose}
    >
      <Loaded query={options}>
        {({ webhooks }) =>
          webhooks.length > 0 ? (
            form(webhooks)
          ) : (
            <Notice>
              No webhook is available to this bucket's owner. An operator can add one with{" "}
              <code>kelp bucket webhook create</code>.
            </Notice>
          )
        }
      </Loaded>
    </FormDialog>
  );
}
