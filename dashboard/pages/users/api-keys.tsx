/** A user's keys for the admin API. */
import { Plus } from "lucide";
import type { UserView } from "../../../admin/view/schemas.ts";
import { request } from "../../client/api.ts";
import { ChangeButton } from "../../ui/controls.tsx";
import { Card, type Column, Table, Time } from "../../ui/layout.tsx";
import { openDialog, useSubmit } from "../../ui/overlays.tsx";
import { RevokeKeyDialog, showNewKey, type UserProps } from "./user-dialogs.tsx";
import "./users.css";

export function AddApiKeyButton({ user, onChange }: UserProps) {
  const { onSubmit, isBusy, errorNotice } = useSubmit(async () => {
    showNewKey(user, await request("POST /users/:user/api-keys", { user: user.name }), "API key");
    onChange();
  });
  return (
    <>
      <ChangeButton icon={Plus} isBusy={isBusy} onClick={onSubmit}>
        Add API key
      </ChangeButton>
      {errorNotice}
    </>
  );
}

export function ApiKeysCard({ user, onChange }: UserProps) {
  const isProvisioner = user.role === "provisioner";
  const revoke = (accessKey: string) =>
    openDialog((close) => (
      <RevokeKeyDialog user={user} accessKey={accessKey} onChange={onChange} onClose={close} />
    ));
  const columns: Column<UserView["apiKeys"][number]>[] = [
    { title: "API key", cell: ({ accessKey }) => <code class="users-key">{accessKey}</code> },
    { title: "Created", kind: "secondary", cell: ({ createdMs }) => <Time ms={createdMs} /> },
    {
      title: "Actions",
      kind: "actions",
      cell: ({ accessKey }) => (
        <ChangeButton label={`Revoke ${accessKey}`} onClick={() => revoke(accessKey)}>
          Revoke
        </ChangeButton>
      ),
    },
  ];
  return (
    <Card
      title="API keys"
      description={
        isProvisioner
          ? `These give access to the data of volumes. To add one, run kelp user key create ${user.name} --api.`
          : "These have the user's role in the admin API and the dashboard. Access keys do not."
      }
      actions={!isProvisioner && <AddApiKeyButton user={user} onChange={onChange} />}
    >
      {user.apiKeys.length === 0 ? (
        <p class="muted">None.</p>
      ) : (
        <Table
          label="API keys"
          columns={columns}
          rows={user.apiKeys}
          keyOf={(key) => key.accessKey}
        />
      )}
    </Card>
  );
}
