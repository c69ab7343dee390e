/** The card for a bucket's replication: its target, backlog and failures. */
import { useEffect, useState } from "preact/hooks";
import type { ReplicationView } from "../../../admin/view/replication-schemas.ts";
import { formatBytes, formatDuration, formatQuantity } from "../../../cluster/base/format.ts";
import { useApiListing } from "../../client/use-listing.ts";
import { ChangeButton, Checkbox } from "../../ui/controls.tsx";
import { ConfirmButton, change, useTargetFields } from "../../ui/forms.tsx";
import { printable } from "../../ui/key-name.tsx";
import { Card, Facts, Loaded, Notice } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";
import { fullNameOf } from "./queries.tsx";
import type { Bucket } from "./s3.ts";

const POLL_INTERVAL_MS = 2_000;
const DESCRIPTIONS = {
  none: "Copies every version to a bucket on a remote.",
  source: "Copies every version to a bucket on a remote.",
  replica: "This bucket is a read-only replica of one on another cluster.",
  retiring: "This bucket is read-only until kelp bucket failback has finished.",
};

export function ReplicationCard({ bucket }: { bucket: Bucket }) {
  const input = { bucket: fullNameOf(bucket) };
  const query = useApiListing("GET /buckets/:bucket/replication", input);
  const { role = "none", target } = query.data ?? {};
  // A request reads every index shard, so the next one waits for its response.
  useEffect(() => {
    const timer = target === undefined ? undefined : setTimeout(query.reload, POLL_INTERVAL_MS);
    return () => clearTimeout(timer);
  }, [query.data, query.error]);
  const start = () => openDialog((close) => <TargetDialog bucket={bucket} onClose={close} />);
  const stop = () =>
    change("Stopped the replication.", "DELETE /buckets/:bucket/replication", input);
  const failOver = () =>
    change("The bucket accepts writes.", "POST /buckets/:bucket/failover", input);
  const action =
    role === "replica" || role === "retiring" ? (
      <ConfirmButton label="Fail over" onConfirm={failOver}>
        This bucket will accept writes, and refuse the other cluster's changes until you fail back.
      </ConfirmButton>
    ) : target ? (
      <ConfirmButton label="Stop replicating" onConfirm={stop}>
        Pending and later changes will not reach {target}. The data there remains.
      </ConfirmButton>
    ) : (
      <ChangeButton onClick={start}>Replicate</ChangeButton>
    );
  return (
    <Card title="Replication" description={DESCRIPTIONS[role]} actions={query.data && action}>
      <Loaded query={query}>{(view) => view.target && <Progress {...view} />}</Loaded>
    </Card>
  );
}

function Progress(view: ReplicationView) {
  const { pendingVersions, pendingBytes, isCounting, lagMs, problem, failures } = view;
  const backlog = `${formatQuantity(pendingVersions, "version")}, ${formatBytes(pendingBytes)}`;
  const noLag = isCounting || pendingVersions > 0 ? "unknown" : "none";
  const rows = Object.entries({
    Target: view.target,
    Covers: printable(view.rules.join("; ")),
    Backlog: isCounting ? `at least ${backlog}` : backlog,
    Lag: lagMs === undefined ? noLag : formatDuration(lagMs),
    Failed: formatQuantity(view.failedVersions, "version"),
  });
  return (
    <>
      {problem && <Notice tone="bad">{printable(problem)}</Notice>}
      <Facts rows={rows} />
      {failures.map(({ key, error }) => (
        <Notice key={key} tone="warning">
          {printable(`Cannot copy ${key}: ${error}`)}
        </Notice>
      ))}
    </>
  );
}

function TargetDialog({ bucket, onClose }: { bucket: Bucket; onClose: () => void }) {
  const { fields, target } = useTargetFields(`/${bucket.name.split(":").at(-1)}`);
  const [copiesDeleteMarkers, setCopies] = useState(true);
  const input = { bucket: fullNameOf(bucket), target, copiesDeleteMarkers };
  const submit = () =>
    change("Started the replication.", "PUT /buckets/:bucket/replication", input);
  return (
    <FormDialog title="Replicate" submitLabel="Start" onSubmit={submit} onClose={onClose}>
      <p>This enables versioning. Old versions take space until a lifecycle rule expires them.</p>
      {fields}
      <Checkbox
        label="Copy delete markers"
        hint="Deleted objects are hidden on the remote too. Their versions remain there."
        checked={copiesDeleteMarkers}
        onChange={setCopies}
      />
    </FormDialog>
  );
}
