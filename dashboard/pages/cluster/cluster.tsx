import { Plus } from "lucide";
import { formatCount, formatQuantity } from "../../../cluster/base/format.ts";
import { session } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { Button } from "../../ui/controls.tsx";
import { Page } from "../../ui/layout.tsx";
import { DemoLoadButton } from "./demo-buttons.tsx";
import { EventsCard } from "./events.tsx";
import { openAddDialog } from "./osd-actions.tsx";
import { PgCard } from "./pg-map.tsx";
import { RecoveryCard } from "./recovery.tsx";
import { SampleDataButton } from "./sample-data-button.tsx";
import { TopologyCard } from "./topology.tsx";
import "./cluster.css";

export function ClusterPage() {
  const actions = useStore(session)?.canManageOsds && (
    <>
      <SampleDataButton />
      <DemoLoadButton />
      <Button kind="primary" icon={Plus} onClick={openAddDialog}>
        Add OSD
      </Button>
    </>
  );
  return (
    <Page title="Cluster" description={<Summary />} actions={actions}>
      <div class="cluster-layout">
        <TopologyCard />
        <PgCard />
        <RecoveryCard />
        <EventsCard />
      </div>
    </Page>
  );
}

function Summary() {
  const status = useStore(live.status);
  if (status === undefined) return <>Connecting…</>;
  const { osds, pgCount, epoch } = status;
  return (
    <>
      {formatQuantity(osds.count, "OSD")}, {formatCount(osds.up)} up, {formatCount(osds.in)} in ·{" "}
      {formatQuantity(pgCount, "PG")} · epoch {epoch}
    </>
  );
}
