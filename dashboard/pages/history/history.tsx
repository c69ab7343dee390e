import { Page } from "../../ui/layout.tsx";

export function HistoryPage() {
  return <Page title="Map history" />;
}
