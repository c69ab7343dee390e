import { Page } from "../../ui/layout.tsx";

export function ConfigurationPage() {
  return <Page title="Configuration" />;
}
