/** The progress of recovery and rebalancing, or the reason that there is none. */
import { countDegraded } from "../../../admin/view/fragments.ts";
import { type ClusterState, describeLoad, describeRecovery } from "../../../admin/view/recovery.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { useClusterState } from "../../client/live.ts";
import { ChangeButton } from "../../ui/controls.tsx";
import { Card, Facts, Loading, Meter, Notice } from "../../ui/layout.tsx";
import { CommandDialog } from "../../ui/map-change.tsx";
import { openDialog } from "../../ui/overlays.tsx";
import { OutDialog } from "./osd-actions.tsx";
import "./activity.css";

export function RecoveryCard() {
  const cluster = useClusterState();
  return (
    <Card title="Recovery" actions={cluster && <MarkOutButton activity={cluster.activity} />}>
      {cluster === undefined ? <Loading /> : <Recovery cluster={cluster} />}
    </Card>
  );
}

function MarkOutButton({ activity }: Pick<ClusterState, "activity">) {
  const osd = activity.markOuts[0]?.osd;
  if (osd === undefined) return null;
  if (activity.canRebuildNow) {
    const open = () => openDialog((close) => <RebuildDialog onClose={close} />);
    return <ChangeButton onClick={open}>Rebuild now</ChangeButton>;
  }
  const open = () => openDialog((close) => <OutDialog osd={osd} onClose={close} />);
  return <ChangeButton onClick={open}>Mark osd.{osd} out now</ChangeButton>;
}

function RebuildDialog({ onClose }: { onClose: () => void }) {
  const command = { type: "osdRebuild" } as const;
  return (
    <CommandDialog title="Rebuild now" submitLabel="Rebuild" {...{ command, onClose }}>
      <p>This skips the countdown. An OSD that returns later still gets its PGs back.</p>
    </CommandDialog>
  );
}

function Recovery({ cluster }: { cluster: ClusterState }) {
  const { status, activity } = cluster;
  const { notices, headline, bar, details } = describeRecovery(cluster);
  const load = activity.load && describeLoad(activity.load);
  const { replicas, fragments } = countDegraded(status);
  const counts = [
    ["Degraded", replicas, "replica"],
    ["To reconstruct", fragments, "fragment"],
    ["Misplaced", status.misplaced, "object"],
    ["Unfound", status.unfound, "object"],
  ] as const;
  const rows = counts
    .filter(([, count]) => count > 0)
    .map(([name, count, noun]) => [name, formatQuantity(count, noun)] as const);
  return (
    <>
      {notices.map(({ text, tone }, index) => (
        <Notice key={index} tone={tone}>
          {text}
        </Notice>
      ))}
      <div class={`recovery-progress ${headline.tone}`}>
        <h3>{headline.text}</h3>
        {bar && (
          <>
            <div>
              <strong>{Math.floor(bar.fraction * 100)}%</strong>
              {bar.timeLeft}
            </div>
            <Meter label={headline.text} fraction={bar.fraction} tone="moving" />
          </>
        )}
        {details.map((text) => (
          <p key={text} class="muted">
            {text}
          </p>
        ))}
      </div>
      {rows.length > 0 && <Facts rows={rows} />}
      {load && (
        <div class={`recovery-load ${load.tone}`}>
          <h3>Demo load</h3>
          <p>{load.text}</p>
        </div>
      )}
    </>
  );
}
