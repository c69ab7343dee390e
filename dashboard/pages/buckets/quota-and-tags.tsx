/** The cards for a bucket's quota and tags. */
import { Plus } from "lucide";
import type { UsageView } from "../../../admin/view/schemas.ts";
import { formatBytes, formatCount } from "../../../cluster/base/format.ts";
import { session } from "../../client/api.ts";
import { Button, ChangeButton, Field, useInput } from "../../ui/controls.tsx";
import { change } from "../../ui/forms.tsx";
import { KeyName } from "../../ui/key-name.tsx";
import { Card, type Column, Table } from "../../ui/layout.tsx";
import { FormDialog, openDialog, showError } from "../../ui/overlays.tsx";
import { describeQuota, UsageMeter, useQuotaFields } from "../../ui/quota.tsx";
import { fullNameOf } from "./queries.tsx";
import type { SettingsDialogProps, SettingsProps } from "./sharing.tsx";

export function QuotaAndTags({
  usage,
  ...props
}: SettingsProps & { usage: UsageView | undefined }) {
  const { quota } = props.settings;
  const edit = () => openDialog((close) => <QuotaDialog {...props} onClose={close} />);
  return (
    <div class="columns">
      <Card
        title="Quota"
        description="Only an admin can change it."
        actions={
          session.value?.user?.role === "admin" && <Button onClick={edit}>Edit quota</Button>
        }
      >
        {usage === undefined ? (
          <p>{describeQuota(quota)}</p>
        ) : (
          <>
            <UsageMeter
              label="Size"
              used={usage.bytes}
              limit={quota.bytesMax}
              format={formatBytes}
            />
            <UsageMeter
              label="Objects"
              used={usage.objects}
              limit={quota.objectsMax}
              format={formatCount}
            />
          </>
        )}
      </Card>
      <TagsCard {...props} />
    </div>
  );
}

function QuotaDialog({ bucket, settings, onClose }: SettingsDialogProps) {
  const { fields, quota } = useQuotaFields(settings.quota);
  const { bytesMax = 0, objectsMax = 0 } = quota ?? {};
  const input = { bucket: fullNameOf(bucket), quota: { bytesMax, objectsMax } };
  const submit = () => change("Saved the quota.", "PATCH /buckets/:bucket", input);
  return (
    <FormDialog
      title={`Quota of ${bucket.name}`}
      submitLabel="Save"
      canSubmit={quota !== undefined}
      onSubmit={submit}
      onClose={onClose}
    >
      <p>Old versions and unfinished uploads count too. The owner's quota also applies.</p>
      {fields}
    </FormDialog>
  );
}

/** Removes the tag if `value` is undefined. */
function saveTag({ bucket, settings }: SettingsProps, key: string, value?: string): Promise<void> {
  const tags = settings.tags.filter((tag) => tag.key !== key);
  if (value !== undefined) tags.push({ key, value });
  return change("Saved the tags.", "PATCH /buckets/:bucket", { bucket: fullNameOf(bucket), tags });
}

function TagsCard(props: SettingsProps) {
  const { tags } = props.settings;
  const columns: Column<(typeof tags)[number]>[] = [
    { title: "Key", cell: ({ key }) => <KeyName text={key} /> },
    { title: "Value", cell: ({ value }) => <KeyName text={value} /> },
    {
      title: "Actions",
      kind: "actions",
      cell: ({ key }) => (
        <ChangeButton
          label={`Remove tag ${key}`}
          onClick={() => void saveTag(props, key).catch(showError)}
        >
          Remove
        </ChangeButton>
      ),
    },
  ];
  const add = () => openDialog((close) => <TagDialog {...props} onClose={close} />);
  return (
    <Card
      title="Tags"
      description="Labels such as a team or a project."
      actions={
        <ChangeButton icon={Plus} onClick={add}>
          Add tag
        </ChangeButton>
      }
    >
      {tags.length > 0 && (
        <Table label="Tags" columns={columns} rows={tags} keyOf={({ key }) => key} />
      )}
    </Card>
  );
}

function TagDialog(props: SettingsDialogProps) {
  const key = useInput();
  const value = useInput();
  return (
    <FormDialog
      title="Add a tag"
      submitLabel="Add"
      onSubmit={() => saveTag(props, key.value, value.value)}
      onClose={props.onClose}
    >
      <div class="fields">
        <Field label="Key">
          <input required {...key} />
        </Field>
        <Field label="Value">
          <input {...value} />
        </Field>
      </div>
    </FormDialog>
  );
}
