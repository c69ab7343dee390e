/** The Settings page. The tabs that few clusters need come last. */
import { TabbedPage, type View } from "../../ui/views.tsx";
import { EncryptionCard } from "./encryption.tsx";
import { EndpointCard } from "./endpoint.tsx";
import { WebhooksCard } from "./webhooks.tsx";

const VIEWS: readonly View[] = [
  { id: "", label: "General", load: async () => General },
  { id: "alerts", label: "Alerts", load: async () => (await import("./alerts.tsx")).AlertSettings },
  { id: "pools", label: "Pools", load: async () => (await import("../pools/pools.tsx")).Pools },
  {
    id: "history",
    label: "Cluster map",
    load: async () => (await import("./history.tsx")).MapHistory,
  },
  {
    id: "advanced",
    label: "Advanced",
    load: async () => (await import("./configuration.tsx")).Configuration,
  },
  { id: "znodes", load: async () => (await import("./znodes.tsx")).ZnodeBrowser },
];

export function SettingsPage() {
  return <TabbedPage title="Settings" views={VIEWS} />;
}

function General() {
  return (
    <>
      <EndpointCard />
      <EncryptionCard />
      <WebhooksCard />
    </>
  );
}
