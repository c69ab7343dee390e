/** The progress of recovery and rebalancing, or the reason that there is none. */
import { CircleCheck } from "lucide";
import { countDegraded } from "../../../admin/view/fragments.ts";
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatPercent,
  formatQuantity,
} from "../../../cluster/base/format.ts";
import { countPgKinds } from "../../../cluster/map/pg-state.ts";
import type { ClusterStatus, ProgressEvent } from "../../../cluster/message/query.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { ChangeButton, Icon } from "../../ui/controls.tsx";
import { Card, Facts, Loading, Meter, Notice } from "../../ui/layout.tsx";
import { openDialog } from "../../ui/overlays.tsx";
import { OutDialog } from "./osd-actions.tsx";
import "./activity.css";

const MAX_PROGRESS_BARS = 4;

export function RecoveryCard() {
  const status = useStore(live.status);
  return (
    <Card title="Recovery">
      {status === undefined ? <Loading /> : <Recovery status={status} />}
    </Card>
  );
}

function Recovery({ status }: { status: ClusterStatus }) {
  const { progress, pgStates, pgCount, copies, misplaced, unfound, rates } = status;
  const { replicas, fragments } = countDegraded(status);
  const flows = useStore(live.pgs)?.flows ?? [];
  const uncleanCount = pgCount - countPgKinds(pgStates).clean;
  if (uncleanCount === 0) return <Idle progress={progress} />;
  const active = progress.filter(
    ({ done, total, finishedAgoMs }) => finishedAgoMs === undefined && done < total,
  );
  // Prefer events that count replicas. The PG event duplicates them, and stays open when stalled.
  const specific = active.filter(({ unit }) => unit === "copies");
  const shown = specific.length > 0 || flows.length === 0 ? specific : active;
  const withShare = (count: number, noun: string) =>
    `${formatQuantity(count, noun)} (${formatPercent(count / Math.max(copies, count))})`;
  const rows: (readonly [string, string] | false)[] = [
    ["Not clean", `${formatCount(uncleanCount)} of ${formatQuantity(pgCount, "PG")}`],
    replicas > 0 && ["Degraded", withShare(replicas, "replica")],
    fragments > 0 && ["To reconstruct", withShare(fragments, "fragment")],
    misplaced > 0 && ["Misplaced", withShare(misplaced, "object")],
    unfound > 0 && ["Unfound", formatQuantity(unfound, "object")],
    rates.recoveredObjects > 0 && ["Rate", `${formatBytes(rates.recoveredBytes)}/s`],
  ];
  return (
    <>
      <DownOsdNotice />
      {shown.slice(-MAX_PROGRESS_BARS).map((event) => (
        <ProgressBar key={event.id} event={event} />
      ))}
      <Facts rows={rows.filter((row) => row !== false)} />
    </>
  );
}

function titleOf({ unit, title }: ProgressEvent): string {
  return unit === "pgs" ? "Recovering PGs" : title;
}

function Idle({ progress }: { progress: readonly ProgressEvent[] }) {
  const last = progress.find(({ unit }) => unit === "copies");
  const { startedAgoMs = 0, finishedAgoMs } = last ?? {};
  return (
    <div class="recovery-idle good">
      <Icon of={CircleCheck} />
      <div>
        <strong>All PGs are clean</strong>
        <p class="muted">
          {last === undefined || finishedAgoMs === undefined
            ? "Every object has all of its replicas or fragments."
            : `${last.title}. Finished ${formatDuration(finishedAgoMs)} ago, after ${formatDuration(Math.max(0, startedAgoMs - finishedAgoMs))}.`}
        </p>
      </div>
    </div>
  );
}

function ProgressBar({ event }: { event: ProgressEvent }) {
  const { fraction, done, total, unit, etaMs, perSecond } = event;
  const unknownEta = perSecond > 0 ? "estimating…" : "waiting";
  return (
    <div class="recovery-progress">
      <div>
        <span>{titleOf(event)}</span>
        <strong>{Math.floor(fraction * 100)}%</strong>
      </div>
      <Meter label={titleOf(event)} fraction={fraction} tone="moving" />
      <div>
        <small>
          {formatCount(Math.floor(done))} of{" "}
          {formatQuantity(Math.ceil(total), unit === "pgs" ? "PG" : "object")}
        </small>
        <small>
          {etaMs === undefined ? unknownEta : `${formatDuration(Math.max(etaMs, 1_000))} left`}
        </small>
      </div>
    </div>
  );
}

/** Explains why no data moves right after a failure. */
function DownOsdNotice() {
  const waiting =
    useStore(live.osds)?.rows.filter(({ isUp, reweight }) => !isUp && reweight > 0) ?? [];
  const [first] = waiting;
  if (first === undefined) return null;
  const markOut = () => openDialog((close) => <OutDialog osd={first.osd} onClose={close} />);
  const others = waiting.length > 1 ? ` and ${formatCount(waiting.length - 1)} more are` : " is";
  return (
    <Notice tone="warning">
      <p>
        <strong>
          osd.{first.osd}
          {others} down.
        </strong>{" "}
        A down OSD's data is rebuilt on other OSDs once it is marked out, which normally happens
        after <code>down-out-interval</code>.
      </p>
      <span class="recovery-action">
        <ChangeButton onClick={markOut}>Mark osd.{first.osd} out now</ChangeButton>
      </span>
    </Notice>
  );
}
