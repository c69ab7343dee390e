/** One epoch: its causes, and the map entries that it changed. */
import { useState } from "preact/hooks";
import type { EpochView } from "../../../admin/view/schemas.ts";
import { formatCount, formatQuantity } from "../../../cluster/base/format.ts";
import { capitalize } from "../../client/api.ts";
import { useApi } from "../../client/use-query.ts";
import { Button } from "../../ui/controls.tsx";
import { Badge, Card, type Column, Facts, Loaded, Notice, Table, Time } from "../../ui/layout.tsx";
import { UndoButton } from "../../ui/map-change.tsx";

/** Creating a pool adds one entry for each of its PGs. */
const COLLAPSED_ENTRIES = 8;

type Entry = EpochView["rows"][number];

/** An epoch without a recorded cause is attributed to the controller. */
export function authorsOf({ causes, controller }: Pick<EpochView, "causes" | "controller">) {
  const authors = new Set(causes.map(({ author }) => author));
  const [first = controller] = authors;
  return authors.size > 1 ? `${first} and ${authors.size - 1} more` : first;
}

export function Causes({ causes, max }: Pick<EpochView, "causes"> & { max: number }) {
  return (
    <div class="history-text">
      {causes
        .slice(0, max)
        .map(({ what }) => capitalize(what))
        .join("\n")}
      {causes.length > max && <small>{`\nand ${formatCount(causes.length - max)} more`}</small>}
      {causes.length === 0 && <span class="muted">No cause recorded</span>}
    </div>
  );
}

export function Epoch({ epoch }: { epoch: string }) {
  const query = useApi("GET /epochs/:epoch", { epoch });
  return <Loaded query={query}>{(view) => <EpochDetails key={epoch} {...view} />}</Loaded>;
}

function EpochDetails(view: EpochView) {
  const { wallMs, controller, causes, rows, rowCount } = view;
  const text = causes.map(({ what, author }) => `${capitalize(what)} (${author})`).join("\n");
  return (
    <>
      <Card
        title={`Epoch ${view.epoch}`}
        actions={!view.undoNeedsCli && <UndoButton epoch={view.epoch} />}
      >
        <Facts
          rows={[
            [
              "Change",
              <div key="change" class="history-text">
                {text || "No cause recorded"}
              </div>,
            ],
            ["Time", <Time key="time" ms={wallMs} />],
            ["Published by", controller],
            ["Undo", describeUndo(view)],
          ]}
        />
      </Card>
      {rowCount > rows.length && (
        <Notice>
          Only {rows.length} of {formatCount(rowCount)} entries are shown. For the rest, run{" "}
          <code>kelp map history info {view.epoch} --all</code>.
        </Notice>
      )}
      <EntriesCard
        title="Configuration"
        description="Settings that an operator or the balancer controls."
        entries={rows.filter(({ isIntent }) => isIntent)}
      />
      <EntriesCard
        title="State"
        description="What the controller observed or derived. Previous values are not recorded."
        entries={rows.filter(({ isIntent }) => !isIntent)}
      />
    </>
  );
}

function describeUndo(view: EpochView): string {
  const { epoch, isUndoable, undoNeedsCli, isConfiguration, isInverseKept } = view;
  if (isUndoable && undoNeedsCli) return `Only with kelp map undo ${epoch}.`;
  if (isUndoable) return "Possible, unless a later epoch changed the same entries.";
  if (!isConfiguration) return "Nothing to undo: no configuration changed.";
  if (!isInverseKept) return "Not possible: the previous values are no longer retained.";
  return "Not possible: this epoch created or deleted a pool or an OSD.";
}

const COLUMNS: readonly Column<Entry>[] = [
  {
    title: "Entry",
    cell: ({ what, before, after }) => (
      <div class="row history-entry">
        {capitalize(what)}
        {before === null && <Badge tone="good">Added</Badge>}
        {after === null && <Badge tone="bad">Removed</Badge>}
      </div>
    ),
  },
  { title: "Values", cell: (entry) => <Values {...entry} /> },
];

function EntriesCard(props: { title: string; description: string; entries: readonly Entry[] }) {
  const { title, description, entries } = props;
  const [isExpanded, setExpanded] = useState(false);
  if (entries.length === 0) return null;
  const rows = isExpanded ? entries : entries.slice(0, COLLAPSED_ENTRIES);
  const toggle = entries.length > COLLAPSED_ENTRIES && (
    <Button onClick={() => setExpanded(!isExpanded)}>
      {isExpanded ? "Show fewer" : `Show all ${formatQuantity(entries.length, "entry", "entries")}`}
    </Button>
  );
  return (
    <Card title={title} description={description} actions={toggle}>
      <Table label={title} columns={COLUMNS} rows={rows} keyOf={({ what }) => what} />
    </Card>
  );
}

/** Shows the fields that differ. An entry without a previous value shows all of its fields. */
function Values({ before, after }: Entry) {
  const rows = Object.keys({ ...before, ...after }).flatMap((field) => {
    const [old, current] = [formatValue(before?.[field]), formatValue(after?.[field])];
    if (old === current) return [];
    const values = (
      <code class="history-values">
        {old && <del class="bad">{old}</del>}
        {old && current && " → "}
        {current && (before === undefined ? current : <ins class="good">{current}</ins>)}
      </code>
    );
    return [[field, values] as const];
  });
  return <Facts rows={rows} />;
}

function formatValue(value: unknown): string {
  return typeof value === "object" ? JSON.stringify(value) : String(value ?? "");
}
