/** A bucket's grants and CORS rules, and what the recipient of a grant sees. */
import { Folder, Lock, Plus, Users } from "lucide";
import type {
  BucketSettingsView,
  BucketView,
  CorsRuleView,
  GrantView,
} from "../../../admin/view/bucket-schemas.ts";
import { createCorsRule } from "../../../admin/view/buckets.ts";
import { ChangeButton, Field, Icon, useInput } from "../../ui/controls.tsx";
import { ACCESS_LABELS, change, useAccessFields } from "../../ui/forms.tsx";
import { KeyName } from "../../ui/key-name.tsx";
import { Badge, Card, type Column, Empty, Table } from "../../ui/layout.tsx";
import { FormDialog, openDialog, showError } from "../../ui/overlays.tsx";
import { linkToBucket } from "./names.tsx";
import { fullNameOf } from "./queries.tsx";
import type { Bucket } from "./s3.ts";

export interface SettingsProps {
  readonly bucket: Bucket;
  readonly settings: BucketSettingsView;
}

export interface SettingsDialogProps extends SettingsProps {
  readonly onClose: () => void;
}

export function AccessBadges({ info: { isPublic, callerGrants, settings } }: { info: BucketView }) {
  const isShared = (settings?.grants ?? callerGrants).length > 0;
  return (
    <>
      {isPublic && <Badge tone="warning">Public</Badge>}
      {isShared && (
        <Badge tone="moving">{callerGrants.length > 0 ? "Shared with you" : "Shared"}</Badge>
      )}
    </>
  );
}

/** Replaces the listing of a folder that the user may not list. */
export function SharedPrefixes({ bucket, info }: { bucket: Bucket; info: BucketView }) {
  const prefixes = [...new Set(info.callerGrants.map(({ prefix }) => prefix))].sort();
  if (prefixes.length === 0)
    return (
      <Card>
        <Empty icon={Lock} title="You have no access to the objects in this bucket" />
      </Card>
    );
  const cell = (prefix: string) => (
    <a class="buckets-entry" href={linkToBucket(bucket, { prefix })}>
      <Icon of={Folder} />
      <KeyName text={prefix} />
    </a>
  );
  return (
    <Card>
      <Table
        label="Shared prefixes"
        columns={[{ title: "You have access to", cell }]}
        rows={prefixes}
        keyOf={String}
      />
    </Card>
  );
}

export function SharingTab(props: SettingsProps) {
  return (
    <>
      <GrantsCard {...props} />
      <CorsCard {...props} />
    </>
  );
}

function GrantsCard(props: SettingsProps) {
  const { grants } = props.settings;
  const revoke = ({ type, name, prefix }: GrantView): void => {
    const grant = { bucket: fullNameOf(props.bucket), type, name, prefix };
    change(`Revoked the grant of ${name}.`, "POST /buckets/:bucket/revocations", grant).catch(
      showError,
    );
  };
  const columns: Column<GrantView>[] = [
    {
      title: "Shared with",
      cell: ({ type, name, isOrphaned }) => (
        <div class="row">
          {name}
          {type === "group" && <Badge>Group</Badge>}
          {isOrphaned && <Badge tone="warning">Removed user</Badge>}
        </div>
      ),
    },
    {
      title: "Permission",
      cell: ({ access }) => (access === "replicate" ? "Replicate" : ACCESS_LABELS[access]),
    },
    {
      title: "Prefix",
      cell: ({ prefix }) =>
        prefix ? <KeyName text={prefix} /> : <span class="muted">Whole bucket</span>,
    },
    {
      title: "Actions",
      kind: "actions",
      cell: (grant) => (
        <ChangeButton label={`Revoke the grant of ${grant.name}`} onClick={() => revoke(grant)}>
          Revoke
        </ChangeButton>
      ),
    },
  ];
  const add = () => openDialog((close) => <GrantDialog {...props} onClose={close} />);
  return (
    <Card
      title="Users and groups"
      description="Their uploads belong to the bucket's owner. Public access and the policy are under Settings."
      actions={
        <ChangeButton kind="primary" icon={Plus} onClick={add}>
          Share bucket
        </ChangeButton>
      }
    >
      {grants.length === 0 ? (
        <Empty icon={Users} title="This bucket has no grants" />
      ) : (
        <Table
          label="Grants"
          columns={columns}
          rows={grants}
          keyOf={(grant) => JSON.stringify(grant)}
        />
      )}
    </Card>
  );
}

function GrantDialog({ bucket, onClose }: SettingsDialogProps) {
  const type = useInput("user");
  const name = useInput();
  const { fields, ...access } = useAccessFields();
  const grant = {
    bucket: fullNameOf(bucket),
    type: type.value as GrantView["type"],
    name: name.value.trim(),
    ...access,
  };
  const submit = () =>
    change(`Shared the bucket with ${grant.name}.`, "POST /buckets/:bucket/grants", grant);
  return (
    <FormDialog
      title={`Share ${bucket.name}`}
      submitLabel="Share"
      onSubmit={submit}
      onClose={onClose}
    >
      <div class="fields">
        <Field label="Share with">
          <select {...type}>
            <option value="user">A user</option>
            <option value="group">A group</option>
          </select>
        </Field>
        <Field label="Name">
          <input required autocapitalize="none" spellcheck={false} {...name} />
        </Field>
      </div>
      {fields}
    </FormDialog>
  );
}

function saveCors(bucket: Bucket, cors: readonly CorsRuleView[]): Promise<void> {
  const input = { bucket: fullNameOf(bucket), cors };
  return change("Saved the CORS rules.", "PATCH /buckets/:bucket", input);
}

function CorsCard(props: SettingsProps) {
  const { cors } = props.settings;
  const remove = (rule: CorsRuleView) =>
    void saveCors(
      props.bucket,
      cors.filter((each) => each !== rule),
    ).catch(showError);
  const columns: Column<CorsRuleView>[] = [
    { title: "Origins", cell: ({ origins }) => <KeyName text={origins.join(", ")} /> },
    { title: "Methods", kind: "secondary", cell: ({ methods }) => methods.join(", ") },
    {
      title: "Actions",
      kind: "actions",
      cell: (rule) => <ChangeButton onClick={() => remove(rule)}>Remove</ChangeButton>,
    },
  ];
  const add = () => openDialog((close) => <CorsDialog {...props} onClose={close} />);
  return (
    <Card
      title="CORS"
      description="Lets the pages of other websites send requests to this bucket. They still need permission."
      actions={
        <ChangeButton icon={Plus} onClick={add}>
          Add origin
        </ChangeButton>
      }
    >
      {cors.length > 0 && (
        <Table
          label="CORS rules"
          columns={columns}
          rows={cors}
          keyOf={(rule) => cors.indexOf(rule)}
        />
      )}
    </Card>
  );
}

function CorsDialog({ bucket, settings, onClose }: SettingsDialogProps) {
  const origin = useInput();
  const submit = () => saveCors(bucket, [...settings.cors, createCorsRule([origin.value])]);
  return (
    <FormDialog title="Add a CORS rule" submitLabel="Add" onSubmit={submit} onClose={onClose}>
      <Field label="Origin" hint="For example, https://app.example.com, or * for any website.">
        <input required autocapitalize="none" spellcheck={false} {...origin} />
      </Field>
    </FormDialog>
  );
}
