/** Stores the user's files, shows where their stripes are, and fetches them again. */
import { Download } from "lucide";
import { useState } from "preact/hooks";
import { formatBytes } from "../../cluster/base/format.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { live } from "../../dashboard/client/live.ts";
import { useStore } from "../../dashboard/client/store.ts";
import { Pieces } from "../../dashboard/pages/buckets/object-placement.tsx";
import { Button, Checkbox } from "../../dashboard/ui/controls.tsx";
import { Badge, Card, type Tone } from "../../dashboard/ui/layout.tsx";
import { showError } from "../../dashboard/ui/overlays.tsx";
import type { FileState } from "../cluster/files.ts";
import { checkRoom } from "../cluster/limits.ts";
import { act, frame } from "./cluster.ts";
import "../../dashboard/pages/buckets/buckets.css";

const DESCRIPTION =
  "Store a file, kill an OSD that holds a part of it, and download it again. Files go straight to " +
  "the OSDs, because the S3 gateway does not run in a browser.";

const TONES: Readonly<Record<FileState["state"], Tone>> = {
  storing: "moving",
  stored: "neutral",
  "not stored": "bad",
  fetching: "moving",
  verified: "good",
  unreadable: "warning",
  wrong: "bad",
};

export function FilesCard() {
  const files = useStore(frame)?.files ?? [];
  const hasCodedPool = Boolean(useStore(live.status)?.erasurePools.length);
  const [isCoded, setCoded] = useState(false);
  /** By default, the newest file is shown. */
  const [selected, setSelected] = useState<number>();
  const shown = files[selected ?? files.length - 1];
  const store = async (file: File | undefined): Promise<void> => {
    if (file === undefined) return;
    checkRoom(files, file.size);
    const contents = await file.arrayBuffer().catch(() => {
      throw usageError(`cannot read "${file.name}"; choose a readable file, not a folder`);
    });
    const upload = { name: file.name, data: new Uint8Array(contents) };
    act(isCoded && hasCodedPool ? "store-coded" : "store-replicated", upload.data.length, upload);
    setSelected(undefined);
  };
  return (
    <Card title="Files" description={DESCRIPTION}>
      <label class="playground-drop">
        Drop a file here, or choose one
        <input
          type="file"
          onChange={({ currentTarget }) => {
            store(currentTarget.files?.[0]).catch(showError);
            currentTarget.value = "";
          }}
        />
      </label>
      {hasCodedPool && (
        <Checkbox
          label="Use erasure coding instead of replicas"
          checked={isCoded}
          onChange={setCoded}
        />
      )}
      <ul class="playground-files">
        {files.map((file, index) => (
          <li key={index} class="row">
            <Button kind="quiet" aria-pressed={file === shown} onClick={() => setSelected(index)}>
              <span>{file.name}</span>
            </Button>
            <small>
              {formatBytes(file.size)}, {file.isCoded ? "erasure-coded" : "replicated"}
            </small>
            <Badge tone={TONES[file.state]}>{file.state}</Badge>
            <Button
              icon={Download}
              label={`Download ${file.name}`}
              disabled={file.state === "storing" || file.state === "not stored"}
              onClick={() => act("fetch", index)}
            />
          </li>
        ))}
      </ul>
      {shown !== undefined && shown.pieces.length > 0 && <Pieces pieces={shown.pieces} />}
    </Card>
  );
}
