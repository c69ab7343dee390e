/** The S3 servers that hold the off-site copies. */
import { useState } from "preact/hooks";
import { formatGrants, parseGrants } from "../../../admin/view/remote-grants.ts";
import type { RemoteView } from "../../../admin/view/remote-schemas.ts";
import { ChangeButton, Checkbox, Field, useInput } from "../../ui/controls.tsx";
import { ConfirmButton, change, useRemotes } from "../../ui/forms.tsx";
import { Card, type Column, Loaded, Table } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";

const MIB = 2 ** 20;

const edit = (remote?: RemoteView) =>
  openDialog((close) => <RemoteDialog remote={remote} onClose={close} />);
const remove = (name: string) => change(`Removed ${name}.`, "DELETE /remotes/:name", { name });

const listColumns = (lockedTarget = ""): readonly Column<RemoteView>[] => [
  { title: "Name", cell: ({ name }) => name },
  { title: "URL", kind: "secondary", cell: ({ url }) => url },
  {
    title: "Allowed for",
    kind: "secondary",
    cell: ({ grants }) => formatGrants(grants).replaceAll(",", ", ") || "Only admins",
  },
  {
    title: "Actions",
    kind: "actions",
    cell: (remote) =>
      lockedTarget.startsWith(`${remote.name}/`) ? (
        "Use kelp remote"
      ) : (
        <>
          <ChangeButton onClick={() => edit(remote)}>Edit</ChangeButton>{" "}
          <ConfirmButton label="Remove" onConfirm={() => remove(remote.name)}>
            Replication and backups to {remote.name} stop. The data on it remains.
          </ConfirmButton>
        </>
      ),
  },
];

export function RemotesCard({ lockedTarget }: { lockedTarget: string | undefined }) {
  const columns = listColumns(lockedTarget);
  return (
    <Card
      title="Remotes"
      description="Other Kelp clusters or S3 servers."
      actions={<ChangeButton onClick={() => edit()}>Add remote</ChangeButton>}
    >
      <Loaded query={useRemotes()}>
        {(rows) =>
          rows.length > 0 && (
            <Table label="Remotes" columns={columns} rows={rows} keyOf={({ name }) => name} />
          )
        }
      </Loaded>
    </Card>
  );
}

function RemoteDialog({
  remote,
  onClose,
}: {
  remote: RemoteView | undefined;
  onClose: () => void;
}) {
  const name = useInput(remote?.name);
  const limit = useInput(`${(remote?.bytesPerSecond ?? 0) / MIB || ""}`);
  const oldGrants = formatGrants(remote?.grants ?? []);
  const grants = useInput(oldGrants);
  const [keepsCa, setKeepsCa] = useState(remote?.hasCa ?? false);
  const ca = useInput();
  const inputs = {
    url: useInput(remote?.url),
    accessKey: useInput(remote?.accessKey),
    secretKey: useInput(),
    region: useInput(remote?.region),
  };
  const submit = async () => {
    // Any connection setting in the request makes the server test the remote, which may be down.
    const changed = Object.entries(inputs)
      .map(([field, { value }]) => [field, value.trim()])
      .filter(([field, value]) => value !== "" && value !== remote?.[field as keyof RemoteView]);
    const body = {
      name: name.value,
      // The form requires the fields that a new remote needs.
      ...(Object.fromEntries(changed) as Record<keyof typeof inputs, string>),
      ...(!keepsCa && (remote?.hasCa || ca.value !== "") && { ca: ca.value.trim() }),
      // Resending a grant would give it to a new user with the name of a removed one.
      ...(grants.value !== oldGrants && { grants: parseGrants(grants.value) }),
      bytesPerSecond: Math.round(Number(limit.value) * MIB),
    };
    return remote
      ? change("Saved the remote.", "PATCH /remotes/:name", body)
      : change("Tested and added the remote.", "POST /remotes", body);
  };
  return (
    <FormDialog title="Remote" submitLabel="Save" onSubmit={submit} onClose={onClose}>
      <Field label="Name">
        <input required readOnly={remote !== undefined} {...name} />
      </Field>
      <Field label="URL">
        <input required type="url" {...inputs.url} />
      </Field>
      <Field label="Access key">
        <input required autocomplete="off" {...inputs.accessKey} />
      </Field>
      <Field label="Secret key" hint={remote && "Needed only for a new key or URL."}>
        <input
          required={!remote}
          type="password"
          autocomplete="new-password"
          {...inputs.secretKey}
        />
      </Field>
      <Field label="Region" hint="Optional.">
        <input {...inputs.region} />
      </Field>
      {remote?.hasCa && (
        <Checkbox label="Keep the stored CA" checked={keepsCa} onChange={setKeepsCa} />
      )}
      {!keepsCa && (
        <Field label="CA certificate" hint="Optional, in PEM format.">
          <textarea rows={2} {...ca} />
        </Field>
      )}
      <Field label="Bandwidth limit" hint="Optional, in MiB/s.">
        <input type="number" min="0" step="any" {...limit} />
      </Field>
      <Field
        label="Allowed for"
        hint="Optional. Who may replicate to which of its buckets: ann=photos,group:lab=lab-*"
      >
        <input autocapitalize="none" spellcheck={false} {...grants} />
      </Field>
    </FormDialog>
  );
}
