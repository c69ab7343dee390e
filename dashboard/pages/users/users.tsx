import { Page } from "../../ui/layout.tsx";

export function UsersPage() {
  return <Page title="Users" />;
}
