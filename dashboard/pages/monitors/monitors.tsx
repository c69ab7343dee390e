import { Page } from "../../ui/layout.tsx";

export function MonitorsPage() {
  return <Page title="Monitors" />;
}
