/** Object lock: a bucket's default retention, and the retention and legal hold of a version. */
import { Lock, Pencil } from "lucide";
import { useState } from "preact/hooks";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { refreshListings, useListing } from "../../client/use-listing.ts";
import { Button, Checkbox, Field, useInput } from "../../ui/controls.tsx";
import { Badge, Card, Facts, Loaded, Notice, Time } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";
import { type ObjectId, readRequest } from "./objects.ts";
import { useSave } from "./queries.tsx";
import {
  type Bucket,
  BYPASS_GOVERNANCE,
  hasCode,
  readXmlSetting,
  send,
  sendForXml,
  writeSetting,
} from "./s3.ts";
import { element, textOf } from "./xml.ts";

const MODE_HINTS: Readonly<Record<string, string>> = {
  GOVERNANCE: "The bucket's owner can still delete a version or shorten its retention.",
  COMPLIANCE: "No user, not even an admin, can delete a version or shorten its retention.",
};
const MAX_PERIOD = { Days: 36_500, Years: 100 };

export interface BucketLock {
  readonly isEnabled: boolean;
  /** Empty if the bucket has no default retention. */
  readonly mode: string;
  readonly unit: "Days" | "Years";
  readonly count: string;
}

export async function readBucketLock(bucket: Bucket): Promise<BucketLock> {
  const root = await readXmlSetting(bucket, "object-lock");
  const field = (name: string) => (root ? textOf(root, name) : "");
  const unit = field("Years") === "" ? "Days" : "Years";
  return { isEnabled: root !== undefined, mode: field("Mode"), unit, count: field(unit) };
}

export function writeVersioning(bucket: Bucket, status: "Enabled" | "Suspended") {
  const document = element("VersioningConfiguration", [element("Status", status)]);
  return writeSetting(bucket, "versioning", document);
}

interface BucketLockProps {
  readonly bucket: Bucket;
  readonly lock: BucketLock;
}

export function BucketLockCard({ bucket, lock }: BucketLockProps) {
  const { isEnabled, mode, unit, count } = lock;
  const edit = () =>
    openDialog((close) => <BucketLockDialog bucket={bucket} lock={lock} onClose={close} />);
  const period = formatQuantity(Number(count), unit === "Days" ? "day" : "year");
  const retention = mode === "" ? "None" : `${period} in ${mode.toLowerCase()} mode`;
  return (
    <Card
      title="Object lock"
      description="Protects versions from deletion, for a period or until further notice."
      actions={
        <>
          <Badge tone={isEnabled ? "good" : "neutral"}>{isEnabled ? "enabled" : "off"}</Badge>
          <Button onClick={edit}>{isEnabled ? "Edit retention" : "Enable object lock"}</Button>
        </>
      }
    >
      {isEnabled && <Facts rows={[["Default retention", retention]]} />}
    </Card>
  );
}

function ModeField({ label, input }: { label: string; input: ReturnType<typeof useInput> }) {
  return (
    <Field label={label} hint={MODE_HINTS[input.value]}>
      <select {...input}>
        <option value="">None</option>
        <option value="GOVERNANCE">Governance mode</option>
        <option value="COMPLIANCE">Compliance mode</option>
      </select>
    </Field>
  );
}

function BucketLockDialog({ bucket, lock, onClose }: BucketLockProps & { onClose: () => void }) {
  const mode = useInput(lock.mode);
  const count = useInput(lock.count || "30");
  const unit = useInput(lock.unit);
  const confirmation = useInput();
  const isIrreversible = !lock.isEnabled || mode.value === "COMPLIANCE";
  const save = async (): Promise<void> => {
    const fields = [element("Mode", mode.value), element(unit.value, `${Number(count.value)}`)];
    const document = element("ObjectLockConfiguration", [
      element("ObjectLockEnabled", "Enabled"),
      mode.value && element("Rule", [element("DefaultRetention", fields)]),
    ]);
    // Versioning is enabled only after the gateway has accepted everything else about the request.
    await writeSetting(bucket, "object-lock", document).catch(async (error: unknown) => {
      if (!hasCode(error, "InvalidBucketState")) throw error;
      await writeVersioning(bucket, "Enabled");
      await writeSetting(bucket, "object-lock", document);
    });
    refreshListings();
  };
  return (
    <FormDialog
      title={lock.isEnabled ? "Edit default retention" : "Enable object lock?"}
      submitLabel={lock.isEnabled ? "Save retention" : "Enable object lock"}
      isDangerous={isIrreversible}
      canSubmit={!isIrreversible || confirmation.value === bucket.name}
      onSubmit={save}
      onClose={onClose}
    >
      {!lock.isEnabled && (
        <Notice tone="warning">
          This also enables versioning. Neither can be turned off afterwards.
        </Notice>
      )}
      <ModeField label="Default retention of new versions" input={mode} />
      {mode.value !== "" && (
        <div class="buckets-pair">
          <Field label="Period">
            <input
              type="number"
              required
              min={1}
              max={MAX_PERIOD[unit.value as BucketLock["unit"]]}
              {...count}
            />
          </Field>
          <Field label="Unit">
            <select {...unit}>
              <option>Days</option>
              <option>Years</option>
            </select>
          </Field>
        </div>
      )}
      {isIrreversible && (
        <Field label="Type the bucket's name to confirm">
          <input autocapitalize="none" autocomplete="off" spellcheck={false} {...confirmation} />
        </Field>
      )}
    </FormDialog>
  );
}

interface VersionProps {
  readonly bucket: Bucket;
  /** Includes the version ID, so that a concurrent upload is not locked by mistake. */
  readonly version: ObjectId;
}

interface Retention {
  readonly mode: string;
  readonly untilMs: number;
}

function lockRequest(version: ObjectId, name: "retention" | "legal-hold") {
  const { query, ...request } = readRequest(version);
  return { ...request, query: { ...query, [name]: "" } };
}

/** HEAD would also return the lock, but it fails for an SSE-C object. */
async function readVersionLock({ bucket, version }: VersionProps) {
  const read = (name: "retention" | "legal-hold") =>
    sendForXml(bucket, lockRequest(version, name)).catch((error: unknown) => {
      if (!hasCode(error, "NoSuchObjectLockConfiguration")) throw error;
    });
  const [retention, hold] = await Promise.all([read("retention"), read("legal-hold")]);
  return {
    retention: retention
      ? {
          mode: textOf(retention, "Mode"),
          untilMs: Date.parse(textOf(retention, "RetainUntilDate")),
        }
      : undefined,
    hasLegalHold: hold ? textOf(hold, "Status") === "ON" : false,
  };
}

export function VersionLockCard(props: VersionProps) {
  const { bucket, version } = props;
  const query = useListing(version.versionId ?? "", () => readVersionLock(props));
  const { retention, hasLegalHold = false } = query.data ?? {};
  const active = retention !== undefined && retention.untilMs > Date.now() ? retention : undefined;
  const hold = useSave(`${hasLegalHold ? "Released" : "Placed"} the legal hold.`, async () => {
    const body = element("LegalHold", [element("Status", hasLegalHold ? "OFF" : "ON")]);
    await send(bucket, { ...lockRequest(version, "legal-hold"), method: "PUT", body });
  });
  const edit = () =>
    openDialog((close) => <RetentionDialog {...props} current={active} onClose={close} />);
  const actions = query.data && (
    <>
      <Button icon={Lock} isBusy={hold.isBusy} onClick={hold.onSubmit}>
        {hasLegalHold ? "Release" : "Place"} legal hold
      </Button>
      <Button icon={Pencil} onClick={edit}>
        Edit retention
      </Button>
    </>
  );
  const rows = {
    Retention: retention ? (
      <>
        {active
          ? `${retention.mode === "GOVERNANCE" ? "Governance" : "Compliance"} mode until`
          : "Ended"}{" "}
        <Time ms={retention.untilMs} />
      </>
    ) : (
      "None"
    ),
    "Legal hold": hasLegalHold ? "On" : "Off",
  };
  const isLocked = hasLegalHold || active !== undefined;
  return (
    <Card
      title="Object lock"
      description={
        query.data && `This version ${isLocked ? "is protected from deletion" : "is not locked"}.`
      }
      actions={actions}
    >
      <Loaded query={query}>{() => <Facts rows={Object.entries(rows)} />}</Loaded>
      {hold.errorNotice}
    </Card>
  );
}

/** Formats a time for a datetime-local input, which has neither seconds nor a time zone. */
function formatLocalTime(ms: number): string {
  return new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}

function RetentionDialog(
  props: VersionProps & { current: Retention | undefined; onClose: () => void },
) {
  const { bucket, version, current, onClose } = props;
  const mode = useInput(current?.mode);
  const initialDate = current ? formatLocalTime(current.untilMs) : "";
  const date = useInput(initialDate);
  const [confirmed, setConfirmed] = useState("");
  // An unchanged date keeps its seconds.
  const untilMs = current && date.value === initialDate ? current.untilMs : Date.parse(date.value);
  const needsBypass =
    current?.mode === "GOVERNANCE" && (mode.value !== current.mode || untilMs < current.untilMs);
  const warning =
    mode.value === "COMPLIANCE"
      ? "I understand that this cannot be undone"
      : needsBypass && "Bypass the current governance retention";
  const save = async (): Promise<void> => {
    const fields =
      mode.value === ""
        ? []
        : [element("Mode", mode.value), element("RetainUntilDate", new Date(untilMs).toJSON())];
    const { query, key } = lockRequest(version, "retention");
    const all = { ...query, ...(needsBypass && BYPASS_GOVERNANCE) };
    await send(bucket, { method: "PUT", key, query: all, body: element("Retention", fields) });
    refreshListings();
  };
  return (
    <FormDialog
      title="Edit retention"
      submitLabel="Save retention"
      isDangerous={warning !== false}
      canSubmit={warning === false || confirmed === warning}
      onSubmit={save}
      onClose={onClose}
    >
      <ModeField label="Retention of this version" input={mode} />
      {mode.value !== "" && (
        <Field label="Retain until">
          <input type="datetime-local" required min={formatLocalTime(Date.now())} {...date} />
        </Field>
      )}
      {warning && (
        <Checkbox
          label={warning}
          checked={confirmed === warning}
          onChange={(isOn) => setConfirmed(isOn ? warning : "")}
        />
      )}
    </FormDialog>
  );
}
