import {
  formatBytes,
  formatCount,
  formatPercent,
  formatQuantity,
} from "../../../cluster/base/format.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { Meter, Page, Stat } from "../../ui/layout.tsx";
import { EventsCard } from "../cluster/events.tsx";
import { RecoveryCard } from "../cluster/recovery.tsx";
import { LatencyChart, ThroughputChart } from "./charts.tsx";
import { GettingStarted } from "./getting-started.tsx";
import { HealthCard } from "./health.tsx";
import "./overview.css";

export function OverviewPage() {
  return (
    <Page title="Overview">
      <GettingStarted />
      <HealthCard />
      <Stats />
      <div class="columns">
        <ThroughputChart />
        <LatencyChart />
      </div>
      <div class="columns">
        <RecoveryCard />
        <EventsCard />
      </div>
    </Page>
  );
}

function Stats() {
  const status = useStore(live.status);
  if (status === undefined) return null;
  const { usedBytes, totalBytes, storedBytes, objects, poolCount, osds, monitors, rates, health } =
    status;
  const utilization = totalBytes > 0 ? usedBytes / totalBytes : 0;
  const isFilling = health.checks.some(
    ({ code }) => code.startsWith("OSD_") && code.endsWith("FULL"),
  );
  const inQuorum = monitors.filter(({ isInQuorum }) => isInQuorum).length;
  return (
    <div class="stats overview-stats">
      <Stat label="Disk space used" value={formatPercent(utilization)}>
        {formatBytes(usedBytes)} of {formatBytes(totalBytes)}
        <Meter
          label="Disk space used"
          fraction={utilization}
          tone={isFilling ? "warning" : "good"}
        />
      </Stat>
      <Stat label="Data stored" value={formatBytes(storedBytes)}>
        {formatQuantity(objects, "object")} in {formatQuantity(poolCount, "pool")}
      </Stat>
      <Stat
        label="Operations"
        value={`${formatCount(Math.round(rates.readOps + rates.writeOps))}/s`}
      >
        {formatQuantity(Math.round(rates.readOps), "read")},{" "}
        {formatQuantity(Math.round(rates.writeOps), "write")}
      </Stat>
      <Stat label="OSDs up" value={<Ratio count={osds.up} total={osds.count} />}>
        {formatCount(osds.in)} in, {formatCount(osds.count - osds.in)} out
      </Stat>
      {monitors.length > 0 && (
        <Stat label="Monitors in quorum" value={<Ratio count={inQuorum} total={monitors.length} />}>
          Leader: {monitors.find(({ isLeader }) => isLeader)?.name ?? "none"}
        </Stat>
      )}
    </div>
  );
}

function Ratio({ count, total }: { count: number; total: number }) {
  return (
    <>
      <strong class={count < total ? "warning" : ""}>{formatCount(count)}</strong>{" "}
      <small>of {formatCount(total)}</small>
    </>
  );
}
