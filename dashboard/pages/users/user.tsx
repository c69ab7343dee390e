/** One user: profile, usage against the quota, access keys and policies. */
import { Ban, FolderOpen, Gauge, KeyRound, Pencil, Play, Plus, Trash2 } from "lucide";
import type { ComponentType } from "preact";
import type { UserView } from "../../../admin/view/schemas.ts";
import { formatBytes, formatCount, formatRateLimit } from "../../../cluster/base/format.ts";
import { isReadOnly, ROLE_LABELS } from "../../client/api.ts";
import { linkTo } from "../../client/route.ts";
import { useApi } from "../../client/use-query.ts";
import { Button, ChangeButton, Icon, Menu } from "../../ui/controls.tsx";
import {
  Badge,
  Card,
  type Column,
  Empty,
  Facts,
  Loaded,
  Page,
  Table,
  Time,
} from "../../ui/layout.tsx";
import { openDialog, showError, showToast, useSubmit } from "../../ui/overlays.tsx";
import { UsageMeter } from "../../ui/quota.tsx";
import { ApiKeysCard } from "./api-keys.tsx";
import { RestoresCard } from "./restores.tsx";
import {
  changeUser,
  createKey,
  DeleteUserDialog,
  EditUserDialog,
  indentPolicy,
  isAdminSession,
  isSelf,
  PolicyDialog,
  QuotaDialog,
  RevokeKeyDialog,
  ScopedKeyDialog,
  SuspendDialog,
  showKeyPolicy,
  type UserDialogProps,
  type UserProps,
} from "./user-dialogs.tsx";

const opener = (Dialog: ComponentType<UserDialogProps>, props: UserProps) => () =>
  openDialog((close) => <Dialog {...props} onClose={close} />);

const bucketsLink = ({ id }: UserView) => linkTo("buckets", "", { user: id });

export function UserPage({ name }: { name: string }) {
  const query = useApi("GET /users/:user", { user: name });
  const { data: user, reload: onChange } = query;
  const actions = user && !isReadOnly() && (
    <>
      <a class="button" href={bucketsLink(user)}>
        <Icon of={FolderOpen} /> Browse buckets
      </a>
      <UserMenu user={user} onChange={onChange} />
    </>
  );
  return (
    <Page title={name} description={<a href={linkTo("users")}>All users</a>} actions={actions}>
      <Loaded query={query}>
        {(loaded) => (
          <>
            <div class="columns">
              <ProfileCard user={loaded} onChange={onChange} />
              <UsageCard user={loaded} onChange={onChange} />
            </div>
            <RestoresCard user={loaded} />
            <KeysCard user={loaded} onChange={onChange} />
            {(loaded.role !== "user" || loaded.apiKeys.length > 0) && !loaded.oidc && (
              <ApiKeysCard user={loaded} onChange={onChange} />
            )}
            {loaded.role === "user" && <PolicyCard user={loaded} onChange={onChange} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}

export function UserBadges({ user }: { user: UserView }) {
  return (
    <div class="row">
      {user.role === "user" ? (
        <Badge>User</Badge>
      ) : (
        <Badge tone="moving">{ROLE_LABELS[user.role]}</Badge>
      )}
      {user.isSuspended && <Badge tone="warning">Suspended</Badge>}
      {user.policy !== undefined && <Badge>Restricted</Badge>}
      {isSelf(user) && <Badge tone="good">You</Badge>}
    </div>
  );
}

export function UserMenu(props: UserProps) {
  const { user } = props;
  const resume = () =>
    void changeUser(props, { isSuspended: false }).then(
      () => showToast(`Resumed ${user.name}.`),
      showError,
    );
  const items = [
    {
      label: "Browse buckets",
      icon: FolderOpen,
      onSelect: () => location.assign(bucketsLink(user)),
    },
    { label: "Edit profile", icon: Pencil, onSelect: opener(EditUserDialog, props) },
    { label: "Edit quota", icon: Gauge, onSelect: opener(QuotaDialog, props) },
    user.isSuspended
      ? { label: "Resume", icon: Play, onSelect: resume }
      : { label: "Suspend", icon: Ban, onSelect: opener(SuspendDialog, props) },
    { label: "Delete", icon: Trash2, isDangerous: true, onSelect: opener(DeleteUserDialog, props) },
  ];
  return <Menu label={`Actions for ${user.name}`} items={items} />;
}

function ProfileCard(props: UserProps) {
  const { user } = props;
  const none = <span class="muted">None</span>;
  return (
    <Card
      title="Profile"
      actions={<ChangeButton onClick={opener(EditUserDialog, props)}>Edit profile</ChangeButton>}
    >
      <Facts
        rows={[
          ["Access", <UserBadges key="access" user={user} />],
          ["Display name", user.displayName],
          ["Email", user.email || none],
          ["Groups", user.groups.join(", ") || none],
          ["OIDC identity", user.oidc ? `${user.oidc.subject} at ${user.oidc.issuer}` : none],
          ["Owner ID", user.id],
          ["Tenant", user.tenant || none],
          ["Created", <Time key="created" ms={user.createdMs} />],
        ]}
      />
    </Card>
  );
}

function UsageCard(props: UserProps) {
  const { name, quota, bucketsMax, rateLimit } = props.user;
  const query = useApi("GET /users/:user/usage", { user: name });
  return (
    <Card
      title="Usage"
      actions={<ChangeButton onClick={opener(QuotaDialog, props)}>Edit quota</ChangeButton>}
    >
      <Loaded query={query}>
        {({ bytes, objects, historyBytes, tempUrlKeys }) => (
          <>
            <UsageMeter label="Size" used={bytes} limit={quota.bytesMax} format={formatBytes} />
            <UsageMeter
              label="Objects"
              used={objects}
              limit={quota.objectsMax}
              format={formatCount}
            />
            {historyBytes && <p class="muted">History: {formatBytes(historyBytes)}</p>}
            {tempUrlKeys && <p class="muted">Temporary URL keys: {tempUrlKeys}</p>}
          </>
        )}
      </Loaded>
      <p class="muted">Bucket limit: {formatCount(bucketsMax)}</p>
      {rateLimit && <p class="muted">Rate limit per gateway: {formatRateLimit(rateLimit)}</p>}
    </Card>
  );
}

function PolicyCard(props: UserProps) {
  const { policy } = props.user;
  return (
    <Card
      title="User policy"
      description="Restricts all of the user's keys and temporary credentials."
      actions={<ChangeButton onClick={opener(PolicyDialog, props)}>Edit user policy</ChangeButton>}
    >
      {policy === undefined ? (
        <p class="muted">None. The user has full access to its own buckets.</p>
      ) : (
        <pre class="users-policy">{indentPolicy(policy)}</pre>
      )}
    </Card>
  );
}

export function KeysCard(props: UserProps) {
  const { user, onChange } = props;
  const { onSubmit, isBusy, errorNotice } = useSubmit(async () => {
    await createKey(user, {});
    onChange();
  });
  const revoke = (accessKey: string) =>
    openDialog((close) => <RevokeKeyDialog {...props} accessKey={accessKey} onClose={close} />);
  const openPolicy = (accessKey: string, policy = "") =>
    !isAdminSession()
      ? showKeyPolicy(accessKey, policy)
      : openDialog((close) => <PolicyDialog {...props} accessKey={accessKey} onClose={close} />);
  const columns: Column<UserView["keys"][number]>[] = [
    {
      title: "Access key",
      cell: ({ accessKey, policy, readsAllBuckets }) => (
        <div class="row">
          <code class="users-key">{accessKey}</code>
          {policy !== undefined && <Badge>Scoped</Badge>}
          {readsAllBuckets && <Badge tone="warning">Reads all buckets</Badge>}
        </div>
      ),
    },
    { title: "Created", kind: "secondary", cell: ({ createdMs }) => <Time ms={createdMs} /> },
    {
      title: "Actions",
      kind: "actions",
      cell: ({ accessKey, policy }) => (
        <div class="row end users-key-actions">
          {(isAdminSession() || policy !== undefined) && (
            <Button label={`Policy of ${accessKey}`} onClick={() => openPolicy(accessKey, policy)}>
              Policy
            </Button>
          )}
          <ChangeButton label={`Revoke ${accessKey}`} onClick={() => revoke(accessKey)}>
            Revoke
          </ChangeButton>
        </div>
      ),
    },
  ];
  return (
    <Card
      title="Access keys"
      description="To rotate a key, add a new one, update your clients, and revoke the old one."
      actions={
        <>
          <ChangeButton onClick={opener(ScopedKeyDialog, props)}>Add scoped key</ChangeButton>
          <ChangeButton icon={Plus} isBusy={isBusy} onClick={onSubmit}>
            Add key
          </ChangeButton>
        </>
      }
    >
      {errorNotice}
      {user.keys.length === 0 ? (
        <Empty
          icon={KeyRound}
          title="No access keys"
          description="This user needs a key to use an S3 client."
        />
      ) : (
        <Table
          label="Access keys"
          columns={columns}
          rows={user.keys}
          keyOf={(key) => key.accessKey}
        />
      )}
    </Card>
  );
}
