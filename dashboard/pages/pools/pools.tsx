import { Page } from "../../ui/layout.tsx";

export function PoolsPage() {
  return <Page title="Pools" />;
}
