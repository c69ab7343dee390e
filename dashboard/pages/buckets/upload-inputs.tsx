/** Lets the user choose files and folders to upload, with file inputs or by drag and drop. */
import { CloudUpload, FolderUp, Upload } from "lucide";
import { useEffect, useState } from "preact/hooks";
import { Icon } from "../../ui/controls.tsx";
import { KeyName } from "../../ui/key-name.tsx";
import { showError, showToast } from "../../ui/overlays.tsx";
import type { Bucket } from "./s3.ts";
import type { UploadSource } from "./upload-file.ts";
import { MAX_UPLOADS, tooManyFiles } from "./upload-queue.ts";
import { startUploads } from "./upload-tray.tsx";

interface Destination {
  readonly bucket: Bucket;
  readonly prefix: string;
}

/** The keys that `read` returns are relative to the destination. */
async function upload(
  { bucket, prefix }: Destination,
  read: () => Promise<UploadSource[]> | UploadSource[],
): Promise<void> {
  try {
    const sources = (await read()).map(({ key, file }) => ({ key: prefix + key, file }));
    if (sources.length > 0) startUploads(bucket, sources);
    else showToast("There are no files to upload.", "neutral");
  } catch (error) {
    showError(error);
  }
}

export function UploadButtons(destination: Destination) {
  const onChange = ({ currentTarget: input }: { currentTarget: HTMLInputElement }): void => {
    const files = [...(input.files ?? [])];
    // Without this, choosing the same file again would not fire an event.
    input.value = "";
    void upload(destination, () =>
      files.map((file) => ({ key: file.webkitRelativePath || file.name, file })),
    );
  };
  const selectFolders = (input: HTMLInputElement | null): void => {
    if (input !== null) input.webkitdirectory = true;
  };
  return (
    <>
      <label class="button buckets-file-input">
        <Icon of={FolderUp} />
        Upload folder
        <input type="file" class="visually-hidden" ref={selectFolders} onChange={onChange} />
      </label>
      <label class="button primary buckets-file-input">
        <Icon of={Upload} />
        Upload files
        <input type="file" class="visually-hidden" multiple onChange={onChange} />
      </label>
    </>
  );
}

/** Makes the whole window a drop target. */
export function DropTarget({ bucket, prefix }: Destination) {
  const [isOver, setOver] = useState(false);
  useEffect(() => {
    const onDrag = (event: DragEvent): void => {
      const { type, dataTransfer, relatedTarget } = event;
      if (!dataTransfer?.types.includes("Files")) return;
      event.preventDefault();
      setOver(type === "dragover" || (type === "dragleave" && relatedTarget !== null));
      if (type === "drop") void upload({ bucket, prefix }, () => readDropped(dataTransfer));
    };
    const types = ["dragover", "dragleave", "drop"] as const;
    for (const type of types) addEventListener(type, onDrag);
    return () => {
      for (const type of types) removeEventListener(type, onDrag);
    };
  }, [bucket, prefix]);
  if (!isOver) return null;
  return (
    <div class="buckets-drop empty">
      <Icon of={CloudUpload} />
      <strong>
        Drop to upload to <KeyName text={`${bucket.name}/${prefix}`} />
      </strong>
      <p class="muted">Objects with the same names are replaced.</p>
    </div>
  );
}

async function readDropped({ items }: DataTransfer): Promise<UploadSource[]> {
  const sources: UploadSource[] = [];
  const folders: FileSystemEntry[] = [];
  // The items are readable only until the event handler returns.
  for (const item of items) {
    const [entry, file] = [item.webkitGetAsEntry(), item.getAsFile()];
    if (entry?.isDirectory) folders.push(entry);
    else if (file !== null) sources.push({ key: file.name, file });
  }
  for (const folder of folders) await addEntry(folder, sources);
  return sources;
}

async function addEntry(entry: FileSystemEntry, sources: UploadSource[]): Promise<void> {
  if (sources.length >= MAX_UPLOADS) throw tooManyFiles();
  if (entry.isFile) {
    const file = await new Promise<File>((...settle) =>
      (entry as FileSystemFileEntry).file(...settle),
    );
    sources.push({ key: entry.fullPath.slice(1), file });
    return;
  }
  const reader = (entry as FileSystemDirectoryEntry).createReader();
  for (;;) {
    const batch = await new Promise<FileSystemEntry[]>((...settle) =>
      reader.readEntries(...settle),
    );
    if (batch.length === 0) return;
    for (const child of batch) await addEntry(child, sources);
  }
}
