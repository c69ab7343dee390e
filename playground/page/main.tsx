/** The playground's page: a cluster to experiment with, the placement benchmark and the planner. */
import { Link, Pause, Play, RotateCcw, StepForward } from "lucide";
import { render } from "preact";
import "../../dashboard/ui/theme.css";
import "../../dashboard/ui/ui.css";
import { formatCount, formatDuration } from "../../cluster/base/format.ts";
import { linkTo, route } from "../../dashboard/client/route.ts";
import { useStore } from "../../dashboard/client/store.ts";
import { EventsCard } from "../../dashboard/pages/cluster/events.tsx";
import { PgCard } from "../../dashboard/pages/cluster/pg-map.tsx";
import { RecoveryCard } from "../../dashboard/pages/cluster/recovery.tsx";
import { TopologyCard } from "../../dashboard/pages/cluster/topology.tsx";
import { MadeUpCluster } from "../../dashboard/pages/placement/placement.tsx";
import { Button, Copyable, Spinner } from "../../dashboard/ui/controls.tsx";
import { HEALTH } from "../../dashboard/ui/health.ts";
import { Badge, Notice, Tabs } from "../../dashboard/ui/layout.tsx";
import { Dialog, OverlayHost, openDialog } from "../../dashboard/ui/overlays.tsx";
import type { Frame } from "../cluster/player.ts";
import { DEFAULT_RUN, MAX_OSDS, TICK_MS } from "../cluster/run.ts";
import { connect, failure, frame, restart, speed, startRun, step } from "./cluster.ts";
import { FilesCard } from "./files.tsx";
import { HostsCard, OsdButton } from "./hosts.tsx";
import { MapCard, nameLeader } from "./map.tsx";
import { Planner } from "./planner.tsx";
import { ScenesCard } from "./scenes.tsx";
import { WriteTraceCard } from "./write-trace.tsx";
import "../../dashboard/pages/cluster/cluster.css";
import "./playground.css";

const SPEEDS = [1, 4, 16];
const NOTABLE_WAIT_MS = 1_000;
const PAGES = [
  { id: "", label: "Cluster", Content: Cluster },
  { id: "compare", label: "Compare placements", Content: Compare },
  { id: "plan", label: "Plan your servers", Content: Planner },
];

function App() {
  const { page } = useStore(route);
  const current = PAGES.find(({ id }) => id === page) ?? PAGES[0];
  const tabs = PAGES.map((each) => ({
    ...each,
    href: linkTo(each.id),
    isCurrent: each === current,
  }));
  return (
    <main class="page playground">
      <header class="section-header">
        <div>
          <h1>Kelp playground</h1>
          <p class="muted">
            Kelp is a self-healing storage cluster, and its real daemons run inside this page. Only
            the clock, the network and the disks are simulated, and nothing leaves your browser.
          </p>
        </div>
        <Tabs label="Pages" tabs={tabs} />
      </header>
      {current && <current.Content />}
      <OverlayHost />
    </main>
  );
}

function Cluster() {
  const problem = useStore(failure);
  const isReady = useStore(frame) !== undefined;
  if (problem !== undefined) {
    const button = <Button onClick={() => startRun(DEFAULT_RUN)}>Start a new cluster</Button>;
    return (
      <Notice tone="bad" action={button}>
        {problem}
      </Notice>
    );
  }
  return (
    <>
      <Toolbar />
      <ScenesCard />
      {isReady && CARDS}
    </>
  );
}

/** A constant is not rendered again with its parent. Each card follows the stores that it needs. */
const CARDS = (
  <>
    <div class="cluster-layout playground-overview">
      <TopologyCard Control={OsdButton} maxTiles={MAX_OSDS} />
      <PgCard />
      <RecoveryCard />
    </div>
    <div class="columns">
      <FilesCard />
      <HostsCard />
    </div>
    <div class="columns">
      <WriteTraceCard />
      <MapCard />
    </div>
    <EventsCard />
  </>
);

function Toolbar() {
  const current = useStore(frame);
  const currentSpeed = useStore(speed);
  const isPaused = currentSpeed === 0;
  return (
    <section class="card playground-toolbar" aria-label="Cluster and time">
      {current === undefined ? (
        <span class="row" role="status">
          <Spinner /> Starting the daemons and storing sample objects…
        </span>
      ) : (
        <Summary {...current} />
      )}
      <div class="row">
        <Button
          icon={isPaused ? Play : Pause}
          label={isPaused ? "Resume" : "Pause"}
          onClick={() => speed.set(isPaused ? 1 : 0)}
        />
        <Button icon={StepForward} label="Step by a quarter of a second" onClick={step} />
        {SPEEDS.map((each) => (
          <Button key={each} aria-pressed={each === currentSpeed} onClick={() => speed.set(each)}>
            {each}×
          </Button>
        ))}
        <Button icon={RotateCcw} label="Start over" onClick={restart} />
        <Button
          icon={Link}
          label="Share this run"
          onClick={() => openDialog((close) => <ShareDialog onClose={close} />)}
        />
      </div>
    </section>
  );
}

function Summary({ topics, isStale, hosts, load, tick, nowMs }: Frame) {
  const health = topics.status && HEALTH[topics.status.health.status];
  const waitingMs = nowMs - (load.waitingSinceMs ?? nowMs);
  return (
    <div class="row playground-summary">
      {isStale ? (
        <Badge tone="bad">No controller: showing the last known state</Badge>
      ) : (
        <Badge tone={health?.tone ?? "neutral"}>{health?.label}</Badge>
      )}
      <span role="timer">{formatTick(tick)}</span>
      <span>Leader: {nameLeader(hosts)}</span>
      <span>
        Client: {formatCount(load.requests)} requests,{" "}
        <strong class={load.failed > 0 ? "warning" : ""}>{load.failed} failed</strong>,{" "}
        <strong class={load.wrong > 0 ? "bad" : ""}>{load.wrong} wrong</strong>
        {waitingMs >= NOTABLE_WAIT_MS && `, waiting for ${formatDuration(waitingMs)}`}
      </span>
    </div>
  );
}

function formatTick(tick: number): string {
  const seconds = (tick * TICK_MS) / 1_000;
  return `${Math.floor(seconds / 60)}:${(seconds % 60).toFixed(2).padStart(5, "0")}`;
}

function ShareDialog({ onClose }: { onClose: () => void }) {
  const digest = useStore(frame)?.digest;
  return (
    <Dialog title="Share this run" onClose={onClose}>
      <p>
        With this release of the page, the link replays everything that you did, with the same
        timing. It contains only the sizes of your files, and generated data takes their place.
      </p>
      <Copyable text={location.href} />
      {digest && (
        <p class="muted">
          At {formatTick(digest.tick)}, the digest of the daemons' messages was{" "}
          <code data-tick={digest.tick}>{digest.value}</code>. A replay has the same one.
        </p>
      )}
    </Dialog>
  );
}

function Compare() {
  return (
    <>
      <p>
        Kelp computes the place of each object with CRUSH, instead of looking it up. Change the
        cluster, and compare how evenly each algorithm fills the disks and how much data it moves.
      </p>
      <MadeUpCluster />
    </>
  );
}

connect();
render(<App />, document.body);
