import { Bell, BellOff, Shuffle, X, Zap } from "lucide";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { describeIncident, type Incident } from "../../../admin/view/incidents.ts";
import { describeRebuildLimit } from "../../../admin/view/rebuild-limit.ts";
import {
  formatBytes,
  formatCount,
  formatPercent,
  formatQuantity,
} from "../../../cluster/base/format.ts";
import { formatProfile } from "../../../cluster/erasure/profile.ts";
import { describeTolerance } from "../../../cluster/map/tolerance.ts";
import type { HealthReport } from "../../../cluster/message/query.ts";
import { isReadOnly, request, session } from "../../client/api.ts";
import { live, staleness } from "../../client/live.ts";
import { linkTo } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useApi, usePolling, useQuery } from "../../client/use-query.ts";
import { Button, ChangeButton, Copyable, Icon } from "../../ui/controls.tsx";
import { HEALTH } from "../../ui/health.ts";
import { Badge, Card, Loading, Meter, Page, Stat, TONE_ICONS } from "../../ui/layout.tsx";
import { showError } from "../../ui/overlays.tsx";
import { Chart, LATENCY, THROUGHPUT, useCharts } from "../activity/chart.tsx";
import { SampleDataButton } from "../buckets/sample-data-button.tsx";
import { EventsCard } from "../cluster/events.tsx";
import { openStopDialog } from "../cluster/osd-actions.tsx";
import { ConversionCard } from "../placement/plan-conversion.tsx";
import { DoctorCard } from "./doctor.tsx";
import { SetupCard } from "./setup.tsx";
import "./overview.css";

export function OverviewPage() {
  return (
    <Page title="Overview">
      <GettingStarted />
      <HealthCard />
      <SetupCard />
      <ConversionCard />
      <Stats />
      <Charts />
      <div class="columns">
        <EventsCard />
        <DoctorCard />
      </div>
    </Page>
  );
}

/** The Activity page explains why the charts cannot be loaded. */
function Charts() {
  const { data } = useCharts("hour", "cluster");
  if (data === undefined) return null;
  return (
    <div class="columns">
      <Chart spec={THROUGHPUT} charts={data} />
      <Chart spec={LATENCY} charts={data} />
    </div>
  );
}

function Stats() {
  const status = useStore(live.status);
  const spaceLimit = useStore(live.spaceLimit)?.text;
  if (status === undefined) return null;
  const { usedBytes, totalBytes, storedBytes, osds, monitors, rates, usable, health } = status;
  const utilization = totalBytes > 0 ? usedBytes / totalBytes : 0;
  const isFilling = health.checks.some(
    ({ code }) => code.startsWith("OSD_") && code.endsWith("FULL"),
  );
  const inQuorum = monitors.filter(({ isInQuorum }) => isInQuorum).length;
  return (
    <div class="stats overview-stats">
      <Stat label="Usable free space" value={usable ? formatBytes(usable.bytes) : "…"}>
        {usable && (
          <p>
            With{" "}
            {usable.erasure
              ? `erasure coding ${formatProfile(usable.erasure)}`
              : formatQuantity(usable.size, "replica")}
          </p>
        )}
        <Meter
          label="Disk space used"
          fraction={utilization}
          tone={isFilling ? "warning" : "good"}
        />
        <small>
          {formatPercent(utilization)} of {formatBytes(totalBytes)} used
        </small>
        {spaceLimit && (
          <p>
            {spaceLimit}. <a href={linkTo("placement", "space")}>Get more space</a>
          </p>
        )}
      </Stat>
      <DataStored bytes={storedBytes} />
      <Stat
        label="Operations"
        value={`${formatCount(Math.round(rates.readOps + rates.writeOps))}/s`}
      >
        {formatQuantity(Math.round(rates.readOps), "read")},{" "}
        {formatQuantity(Math.round(rates.writeOps), "write")}
        <p>
          <a href={linkTo("activity")}>Who causes the load</a>
        </p>
      </Stat>
      <Stat label="Disks up" value={<Ratio count={osds.up} total={osds.count} />}>
        {monitors.length > 0 && `${inQuorum} of ${formatQuantity(monitors.length, "monitor")} up`}
        <p>
          <a href={linkTo("cluster", "hosts")}>Hosts and disks</a>
        </p>
      </Stat>
    </div>
  );
}

const POLL_INTERVAL_MS = 15_000;

/** The count comes from the bucket indexes, because pool statistics count stripes and metadata. */
function DataStored({ bytes }: { bytes: number }) {
  const hasGateway = useStore(session)?.s3Url !== undefined;
  const limitBytes = useStore(live.rebuildLimit)?.bytes;
  const load = async () => hasGateway && (await request("GET /s3/usage", {}));
  const tick = usePolling(POLL_INTERVAL_MS);
  const { data } = useQuery("usage", load, tick);
  const history = useApi("GET /history/usage", {}, tick).data;
  const historyBytes = (data ? (data.historyBytes ?? 0) : 0) + (history?.bytes ?? 0);
  const bound = history?.isComplete && data !== undefined ? "" : "at least ";
  return (
    <Stat label="Data stored" value={formatBytes(bytes)}>
      {data &&
        `${formatQuantity(data.objects, "object")} in ${formatQuantity(data.buckets, "bucket")}`}
      {historyBytes > 0 && <p>Includes {bound + formatBytes(historyBytes)} of history</p>}
      {limitBytes !== undefined && <p>{describeRebuildLimit(limitBytes, bytes)}</p>}
      <p>
        <a href={linkTo("cluster", "space")}>What uses the space</a>
      </p>
    </Stat>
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

function GettingStarted() {
  const clusterId = useStore(live.status)?.clusterId;
  const isLocal = useStore(session)?.isLocal;
  const [hiddenKey, setHiddenKey] = useState<string>();
  if (clusterId === undefined || !isLocal || isReadOnly()) return null;
  // Successive local clusters have the same origin, and therefore share the browser's storage.
  const key = `get-started-hidden:${clusterId}`;
  if (key === hiddenKey || localStorage.getItem(key) !== null) return null;
  const hide = (): void => {
    localStorage.setItem(key, "true");
    setHiddenKey(key);
  };
  const dismiss = <Button kind="quiet" icon={X} label="Hide these steps" onClick={hide} />;
  return (
    <Card title="Get started" actions={dismiss}>
      <ol class="overview-steps">
        <Step title="Store some objects" text="They are spread across the OSDs.">
          <SampleDataButton />
        </Step>
        <Step
          title="Lose an OSD"
          text="Watch its data being rebuilt. Then add an OSD, and watch the cluster rebalance."
        >
          <a class="button" href={linkTo("cluster")} onClick={offerKill}>
            <Icon of={Zap} /> Kill an OSD
          </a>
        </Step>
        <Step title="Explore placement" text="Compare CRUSH with other schemes.">
          <a class="button" href={linkTo("placement")}>
            <Icon of={Shuffle} /> Compare placements
          </a>
        </Step>
      </ol>
    </Card>
  );
}

function offerKill(): void {
  const row = live.osds.value?.rows.findLast(({ isUp }) => isUp);
  if (row !== undefined) openStopDialog(row.osd, "kill");
}

function Step(props: { title: string; text: string; children: ComponentChildren }) {
  return (
    <li>
      <div>
        <h3>{props.title}</h3>
        <p class="muted">{props.text}</p>
        {props.children}
      </div>
    </li>
  );
}

function HealthCard() {
  const { health, tolerance } = useStore(live.status) ?? {};
  const racks = useStore(live.rackTolerance) ?? [];
  const incidents = useStore(live.incidents) ?? [];
  const isStale = useStore(staleness) !== undefined;
  if (health === undefined) return <Loading />;
  const { label, tone: currentTone } = HEALTH[health.status];
  const tone = isStale ? "neutral" : currentTone;
  return (
    <section class="card overview-health" aria-label="Health">
      <header class={tone}>
        <Icon of={TONE_ICONS[tone]} />
        <div>
          <h2>{isStale ? `Last known health: ${label}` : label}</h2>
          {incidents.length === 0 && <p class="muted">All health checks pass.</p>}
          <p class="muted">Failure tolerance: {describeTolerance(tolerance)}.</p>
          {racks.map((line) => (
            <p key={line} class="muted">
              {line.startsWith("kelp ") ? <code>{line}</code> : line}
            </p>
          ))}
        </div>
        <a class="button" href={linkTo("cluster")}>
          View cluster
        </a>
      </header>
      {incidents.map((incident) => (
        <IncidentRow key={incident.id} incident={incident} health={health} />
      ))}
    </section>
  );
}

/** The page on which to take the next step, by the first part of an incident's ID. */
const STEP_PAGES: Readonly<Record<string, readonly [label: string, href: string]>> = {
  osd: ["Manage disks", linkTo("cluster", "hosts")],
  host: ["Manage hosts", linkTo("cluster", "hosts")],
  capacity: ["Add a disk", linkTo("cluster", "hosts")],
  backup: ["Open Backup", linkTo("backup")],
};

function IncidentRow({ incident, health }: { incident: Incident; health: HealthReport }) {
  const { id, headline, severity, command, codes, isMuted, isExpected } = incident;
  const checks = health.checks.filter(({ code }) => codes.includes(code));
  const lines = checks.flatMap(({ code, summary, details }) => [`${code}: ${summary}`, ...details]);
  const [label, href] = STEP_PAGES[id.split(":")[0] ?? ""] ?? [];
  const note = isMuted ? "Muted" : isExpected ? "Expected" : undefined;
  const safety = useStore(staleness) ? "The state of the data is unknown." : incident.safety;
  const toggleMute = (): void => {
    for (const code of codes)
      request(`${isMuted ? "DELETE" : "PUT"} /health/mutes/:code`, { code }).catch(showError);
  };
  return (
    <article class="overview-check" aria-label={id}>
      <div>
        <div class="row">
          <h3>{headline}</h3>
          <Badge tone={note ? "neutral" : HEALTH[severity].tone}>
            {note ?? HEALTH[severity].label}
          </Badge>
        </div>
        {!isMuted &&
          describeIncident({ ...incident, safety }).map((text) => <p key={text}>{text}</p>)}
        <details hidden={checks.length === 0}>
          <summary>Health checks</summary>
          <pre>{lines.join("\n")}</pre>
        </details>
      </div>
      <div class="row">
        {href && (
          <a class="button" href={href}>
            {label}
          </a>
        )}
        {command && <Copyable text={command} label="Copy the command" />}
        {codes.length > 0 && (
          <ChangeButton kind="quiet" icon={isMuted ? Bell : BellOff} onClick={toggleMute}>
            {isMuted ? "Unmute" : "Mute"}
          </ChangeButton>
        )}
      </div>
    </article>
  );
}
