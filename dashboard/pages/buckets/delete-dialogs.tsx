/** Confirms the deletion of objects, versions and buckets, and shows its progress. */
import { useEffect, useState } from "preact/hooks";
import { formatCount, formatQuantity } from "../../../cluster/base/format.ts";
import { refreshListings } from "../../client/use-listing.ts";
import { Checkbox, Field, useInput } from "../../ui/controls.tsx";
import { KeyName } from "../../ui/key-name.tsx";
import { Notice } from "../../ui/layout.tsx";
import { FormDialog, openDialog, showToast } from "../../ui/overlays.tsx";
import { linkToBucketList } from "./names.tsx";
import { type DeleteTarget, deleteAll } from "./objects.ts";
import { type Bucket, changeBucket, hasCode, pinBucket } from "./s3.ts";

const MAX_LISTED_TARGETS = 5;

/** Closing the dialog stops the deletion. */
function useDeletion() {
  const [controller] = useState(() => new AbortController());
  const [count, setCount] = useState(0);
  const [hasLockedVersions, setHasLockedVersions] = useState(false);
  const [bypassesGovernance, setBypassesGovernance] = useState(false);
  useEffect(() => () => controller.abort(), [controller]);
  const run = (bucket: Bucket, targets: readonly DeleteTarget[], withVersions: boolean) => {
    const onDeleted = (more: number) => setCount((old) => old + more);
    const options = { withVersions, bypassesGovernance, signal: controller.signal, onDeleted };
    return deleteAll(bucket, targets, options)
      .catch((error: unknown) => {
        if (hasCode(error, "ObjectLocked")) setHasLockedVersions(true);
        throw error;
      })
      .finally(refreshListings);
  };
  const progress = (
    <>
      {hasLockedVersions && (
        <Checkbox
          label="Bypass governance retention"
          hint="This does not override compliance mode or a legal hold."
          checked={bypassesGovernance}
          onChange={setBypassesGovernance}
        />
      )}
      {count > 0 && <Notice tone="moving">{formatCount(count)} deleted so far.</Notice>}
    </>
  );
  return { run, progress, signal: controller.signal };
}

interface DeleteProps {
  readonly bucket: Bucket;
  readonly targets: readonly DeleteTarget[];
  readonly isVersioned: boolean;
  readonly onDeleted?: (() => void) | undefined;
}

export function confirmDelete(
  bucket: Bucket,
  targets: readonly DeleteTarget[],
  isVersioned: boolean,
  onDeleted?: () => void,
): void {
  const props = { bucket, targets, isVersioned, onDeleted };
  openDialog((close) => <DeleteDialog {...props} onClose={close} />);
}

function DeleteDialog(props: DeleteProps & { onClose: () => void }) {
  const { bucket, targets, isVersioned, onDeleted, onClose } = props;
  const { run, progress } = useDeletion();
  const [withVersions, setWithVersions] = useState(false);
  const isOneVersion = targets.some(({ versionId }) => versionId !== undefined);
  const canKeepVersions = isVersioned && !isOneVersion;
  const folderCount = targets.filter(({ kind }) => kind === "folder").length;
  const objectCount = targets.length - folderCount;
  const what = [
    ...(folderCount > 0 ? [formatQuantity(folderCount, "folder")] : []),
    ...(objectCount > 0 ? [formatQuantity(objectCount, isOneVersion ? "version" : "object")] : []),
  ].join(" and ");
  const submit = async (): Promise<void> => {
    await run(bucket, targets, withVersions);
    showToast(`Deleted ${what}.`);
    onDeleted?.();
  };
  return (
    <FormDialog
      title={`Delete ${what}?`}
      submitLabel="Delete"
      isDangerous
      onSubmit={submit}
      onClose={onClose}
    >
      <ul class="buckets-targets">
        {targets.slice(0, MAX_LISTED_TARGETS).map(({ kind, key, versionId }) => (
          <li key={key}>
            <KeyName text={key} />
            <span class="muted">
              {kind === "folder" && " and everything in it"}
              {versionId && ` (version ${versionId})`}
            </span>
          </li>
        ))}
        {targets.length > MAX_LISTED_TARGETS && (
          <li class="muted">and {targets.length - MAX_LISTED_TARGETS} more</li>
        )}
      </ul>
      {canKeepVersions && (
        <Checkbox
          label="Delete all versions too"
          checked={withVersions}
          onChange={setWithVersions}
        />
      )}
      <p>
        {canKeepVersions && !withVersions
          ? "Versions that were written while versioning was enabled are kept, and you can restore them."
          : "This cannot be undone, unless the bucket keeps history."}
      </p>
      {progress}
    </FormDialog>
  );
}

export function confirmDeleteBucket(bucket: Bucket): void {
  openDialog((close) => <DeleteBucketDialog bucket={bucket} onClose={close} />);
}

function DeleteBucketDialog({ bucket, onClose }: { bucket: Bucket; onClose: () => void }) {
  const { run, progress, signal } = useDeletion();
  const [withContents, setWithContents] = useState(false);
  const confirmation = useInput();
  const submit = async (): Promise<void> => {
    const pinned = await pinBucket(bucket, "", signal);
    if (withContents) await run(pinned, [{ kind: "folder", key: "" }], true);
    signal.throwIfAborted();
    await changeBucket(pinned, { method: "DELETE" });
    showToast(`Deleted bucket ${bucket.name}.`);
    const list = linkToBucketList(bucket.owner);
    if (location.hash === list) refreshListings();
    else location.assign(list);
  };
  return (
    <FormDialog
      title={`Delete bucket ${bucket.name}?`}
      submitLabel="Delete bucket"
      isDangerous
      canSubmit={!withContents || confirmation.value === bucket.name}
      onSubmit={submit}
      onClose={onClose}
    >
      <p>Only an empty bucket can be deleted. Afterwards, another user can take its name.</p>
      <Checkbox
        label="Delete all its objects and versions first"
        hint="This cannot be undone, unless the bucket keeps history."
        checked={withContents}
        onChange={setWithContents}
      />
      {withContents && (
        <Field label="Type the bucket's name to confirm">
          <input autocapitalize="none" autocomplete="off" spellcheck={false} {...confirmation} />
        </Field>
      )}
      {progress}
    </FormDialog>
  );
}
