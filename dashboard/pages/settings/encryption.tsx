/** The master keys of server-side encryption. */
import { Ban, Play, Plus, RefreshCw } from "lucide";
import type { MasterKeyView } from "../../../admin/view/schemas.ts";
import { request } from "../../client/api.ts";
import { refreshListings, useApiListing } from "../../client/use-listing.ts";
import { ChangeButton, Field, Menu, useInput } from "../../ui/controls.tsx";
import { change } from "../../ui/forms.tsx";
import { Badge, Card, type Column, Loaded, Table, Time } from "../../ui/layout.tsx";
import { FormDialog, openDialog, showError } from "../../ui/overlays.tsx";

/** The key of SSE-S3, which cannot be disabled. */
const DEFAULT_KEY = "default";

export function EncryptionCard() {
  const query = useApiListing("GET /kms/keys", {});
  const create = () => openDialog((close) => <CreateKeyDialog onClose={close} />);
  return (
    <Card
      title="Encryption"
      description="Master keys protect the objects that use server-side encryption."
      actions={
        <ChangeButton icon={Plus} onClick={create}>
          Create key
        </ChangeButton>
      }
    >
      <Loaded query={query}>{(keys) => <KeyList keys={keys} />}</Loaded>
    </Card>
  );
}

function KeyList({ keys }: { keys: readonly MasterKeyView[] }) {
  if (keys.length === 0)
    return <p>No master keys. SSE-S3 creates its key on first use. For SSE-KMS, create one.</p>;
  const columns: Column<MasterKeyView>[] = [
    { title: "Key", cell: ({ name }) => name },
    {
      title: "State",
      cell: ({ isEnabled, versionCount }) =>
        versionCount === 0 ? (
          <Badge tone="bad">Damaged</Badge>
        ) : (
          <Badge tone={isEnabled ? "good" : "bad"}>{isEnabled ? "Enabled" : "Disabled"}</Badge>
        ),
    },
    {
      title: "Used for",
      kind: "secondary",
      cell: ({ name }) => (name === DEFAULT_KEY ? "SSE-S3" : "SSE-KMS"),
    },
    { title: "Versions", kind: "number", cell: ({ versionCount }) => versionCount },
    {
      title: "Newest version",
      kind: "secondary",
      cell: (key) => key.versionCount > 0 && <Time ms={key.rotatedMs} />,
    },
    {
      title: "Actions",
      kind: "actions",
      cell: (key) => key.versionCount > 0 && <KeyMenu {...key} />,
    },
  ];
  return <Table label="Master keys" columns={columns} rows={keys} keyOf={({ name }) => name} />;
}

function KeyMenu({ name, isEnabled }: MasterKeyView) {
  const rotate = () =>
    change(`New objects use a new version of ${name}.`, "POST /kms/keys/:name/versions", { name });
  const route = "PATCH /kms/keys/:name";
  const enable = () => change(`Enabled ${name}.`, route, { name, isEnabled: true });
  const disable = () => change(`Disabled ${name}.`, route, { name, isEnabled: false });
  const confirmDisable = () =>
    openDialog((close) => (
      <FormDialog
        title={`Disable ${name}?`}
        submitLabel="Disable"
        isDangerous
        onSubmit={disable}
        onClose={close}
      >
        <p>Objects that use this key cannot be read or written until you enable it again.</p>
      </FormDialog>
    ));
  const items = [
    { label: "Rotate", icon: RefreshCw, onSelect: () => void rotate().catch(showError) },
    !isEnabled && { label: "Enable", icon: Play, onSelect: () => void enable().catch(showError) },
    isEnabled &&
      name !== DEFAULT_KEY && {
        label: "Disable",
        icon: Ban,
        isDangerous: true,
        onSelect: confirmDisable,
      },
  ];
  return <Menu label={`Actions for ${name}`} items={items} />;
}

function CreateKeyDialog({ onClose }: { onClose: () => void }) {
  const input = useInput();
  const name = input.value.trim();
  const submit = () => request("POST /kms/keys", { name }).then(refreshListings);
  return (
    <FormDialog
      title="Create key"
      submitLabel="Create"
      canSubmit={name !== ""}
      onSubmit={submit}
      onClose={onClose}
    >
      <Field
        label="Key name"
        hint="Clients send it as the KMS key ID. For the buckets of a tenant, enter TENANT:NAME."
      >
        <input {...input} />
      </Field>
    </FormDialog>
  );
}
