/** The list of users. `#/users/NAME` shows one user, and `?view=keys` the caller's own keys. */

import { UserPlus } from "lucide";
import type { UserView } from "../../../admin/view/schemas.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { session } from "../../client/api.ts";
import { linkTo, route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useApi } from "../../client/use-query.ts";
import { ChangeButton } from "../../ui/controls.tsx";
import { Card, type Column, Loaded, Page, Table, Time } from "../../ui/layout.tsx";
import { openDialog } from "../../ui/overlays.tsx";
import { describeQuota } from "../../ui/quota.tsx";
import { useSearch } from "../../ui/search.tsx";
import { AccountPage } from "./account.tsx";
import { UserBadges, UserMenu, UserPage } from "./user.tsx";
import { CreateUserDialog } from "./user-dialogs.tsx";
import "./users.css";

export function UsersPage() {
  const { item, query } = useStore(route);
  if (session.value?.user?.role === "user" || query.get("view") === "keys") return <AccountPage />;
  return item === "" ? <UserListPage /> : <UserPage name={item} />;
}

function UserListPage() {
  const query = useApi("GET /users", {});
  const create = () => openDialog((close) => <CreateUserDialog onClose={close} />);
  return (
    <Page
      title="Users"
      description="Users own buckets and sign S3 requests with their access keys."
      actions={
        <>
          <a class="button" href={linkTo("users", "", { view: "keys" })}>
            My keys
          </a>
          <ChangeButton kind="primary" icon={UserPlus} onClick={create}>
            Create user
          </ChangeButton>
        </>
      }
    >
      <Loaded query={query}>{(users) => <UserList users={users} onChange={query.reload} />}</Loaded>
    </Page>
  );
}

function UserList({ users, onChange }: { users: readonly UserView[]; onChange: () => void }) {
  const { input, matches, footer } = useSearch({
    label: "Search users and keys",
    items: users,
    textOf: ({ name, id, displayName, email, keys }) =>
      [name, id, displayName, email, ...keys.map(({ accessKey }) => accessKey)].join(" "),
  });
  const columns: Column<UserView>[] = [
    { title: "User", cell: (user) => <UserName user={user} /> },
    { title: "Access", cell: (user) => <UserBadges user={user} /> },
    { title: "Keys", kind: "number secondary", cell: ({ keys }) => keys.length },
    { title: "Quota", kind: "secondary", cell: ({ quota }) => describeQuota(quota) },
    { title: "Created", kind: "secondary", cell: ({ createdMs }) => <Time ms={createdMs} /> },
    { title: "Actions", kind: "actions", cell: (user) => <UserMenu {...{ user, onChange }} /> },
  ];
  return (
    <Card title={formatQuantity(users.length, "user")} actions={input}>
      {matches.length > 0 && (
        <Table label="Users" columns={columns} rows={matches} keyOf={({ name }) => name} />
      )}
      {footer}
    </Card>
  );
}

function UserName({ user: { name, displayName, email } }: { user: UserView }) {
  const details = [displayName !== name && displayName, email].filter(Boolean);
  return (
    <div class="users-name">
      <a href={linkTo("users", name)}>{name}</a>
      <small>{details.join(" · ")}</small>
    </div>
  );
}
