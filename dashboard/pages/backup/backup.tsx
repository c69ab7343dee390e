/** The Backup page: protection status, backup schedule and remotes. */
import { useState } from "preact/hooks";
import {
  listScheduleNotes,
  type ProtectionItem,
  type ProtectionView,
  seriesToTarget,
} from "../../../admin/view/protection.ts";
import { formatDuration, formatQuantity } from "../../../cluster/base/format.ts";
import { DURATION_UNITS } from "../../../cluster/base/units.ts";
import { capitalize } from "../../client/api.ts";
import { linkTo } from "../../client/route.ts";
import { useApiListing, usePolledListings } from "../../client/use-listing.ts";
import { Button, ChangeButton, Checkbox, Field, useInput } from "../../ui/controls.tsx";
import { ConfirmButton, change, useTargetFields } from "../../ui/forms.tsx";
import { printable } from "../../ui/key-name.tsx";
import { Badge, Card, type Column, Loaded, Notice, Page, Table } from "../../ui/layout.tsx";
import { FormDialog, openDialog, useSubmit } from "../../ui/overlays.tsx";
import { showBackups } from "./kept-backups.tsx";
import { RemotesCard } from "./remotes.tsx";

/** Each request reads the whole bucket catalog. */
const POLL_INTERVAL_MS = 10_000;
const TONES = {
  behind: "bad",
  unknown: "warning",
  unprotected: "warning",
  partial: "warning",
  pending: "neutral",
  excluded: "neutral",
  replicated: "good",
  protected: "good",
  replica: "neutral",
} as const;
const SCHEMES: Record<string, string> = {
  bucket: "s3://",
  volume: "volume:",
  "file system": "fs:",
};

const COLUMNS: readonly Column<ProtectionItem & { kind: string }>[] = [
  {
    title: "Name",
    cell: ({ kind, name }) =>
      kind === "bucket" ? (
        <>
          Bucket <a href={linkTo("buckets", name, { view: "settings" })}>{printable(name)}</a>
        </>
      ) : (
        capitalize(`${kind} ${name}`)
      ),
  },
  { title: "State", cell: ({ state }) => <Badge tone={TONES[state]}>{state}</Badge> },
  { title: "Age", cell: ({ ageMs }) => ageMs !== undefined && formatDuration(ageMs) },
  {
    title: "Restore tested",
    kind: "secondary",
    cell: ({ proofAgeMs: ms }) => ms !== undefined && `${formatDuration(ms)} ago`,
  },
  { title: "Detail", kind: "secondary", cell: ({ detail }) => printable(detail) },
  {
    title: "Backups",
    kind: "actions",
    cell: ({ kind, name }) =>
      SCHEMES[kind] &&
      name !== "*" && <Button onClick={() => showBackups(SCHEMES[kind] + name)}>Backups</Button>,
  },
];

export function BackupPage() {
  usePolledListings(POLL_INTERVAL_MS);
  const query = useApiListing("GET /protection", {});
  const schedule = query.data?.schedule;
  return (
    <Page title="Backup" description="What would survive the loss of this cluster.">
      <Loaded query={query}>
        {(view) => (
          <>
            <ScheduleCard {...view} />
            <CopiesCard {...view} />
          </>
        )}
      </Loaded>
      <RemotesCard lockedTarget={schedule?.isLocked ? schedule.target : undefined} />
    </Page>
  );
}

function CopiesCard({ groups }: ProtectionView) {
  const rows = groups.flatMap(({ kind, items }) => items.map((item) => ({ kind, ...item })));
  const counts = groups
    .filter(({ total, items }) => total > items.length)
    .map(
      ({ kind, total, atRisk, items }) =>
        ` Showing ${items.length} of ${formatQuantity(total, kind)}; ${atRisk} are at risk.`,
    );
  const target = useInput();
  const { onSubmit } = useSubmit(async () => showBackups(target.value));
  return (
    <Card title="Copies" description={["To replicate a bucket, open its settings.", counts]}>
      <Table label="Copies" columns={COLUMNS} rows={rows} keyOf={(row) => row.kind + row.name} />
      <form class="row" onSubmit={onSubmit}>
        <input required aria-label="Unlisted name" placeholder="s3://deleted-bucket" {...target} />
        <Button type="submit">Find backups</Button>
      </form>
    </Card>
  );
}

function ScheduleCard({ error, schedule, running, problems, risks }: ProtectionView) {
  if (error !== undefined)
    return <Notice tone="bad">Cannot read the backup schedule: {printable(error)}</Notice>;
  const edit = () => openDialog((close) => <ScheduleDialog schedule={schedule} onClose={close} />);
  const description = schedule
    ? `To ${schedule.target} every ${formatDuration(schedule.intervalMs)}, kept for ${formatDuration(schedule.keepMs)}.`
    : "Encrypted copies of all buckets, volumes, file systems, users and keys.";
  const actions = schedule?.isLocked ? (
    <Badge>Change with kelp backup</Badge>
  ) : (
    <>
      <ChangeButton onClick={edit}>
        {schedule ? "Change schedule" : "Schedule backups"}
      </ChangeButton>
      {schedule && (
        <ConfirmButton
          label="Stop backups"
          onConfirm={() => change("Stopped the backups.", "DELETE /backups", {})}
        >
          The stored backups and their key remain.
        </ConfirmButton>
      )}
    </>
  );
  return (
    <Card title="Backups" description={description} actions={actions}>
      {schedule?.isKeySaved === false && (
        <Notice tone="warning">
          A restore needs the backup key. Run <code>kelp backup key</code> on a server, store the
          output elsewhere, and confirm that with <code>kelp backup key --check FILE</code>.
        </Notice>
      )}
      {schedule && <p>{printable(listScheduleNotes({ schedule, risks }).join(" "))}</p>}
      {risks?.[0] && <Notice tone="warning">{printable(capitalize(risks.join("; ")))}.</Notice>}
      {running && <Notice tone="moving">Running: {running}</Notice>}
      {problems.length > 0 && (
        <Notice tone="bad">{printable(capitalize(problems.join("; ")))}</Notice>
      )}
    </Card>
  );
}

function ScheduleDialog(props: Pick<ProtectionView, "schedule"> & { onClose: () => void }) {
  const { schedule, onClose } = props;
  const { d: dayMs, h: hourMs } = DURATION_UNITS;
  const { fields, target } = useTargetFields(schedule?.target ?? "/backups");
  const hours = useInput(`${(schedule?.intervalMs ?? dayMs) / hourMs}`);
  const days = useInput(`${schedule ? schedule.keepMs / dayMs : 30}`);
  const excluded = useInput(schedule?.excluded.map(seriesToTarget).join(", "));
  const [isLocked, setLocked] = useState(schedule ? schedule.isLocked : true);
  const submit = () =>
    change("Scheduled the backups.", "PUT /backups", {
      target,
      intervalMs: Math.round(Number(hours.value) * hourMs),
      keepMs: Math.round(Number(days.value) * dayMs),
      excluded: excluded.value.split(",").flatMap((name) => name.trim() || []),
      isLocked,
    });
  return (
    <FormDialog title="Backup schedule" submitLabel="Save" onSubmit={submit} onClose={onClose}>
      {fields}
      <Field label="Hours between backups">
        <input required type="number" min="0" step="any" {...hours} />
      </Field>
      <Field label="Days to keep each backup">
        <input required type="number" min="0" step="any" {...days} />
      </Field>
      <Field label="Excluded" hint="Optional. For example: s3://cache, volume:swap, fs:scratch">
        <input {...excluded} />
      </Field>
      <Checkbox
        checked={isLocked ?? false}
        onChange={setLocked}
        label={`Use object lock if the remote has it. Backups are then undeletable for ${days.value} to ${2 * Number(days.value)} days, and only kelp backup can change the schedule.`}
      />
    </FormDialog>
  );
}
