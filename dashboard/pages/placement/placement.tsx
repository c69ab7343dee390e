import { Page } from "../../ui/layout.tsx";

export function PlacementPage() {
  return <Page title="Placement" />;
}
