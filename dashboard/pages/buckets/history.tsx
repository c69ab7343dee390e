/** The dialog that browses and restores the history of a bucket, a volume or a file system. */
import { useEffect, useState } from "preact/hooks";
import * as views from "../../../admin/view/history.ts";
import { formatBytes, formatDuration } from "../../../cluster/base/format.ts";
import { DAY_MS, MINUTE_MS } from "../../../cluster/base/units.ts";
import { request, session } from "../../client/api.ts";
import { refreshListings } from "../../client/use-listing.ts";
import { useApi } from "../../client/use-query.ts";
import { Button, ChangeButton, Checkbox, Field, useInput } from "../../ui/controls.tsx";
import { KeyName, printable } from "../../ui/key-name.tsx";
import { Badge, type Column, Loaded, Meter, Notice, Table, Time } from "../../ui/layout.tsx";
import { Dialog, openDialog, showError, useSubmit } from "../../ui/overlays.tsx";
import { Pager, usePaging } from "../../ui/pager.tsx";
import { folderOf } from "./names.tsx";
import { Timeline } from "./timeline.tsx";

/** Without a name, the dialog offers everything of the kind that has been removed. */
type Scope = Readonly<{ kind: views.HistoryKind; name?: string; path?: string }>;

export function HistoryButton(scope: Scope) {
  const open = () => openDialog((close) => <HistoryDialog {...scope} onClose={close} />);
  return <ChangeButton onClick={open}>{scope.name ? "History" : "Recently deleted"}</ChangeButton>;
}

function HistoryDialog({ kind, name, path = "", onClose }: Scope & { onClose: () => void }) {
  const query = useApi("GET /history", { kind, name });
  const [choice, days] = [useInput("0"), useInput("30")];
  const subjects = query.data?.filter((each) => (name ? !each.removedAtMs : each.removedAtMs));
  const subject = subjects?.[Number(choice.value)];
  const extension = useSubmit(() => {
    const target = views.formatTarget({ kind, name: name ?? "" });
    const periodMs = Number(days.value) * DAY_MS;
    return request("PUT /history", { target, periodMs }).then(query.reload);
  });
  const options = subjects?.map(({ target, removedAtMs = 0 }, index) => (
    <option key={index} value={index}>
      {printable(target)}, deleted {new Date(removedAtMs).toLocaleString()}
    </option>
  ));
  const none = (
    <p>
      {name ? "History is off." : "Nothing that kept history has been deleted."} If the cluster has
      off-site backups, an admin can restore from them with <code>kelp restore</code>.
    </p>
  );
  return (
    <Dialog title={name ? `History of ${name}` : "Recently deleted"} isWide onClose={onClose}>
      {!name && subject && (
        <select aria-label="Deleted item" {...choice}>
          {options}
        </select>
      )}
      {subject && <Usage {...subject} />}
      <Loaded query={query}>
        {() => (subject ? <RestoreForm key={choice.value} subject={subject} start={path} /> : none)}
      </Loaded>
      {name && subjects && session.value?.user?.role === "admin" && (
        <form class="row" onSubmit={extension.onSubmit}>
          <Button type="submit">{subject ? "Extend history to" : "Turn on history for"}</Button>
          <input type="number" aria-label="Days" required min={1} max={3650} {...days} /> days
        </form>
      )}
      {extension.errorNotice}
    </Dialog>
  );
}

function Usage({ bytes, budgetBytes, intervalMs, problem }: views.SubjectView) {
  if (bytes === undefined) return <Notice tone="bad">Cannot read the history: {problem}</Notice>;
  return (
    <p>
      History uses {formatBytes(bytes)}
      {budgetBytes && `, and has a budget of ${formatBytes(budgetBytes)}`}.
      {intervalMs && ` Changed data gets a snapshot every ${formatDuration(intervalMs)}.`}
    </p>
  );
}

function formatLocal(wallMs: number): string {
  const offsetMs = new Date(wallMs).getTimezoneOffset() * MINUTE_MS;
  return views
    .formatInstant(wallMs - offsetMs)
    .slice(0, -1)
    .replace("T", " ");
}

/** Keeps the instant beside its text, because a local time is ambiguous when the clocks go back. */
function useTimeField() {
  const [time, setTime] = useState<{ value: string; atMs: number }>();
  const onInput = ({ currentTarget: { value } }: { currentTarget: { value: string } }) =>
    setTime({ value, atMs: Date.parse(value) });
  const choose = (atMs: number) => setTime({ value: formatLocal(atMs), atMs });
  return { input: { value: time?.value ?? "", onInput }, atMs: time?.atMs, choose };
}

function RestoreForm({ subject, start }: { subject: views.SubjectView; start: string }) {
  const { sinceMs = 0, removedAtMs = Infinity, periodMs } = subject;
  const { kind, name } = views.parseTarget(subject.target);
  const time = useTimeField();
  const to = useInput();
  const [path, setPath] = useState(start);
  const [deletesNewer, setDeletesNewer] = useState(false);
  const [progress, setProgress] = useState<{ id: string; fraction: number }>();
  const [last, setLast] = useState<{ of: string; isDryRun: boolean; report: views.RestoreView }>();
  const [target, atMs] = [views.formatTarget({ kind, name, path }), time.atMs ?? Number.NaN];
  const timeline = useApi("GET /history/timeline", { target }, last?.report.undoMs);
  // The timeline covers everything that has had the name.
  const points = timeline.data?.points.filter(({ atMs }) => atMs >= sinceMs && atMs <= removedAtMs);
  const newestMs = points?.[0]?.atMs;
  useEffect(() => {
    if (time.atMs === undefined && newestMs !== undefined) time.choose(newestMs);
  }, [newestMs]);
  const input = { target, atMs, to: to.value || undefined, deletesNewer };
  const result = last?.of === JSON.stringify(input) ? last : undefined;
  const isDryRun = !result?.isDryRun;
  const confirm = (!isDryRun && result.report.warnings.length > 0) || undefined;
  const shownWarnings = confirm && result?.report.warnings.join("\n");
  const { onSubmit, isBusy, errorNotice } = useSubmit(async () => {
    setProgress(undefined);
    // A failed restore needs a new preview, which may have other warnings.
    setLast(undefined);
    let job = await request("POST /restores", { ...input, isDryRun, confirm, shownWarnings });
    for (; !job.report; job = await request("GET /restores/:id", { id: job.id })) setProgress(job);
    setLast({ of: JSON.stringify(input), isDryRun, report: job.report });
    refreshListings();
  });
  const stop = (id: string) => void request("DELETE /restores/:id", { id }).catch(showError);
  const folder = { target: `${subject.target}/${folderOf(path)}`, atMs: `${atMs}` };
  const unknownStart = subject.problem ? "an unknown time" : "its first snapshot";
  const since = subject.sinceMs ? formatLocal(sinceMs) : unknownStart;
  return (
    <form class="stack" onSubmit={onSubmit}>
      <div class="row">
        Restore <KeyName text={target} />
        {path && <Button onClick={() => setPath(folderOf(path.slice(0, -1)))}>Go up</Button>}
      </div>
      <Loaded query={timeline}>
        {({ isComplete }) => (
          <Timeline
            {...{ kind, path, isComplete }}
            points={points ?? []}
            chosenMs={atMs}
            onChoose={time.choose}
          />
        )}
      </Loaded>
      <Field label="Time" hint={`History keeps ${views.formatPeriod(periodMs)}, from ${since}.`}>
        <input type="datetime-local" required step={0.001} {...time.input} />
      </Field>
      {kind !== "volume" && atMs > 0 && (
        <PastFolder {...folder} last={last} hidesError={!!errorNotice} onSelect={setPath} />
      )}
      <Field label="Destination" hint={`Optional, for example ${subject.target}-old`}>
        <input autocapitalize="none" spellcheck={false} {...to} />
      </Field>
      {kind !== "volume" && (
        <Checkbox label="Delete newer items" checked={deletesNewer} onChange={setDeletesNewer} />
      )}
      {isBusy && <Meter label="Progress" fraction={progress?.fraction ?? 0} />}
      {isBusy && progress && <Button onClick={() => stop(progress.id)}>Stop</Button>}
      {!isBusy && result && <Report {...result} />}
      {errorNotice}
      <Button type="submit" kind="primary" isBusy={isBusy}>
        {isDryRun ? "Preview" : confirm ? "Restore anyway" : "Restore"}
      </Button>
    </form>
  );
}

interface FolderProps {
  readonly target: string;
  readonly atMs: string;
  readonly last: unknown;
  /** Set while the form shows an error, which a failed listing would repeat. */
  readonly hidesError: boolean;
  readonly onSelect: (path: string) => void;
}

function PastFolder({ last, hidesError, onSelect, ...folder }: FolderProps) {
  const paging = usePaging<string>(folder.target + folder.atMs);
  const query = useApi("GET /history/entries", { ...folder, after: paging.cursor }, last);
  if (hidesError && query.error !== undefined) return null;
  const renderName = ({ key }: views.PastEntry) => (
    <Button kind="quiet" onClick={() => onSelect(key)}>
      <KeyName text={key.slice(folderOf(key.slice(0, -1)).length)} />
    </Button>
  );
  const columns: Column<views.PastEntry>[] = [
    { title: "Name", cell: renderName },
    { title: "Size", kind: "number", cell: ({ size }) => size !== undefined && formatBytes(size) },
    {
      title: "Since then",
      kind: "actions",
      cell: ({ change }) => change && <Badge>{change}</Badge>,
    },
  ];
  return (
    <div class="history-folder">
      <Loaded query={query}>
        {({ entries }) => (
          <Table label="Past" columns={columns} rows={entries} keyOf={(e) => e.key} />
        )}
      </Loaded>
      <Pager paging={paging} next={query.data?.next} />
    </div>
  );
}

function Report({ isDryRun, report }: { isDryRun: boolean; report: views.RestoreView }) {
  const { items, notes, warnings, usedMs, undoMs, failed } = report;
  const undo = undoMs ? [`To undo, restore to ${formatLocal(undoMs)}.`] : [];
  return (
    <Notice tone={failed + warnings.length > 0 ? "bad" : "neutral"}>
      {isDryRun ? "Preview" : "Done"}, as of <Time ms={usedMs} />: {views.formatOutcomes(report)}.
      {warnings.map((warning) => (
        <p key={warning}>Warning: {printable(warning)}</p>
      ))}
      {[...items.map(views.formatItem), ...notes, ...undo].map((line) => (
        <p key={line}>{printable(line)}</p>
      ))}
    </Notice>
  );
}
