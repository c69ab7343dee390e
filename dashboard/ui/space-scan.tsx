/** A table of what uses space, and the scan that fills it. */
import { useEffect, useState } from "preact/hooks";
import { formatRequest } from "../../admin/api/requests.ts";
import { parseTarget } from "../../admin/view/history.ts";
import {
  type Breakdown,
  formatSize,
  layOutBreakdown,
  SIZE_LABELS,
  type SpaceEntry,
} from "../../admin/view/space.ts";
import { describeError, isReadOnly, RequestError } from "../client/api.ts";
import { readEvents } from "../client/live.ts";
import { Button } from "./controls.tsx";
import { KeyName } from "./key-name.tsx";
import { type Column, Meter, Notice, Table } from "./layout.tsx";

/** Returns the address of the page that scans a target. */
type LinkTo = (target: string) => string;

export function BreakdownTable({ breakdown, linkTo }: { breakdown: Breakdown; linkTo: LinkTo }) {
  const { columns, rows } = layOutBreakdown(breakdown);
  if (rows.length === 0) return <p class="muted">No data.</p>;
  const nameCell = (row: SpaceEntry) => {
    const { target, isRemoved } = row;
    if (!breakdown.entries.includes(row)) return target;
    const { kind, path } = parseTarget(target);
    const name = <KeyName text={isRemoved ? `${target} (removed)` : target} />;
    const hasFolders = path === "" ? kind !== "volume" && !isRemoved : path.endsWith("/");
    return hasFolders && !isReadOnly() ? <a href={linkTo(target)}>{name}</a> : name;
  };
  const sizeColumns = columns.map(
    (name): Column<SpaceEntry> => ({
      title: SIZE_LABELS[name],
      kind: name === "totalBytes" || name === "historyBytes" ? "number" : "number secondary",
      cell: (row) => formatSize(row[name], row.isEstimate),
    }),
  );
  return (
    <Table
      label="Largest users of space"
      columns={[{ title: "Name", cell: nameCell }, ...sizeColumns]}
      rows={rows}
      keyOf={({ target }) => target}
    />
  );
}

type ScanState = { fraction: number } | { result: Breakdown } | { problem: string };

/** Scans while it is shown. Without a target, it scans the cluster. */
export function SpaceScan({ target, linkTo }: { target: string | undefined; linkTo: LinkTo }) {
  const [state, setState] = useState<ScanState>({ fraction: 0 });
  const isRunning = "fraction" in state;
  useEffect(() => {
    if (!isRunning) return;
    const controller = new AbortController();
    const { signal } = controller;
    scan(target, signal, setState).catch(
      (error: unknown) => signal.aborted || setState({ problem: describeError(error) }),
    );
    return () => controller.abort();
  }, [target, isRunning]);
  if ("result" in state) return <BreakdownTable breakdown={state.result} linkTo={linkTo} />;
  if ("problem" in state) {
    const retry = <Button onClick={() => setState({ fraction: 0 })}>Scan again</Button>;
    return <Notice action={retry}>{state.problem}</Notice>;
  }
  const cancel = () => setState({ problem: "The scan was cancelled." });
  return (
    <Notice tone="moving" action={<Button onClick={cancel}>Cancel</Button>}>
      Scanning…
      <Meter label="Progress of the scan" fraction={state.fraction} tone="moving" />
    </Notice>
  );
}

async function scan(
  target: string | undefined,
  signal: AbortSignal,
  onState: (state: ScanState) => void,
): Promise<void> {
  let result: Breakdown | undefined;
  await readEvents(formatRequest("GET /space/scan", { target }).url, signal, (topic, data) => {
    if (topic === "error") throw new RequestError(JSON.parse(data));
    if (topic === "result") result = JSON.parse(data);
    else onState(JSON.parse(data));
  });
  onState(result ? { result } : { problem: "The scan was interrupted." });
}
