import { FlaskConical } from "lucide";
import { linkTo, route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { Icon } from "../../ui/controls.tsx";
import { Page, Tabs } from "../../ui/layout.tsx";
import { LiveCluster } from "./live-cluster.tsx";
import { MadeUpCluster } from "./made-up-cluster.tsx";
import "./placement.css";

export function PlacementPage() {
  const isMadeUp = useStore(route).item === "made-up";
  return (
    <Page
      title="Placement"
      description="Change the topology, and compare how evenly each scheme spreads data and how much it moves."
      actions={
        <span class="badge moving placement-badge">
          <Icon of={FlaskConical} /> Simulation: nothing here changes the cluster
        </span>
      }
    >
      <Tabs
        label="Cluster to simulate"
        tabs={[
          { label: "Live cluster", href: linkTo("placement"), isCurrent: !isMadeUp },
          { label: "Made-up cluster", href: linkTo("placement", "made-up"), isCurrent: isMadeUp },
        ]}
      />
      {isMadeUp ? <MadeUpCluster /> : <LiveCluster />}
    </Page>
  );
}
