import { Page } from "../../ui/layout.tsx";

export function BucketsPage() {
  return <Page title="Buckets" />;
}
