/** The card for a bucket's default storage class and the conversion of its objects. */
import { useState } from "preact/hooks";
import { formatConversion } from "../../../admin/view/buckets.ts";
import { useApi, usePolling } from "../../client/use-query.ts";
import { ChangeButton, Checkbox, Field, useInput } from "../../ui/controls.tsx";
import { change } from "../../ui/forms.tsx";
import { printable } from "../../ui/key-name.tsx";
import { Badge, Card, Loaded, Meter, Notice } from "../../ui/layout.tsx";
import { FormDialog, openDialog, showError } from "../../ui/overlays.tsx";
import { fullNameOf, useBucketOptions } from "./queries.tsx";
import type { SettingsDialogProps, SettingsProps } from "./sharing.tsx";

const CONVERSION = "/buckets/:bucket/conversion";
const POLL_INTERVAL_MS = 2_000;

export function StorageClassCard(props: SettingsProps) {
  const { storageClass, conversion } = props.settings;
  const edit = () => openDialog((close) => <ClassDialog {...props} onClose={close} />);
  return (
    <Card
      title="Storage class"
      description="Selects the pool for new objects, unless an upload requests another class."
      actions={
        <>
          <Badge>{storageClass}</Badge>
          <ChangeButton onClick={edit}>Change class</ChangeButton>
        </>
      }
    >
      {conversion && <ConversionProgress key={conversion.startedAtMs} {...props} />}
    </Card>
  );
}

function ConversionProgress({ bucket, settings }: SettingsProps) {
  const input = { bucket: fullNameOf(bucket) };
  const pollCount = usePolling(POLL_INTERVAL_MS);
  const version = settings.conversion?.state === "done" || pollCount;
  const { data } = useApi("GET /buckets/:bucket", input, version);
  const { conversion } = data?.settings ?? settings;
  if (conversion === undefined) return null;
  if (conversion.state === "done")
    return <Notice tone="good">The existing objects are converted.</Notice>;
  const stop = () =>
    void change("Stopped the conversion.", `DELETE ${CONVERSION}`, input).catch(showError);
  return (
    <>
      <Notice
        tone={conversion.problem ? "warning" : "moving"}
        action={<ChangeButton onClick={stop}>Stop converting</ChangeButton>}
      >
        The conversion is {printable(formatConversion(conversion))}
      </Notice>
      <Meter
        label="Conversion"
        tone="moving"
        fraction={conversion.scanned.bytes / (data?.usage?.bytes ?? 0)}
      />
    </>
  );
}

function ClassDialog({ bucket, settings, onClose }: SettingsDialogProps) {
  const options = useBucketOptions(bucket);
  const selected = useInput(settings.storageClass);
  const [converts, setConverts] = useState(true);
  const input = { bucket: fullNameOf(bucket), storageClass: selected.value };
  const submit = () =>
    converts
      ? change("Started the conversion.", `POST ${CONVERSION}`, input)
      : change("Saved the storage class.", "PATCH /buckets/:bucket", input);
  return (
    <FormDialog
      title={`Storage class of ${bucket.name}`}
      submitLabel={converts ? "Convert" : "Save"}
      onSubmit={submit}
      onClose={onClose}
    >
      <Loaded query={options}>
        {({ storageClasses }) => (
          <Field label="Class" hint="An operator defines classes with kelp gateway class set.">
            <select {...selected}>
              {[...new Set([...storageClasses, settings.storageClass])].map((name) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </Field>
        )}
      </Loaded>
      <Checkbox
        label="Also move the existing objects, in the background"
        checked={converts}
        onChange={setConverts}
      />
    </FormDialog>
  );
}
