/** Shows the progress of uploads in a corner of every page. */
import { ChevronDown, ChevronUp, RotateCw, X } from "lucide";
import { useEffect, useState } from "preact/hooks";
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatQuantity,
} from "../../../cluster/base/format.ts";
import { describeError } from "../../client/api.ts";
import { useStore } from "../../client/store.ts";
import { Button, Icon } from "../../ui/controls.tsx";
import { KeyName, printable } from "../../ui/key-name.tsx";
import { Meter, TONE_ICONS } from "../../ui/layout.tsx";
import { tray } from "../../ui/overlays.tsx";
import { baseName, folderOf, linkToBucket } from "./names.tsx";
import type { Bucket } from "./s3.ts";
import type { UploadSource } from "./upload-file.ts";
import { cancel, enqueue, isPending, retry, type Upload, uploads } from "./upload-queue.ts";
import "./buckets.css";
import { route } from "../../client/route.ts";

const MAX_ROWS = 30;
const ROW_ORDER = ["active", "failed", "queued", "cancelled", "done"] as const;

/** Queues the files and opens the tray. Throws if there are too many. */
export function startUploads(bucket: Bucket, sources: readonly UploadSource[]): readonly Upload[] {
  tray.set(<UploadTray />);
  return enqueue(bucket, sources);
}

function UploadTray() {
  const all = useStore(uploads);
  const [isOpen, setOpen] = useState(true);
  // After navigating, the tray would cover another page. Keep it only if it needs attention.
  useEffect(
    () =>
      route.subscribe(() => {
        if (!uploads.value.some((upload) => isPending(upload) || upload.state === "failed"))
          uploads.set([]);
      }),
    [],
  );
  if (all.length === 0) return null;
  const inState = (wanted: Upload["state"]) => all.filter(({ state }) => state === wanted);
  const [pending, done, failed] = [all.filter(isPending), inState("done"), inState("failed")];
  const isDone = done.length === all.length;
  const counted = [...pending, ...done];
  const totalBytes = counted.reduce((sum, { size }) => sum + size, 0);
  const sentBytes = done
    .concat(inState("active"))
    .reduce((sum, upload) => sum + upload.sentBytes, 0);
  const outcome = [
    `${formatQuantity(done.length, "file")} uploaded`,
    ...(failed.length > 0 ? [`${formatCount(failed.length)} failed`] : []),
  ];
  return (
    <section class="buckets-tray" aria-label="Uploads">
      <header>
        <div>
          <strong role="status">{pending.length > 0 ? "Uploading" : outcome.join(", ")}</strong>
          {pending.length > 0 && (
            <small>
              {formatCount(done.length)} of {formatQuantity(counted.length, "file")} ·{" "}
              {formatBytes(sentBytes)} of {formatBytes(totalBytes)}
            </small>
          )}
        </div>
        {failed.length > 1 && (
          <Button kind="quiet" onClick={() => retry(failed)}>
            Retry all
          </Button>
        )}
        {pending.length > 1 && (
          <Button kind="quiet" onClick={() => cancel(pending)}>
            Cancel all
          </Button>
        )}
        {!isDone && (
          <Button
            kind="quiet"
            icon={isOpen ? ChevronDown : ChevronUp}
            label={isOpen ? "Collapse" : "Expand"}
            onClick={() => setOpen(!isOpen)}
          />
        )}
        {pending.length === 0 && (
          <Button kind="quiet" icon={X} label="Clear uploads" onClick={() => uploads.set([])} />
        )}
      </header>
      {pending.length > 0 && (
        <Meter label="All uploads" tone="moving" fraction={sentBytes / totalBytes} />
      )}
      {isOpen && !isDone && (
        <ul>
          {ROW_ORDER.flatMap(inState)
            .slice(0, MAX_ROWS)
            .map((upload) => (
              <UploadRow key={upload.id} upload={upload} />
            ))}
          {all.length > MAX_ROWS && (
            <li class="muted">and {formatCount(all.length - MAX_ROWS)} more</li>
          )}
        </ul>
      )}
    </section>
  );
}

function UploadRow({ upload }: { upload: Upload }) {
  const { bucket, key, state, size, sentBytes } = upload;
  const name = printable(baseName(key));
  return (
    <li>
      <div>
        <a
          href={linkToBucket(bucket, { prefix: folderOf(key) })}
          title={printable(`${bucket.name}/${key}`)}
        >
          <KeyName text={baseName(key)} />
        </a>
        {state === "active" && (
          <Meter label={`Progress of ${name}`} tone="moving" fraction={sentBytes / size} />
        )}
        <small class={state === "failed" ? "bad" : ""}>{describeUpload(upload)}</small>
      </div>
      {state === "done" ? (
        <Icon of={TONE_ICONS.good} class="good" />
      ) : isPending(upload) ? (
        <Button kind="quiet" icon={X} label={`Cancel ${name}`} onClick={() => cancel([upload])} />
      ) : (
        <Button
          kind="quiet"
          icon={RotateCw}
          label={`Retry ${name}`}
          onClick={() => retry([upload])}
        />
      )}
    </li>
  );
}

function describeUpload({ state, size, sentBytes, startedMs, error }: Upload): string {
  switch (state) {
    case "queued":
      return `${formatBytes(size)} · waiting`;
    case "active": {
      const progress = `${formatBytes(sentBytes)} of ${formatBytes(size)}`;
      if (sentBytes === 0) return progress;
      if (sentBytes === size) return `${formatBytes(size)} · finishing`;
      const bytesPerMs = sentBytes / (performance.now() - startedMs);
      const remaining = formatDuration(Math.max(1_000, (size - sentBytes) / bytesPerMs));
      return `${progress} · ${formatBytes(bytesPerMs * 1_000)}/s · ${remaining} left`;
    }
    case "done":
      return formatBytes(size);
    case "failed":
      return describeError(error);
    case "cancelled":
      return "Cancelled";
  }
}
