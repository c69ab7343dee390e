import { Plus } from "lucide";
import { session } from "../../client/api.ts";
import { route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { Button } from "../../ui/controls.tsx";
import { TabbedPage, type View } from "../../ui/views.tsx";
import { SampleDataButton } from "../buckets/sample-data-button.tsx";
import { DemoLoadButton } from "./demo-buttons.tsx";
import { EventsCard } from "./events.tsx";
import { openAddDialog } from "./osd-actions.tsx";
import { PgCard } from "./pg-map.tsx";
import { RecoveryCard } from "./recovery.tsx";
import { TopologyCard } from "./topology.tsx";
import "./cluster.css";

const VIEWS: readonly View[] = [
  { id: "", label: "Live", load: async () => Live },
  { id: "hosts", label: "Hosts and disks", load: async () => (await import("./hosts.tsx")).Hosts },
  { id: "space", label: "Space", load: async () => (await import("./space.tsx")).Space },
];

export function ClusterPage() {
  const { canManageOsds, isLocal } = useStore(session) ?? {};
  const isLive = useStore(route).item === "";
  const actions = canManageOsds && isLive && (
    <>
      <SampleDataButton />
      <DemoLoadButton />
      <Button kind="primary" icon={Plus} onClick={openAddDialog}>
        {isLocal ? "Add OSD" : "Add disk"}
      </Button>
    </>
  );
  return <TabbedPage title="Cluster" views={VIEWS} actions={actions} />;
}

function Live() {
  return (
    <div class="cluster-layout">
      <TopologyCard />
      <PgCard />
      <RecoveryCard />
      <EventsCard />
    </div>
  );
}
