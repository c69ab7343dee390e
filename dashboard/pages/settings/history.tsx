/** The epochs of the cluster map, newest first. `#/settings/history/12` shows one epoch. */
import { History } from "lucide";
import { useRef } from "preact/hooks";
import type { EpochListView } from "../../../admin/view/schemas.ts";
import { request } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { linkTo, route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useQuery } from "../../client/use-query.ts";
import { Checkbox } from "../../ui/controls.tsx";
import { Card, type Column, Empty, Loaded, Table, Time } from "../../ui/layout.tsx";
import { UndoButton } from "../../ui/map-change.tsx";
import { authorsOf, Causes, Epoch } from "./epoch.tsx";
import "./history.css";

const EPOCHS_PER_PAGE = 50;
/** Bounds the search for configuration changes. The next page continues it. */
const MAX_SEARCHED_EPOCHS = 500;

type EpochSummary = EpochListView[number];

export function MapHistory() {
  const { item, query } = useStore(route);
  const [, epoch] = item.split("/");
  if (epoch) return <Epoch epoch={epoch} />;
  return <EpochList to={query.get("to") ?? ""} all={query.get("all") ?? ""} />;
}

const COLUMNS: readonly Column<EpochSummary>[] = [
  {
    title: "Epoch",
    cell: ({ epoch }) => <a href={linkTo("settings/history", `${epoch}`)}>{epoch}</a>,
  },
  { title: "Time", kind: "secondary", cell: ({ wallMs }) => <Time ms={wallMs} /> },
  { title: "Author", kind: "secondary", cell: authorsOf },
  { title: "Change", cell: ({ causes }) => <Causes causes={causes} max={3} /> },
  {
    title: "Actions",
    kind: "actions",
    cell: ({ epoch, undoNeedsCli }) => !undoNeedsCli && <UndoButton epoch={epoch} />,
  },
];

function EpochList({ to, all }: { to: string; all: string }) {
  const newest = useStore(live.status)?.epoch;
  const isShown = ({ isConfiguration }: EpochSummary) => all !== "" || isConfiguration;
  const known = useRef<EpochListView>([]);
  const load = async () => (known.current = await readEpochs(to, isShown, known.current));
  const query = useQuery(`${to} ${all}`, load, to || newest);
  const toggle = (
    <Checkbox
      label="Include routine changes of state"
      checked={all !== ""}
      onChange={(isOn) => location.assign(linkTo("settings/history", "", isOn ? { all: "1" } : {}))}
    />
  );
  const rows = query.data?.filter(isShown) ?? [];
  const older = (query.data?.at(-1)?.epoch ?? 0) - 1;
  return (
    <>
      <Card title="Changes to the cluster map" actions={toggle}>
        <Loaded query={query}>
          {(epochs) =>
            rows.length > 0 ? (
              <Table label="Epochs" columns={COLUMNS} rows={rows} keyOf={({ epoch }) => epoch} />
            ) : (
              <NoEpochs searchedCount={epochs.length} />
            )
          }
        </Loaded>
      </Card>
      <div class="row end">
        {to !== "" && (
          <a class="button" href={linkTo("settings/history", "", { all })}>
            Newest
          </a>
        )}
        {older > 0 && (
          <a class="button" href={linkTo("settings/history", "", { all, to: `${older}` })}>
            Older
          </a>
        )}
      </div>
    </>
  );
}

function NoEpochs({ searchedCount }: { searchedCount: number }) {
  const [title, description] =
    searchedCount === 0
      ? ["No older epochs", "Old epochs are trimmed. The epochs-kept setting says how many remain."]
      : [
          "No configuration changes",
          "The epochs on this page only record the state of OSDs and PGs.",
        ];
  return <Empty icon={History} title={title} description={description} />;
}

/**
 * Returns consecutive epochs from `to` backwards, until a page of them is shown. Epochs never
 * change, so a live update requests only the newest ones and takes the rest from `known`.
 */
async function readEpochs(
  to: string,
  isShown: (epoch: EpochSummary) => boolean,
  known: EpochListView,
): Promise<EpochListView> {
  const read = (last: string) => request("GET /epochs", { to: last || undefined });
  const epochs: EpochSummary[] = [];
  let shownCount = 0;
  for (let batch = await read(to); batch.length > 0;) {
    for (const epoch of batch) {
      epochs.push(epoch);
      if (isShown(epoch)) shownCount += 1;
      const isFull = shownCount === EPOCHS_PER_PAGE || epochs.length === MAX_SEARCHED_EPOCHS;
      if (isFull || epoch.epoch <= 1) return epochs;
    }
    const next = (batch.at(-1)?.epoch ?? 0) - 1;
    const at = known.findIndex(({ epoch }) => epoch === next);
    batch = at < 0 ? await read(`${next}`) : known.slice(at);
  }
  return epochs;
}
