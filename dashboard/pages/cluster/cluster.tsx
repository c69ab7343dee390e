import { Page } from "../../ui/layout.tsx";

export function ClusterPage() {
  return <Page title="Cluster" />;
}
