/** Downloads and shares an object. */
import { useQuery } from "../../client/use-query.ts";
import { Copyable, Field, useInput } from "../../ui/controls.tsx";
import { KeyName } from "../../ui/key-name.tsx";
import { Loaded } from "../../ui/layout.tsx";
import { Dialog, openDialog, showError } from "../../ui/overlays.tsx";
import { type ObjectId, presignDownload, readRequest } from "./objects.ts";
import { type Bucket, presign } from "./s3.ts";
import { isUploading } from "./upload-queue.ts";

const EXPIRY_SECONDS = { "15 minutes": 900, "1 hour": 3_600, "1 day": 86_400, "7 days": 604_800 };

/** The browser streams the object to disk. */
export function download(bucket: Bucket, object: ObjectId): void {
  // A download is a navigation and fires beforeunload, so use a new tab while uploads are running.
  const start = (url: string) =>
    isUploading() ? open(url, "_blank", "noopener") : location.assign(url);
  presignDownload(bucket, object).then(start, showError);
}

export function share(bucket: Bucket, object: ObjectId): void {
  openDialog((close) => <ShareDialog bucket={bucket} object={object} onClose={close} />);
}

function ShareDialog(props: { bucket: Bucket; object: ObjectId; onClose: () => void }) {
  const { bucket, object, onClose } = props;
  const expiry = useInput(`${EXPIRY_SECONDS["1 day"]}`);
  const link = useQuery(expiry.value, () =>
    presign(bucket, { ...readRequest(object), shareSeconds: Number(expiry.value) }),
  );
  return (
    <Dialog title="Share link" onClose={onClose}>
      <p>
        Anyone with this link can download{" "}
        <strong>
          <KeyName text={object.key} />
        </strong>{" "}
        without signing in.
      </p>
      <Field
        label="Expires after"
        hint="To revoke the link earlier, remove the access key that signed it."
      >
        <select {...expiry}>
          {Object.entries(EXPIRY_SECONDS).map(([label, seconds]) => (
            <option key={label} value={seconds}>
              {label}
            </option>
          ))}
        </select>
      </Field>
      <Loaded query={link}>{(url) => <Copyable text={url} label="Copy link" />}</Loaded>
    </Dialog>
  );
}
