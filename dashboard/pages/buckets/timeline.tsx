/** The times to which a bucket, a volume or a file system can be restored, newest first. */
import type { HistoryKind, RestorePoint, TimelineView } from "../../../admin/view/history.ts";
import { formatBytes, formatQuantity } from "../../../cluster/base/format.ts";
import { KeyName } from "../../ui/key-name.tsx";
import { type Column, Table, Time } from "../../ui/layout.tsx";

interface TimelineProps extends TimelineView {
  readonly kind: HistoryKind;
  readonly path: string;
  readonly chosenMs: number;
  readonly onChoose: (atMs: number) => void;
}

export function Timeline({ points, isComplete, kind, path, chosenMs, onChoose }: TimelineProps) {
  const renderChoice = ({ atMs }: RestorePoint) => (
    <label class="checkbox">
      <input type="radio" name="time" checked={atMs === chosenMs} onChange={() => onChoose(atMs)} />
      <Time ms={atMs} />
    </label>
  );
  const renderSize = ({ size }: RestorePoint) => {
    if (size === undefined) return "Did not exist";
    return path.endsWith("/") ? "Folder" : formatBytes(size);
  };
  const isBucket = kind === "bucket";
  const columns: Column<RestorePoint>[] = [
    { title: isBucket ? "Just before" : "Snapshot", cell: renderChoice },
    isBucket
      ? { title: "Overwritten or deleted", cell: renderChanges }
      : { title: "Size", kind: "number", cell: renderSize },
  ];
  const none = isBucket ? "Found no overwritten or deleted objects here." : "No snapshots yet.";
  return (
    <>
      {points.length === 0 ? (
        <p class="muted">{none}</p>
      ) : (
        <div class="history-folder">
          <Table label="Timeline" columns={columns} rows={points} keyOf={({ atMs }) => atMs} />
        </div>
      )}
      {!isComplete && <p class="muted">This list is incomplete. You can enter any time below.</p>}
    </>
  );
}

function renderChanges({ undoes }: RestorePoint) {
  if (undoes === undefined) return null;
  const { firstKey, keyCount, lastMs } = undoes;
  return (
    <>
      <KeyName text={firstKey} />
      {keyCount > 1 && (
        <span class="muted">
          {" "}
          and {formatQuantity(keyCount - 1, "other")}, until <Time ms={lastMs} />
        </span>
      )}
    </>
  );
}
