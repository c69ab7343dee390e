/** The list of volumes. `#/volumes/NAME` shows one volume. */
import { HardDrive, Plus, SearchX } from "lucide";
import type { VolumeEntry } from "../../../admin/view/volume-schemas.ts";
import { formatBytes } from "../../../cluster/base/format.ts";
import { route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useApiListing, usePolledListings } from "../../client/use-listing.ts";
import { ChangeButton, Copyable, useInput } from "../../ui/controls.tsx";
import { Card, type Column, Empty, Loaded, Page, Table } from "../../ui/layout.tsx";
import { openDialog } from "../../ui/overlays.tsx";
import { Pager, usePaging } from "../../ui/pager.tsx";
import { HistoryButton } from "../buckets/history.tsx";
import { VolumeDetailPage } from "./volume.tsx";
import { CreateDialog } from "./volume-dialogs.tsx";
import { VolumeLink, VolumeMenu, VolumeState } from "./volume-parts.tsx";
import "./volumes.css";

const MAX_NAME_LENGTH = 128;

export function VolumesPage() {
  const { item } = useStore(route);
  usePolledListings();
  return item === "" ? <VolumeListPage /> : <VolumeDetailPage key={item} name={item} />;
}

function VolumeListPage() {
  const search = useInput();
  const prefix = search.value.trim();
  const paging = usePaging<string>(prefix);
  const query = useApiListing("GET /volumes", { prefix, after: paging.cursor });
  const create = () => openDialog((close) => <CreateDialog onClose={close} />);
  const label = "Search by name prefix";
  const actions = (
    <>
      <input
        type="search"
        aria-label={label}
        placeholder={label}
        maxLength={MAX_NAME_LENGTH}
        {...search}
      />
      <HistoryButton kind="volume" />
      <ChangeButton kind="primary" icon={Plus} onClick={create}>
        Create volume
      </ChangeButton>
    </>
  );
  const empty =
    prefix === "" && paging.cursor === undefined ? (
      <Empty
        icon={HardDrive}
        title="No volumes yet"
        description="Choose Create volume, or run this command:"
        actions={<Copyable text="kelp volume create vm --size 1G" />}
      />
    ) : (
      <Empty icon={SearchX} title="No matches" description="Try a shorter or different search." />
    );
  return (
    <Page
      title="Volumes"
      description="Thin-provisioned disks for virtual machines, served over NBD."
      actions={actions}
    >
      <Card>
        <Loaded query={query}>
          {({ volumes }) =>
            volumes.length === 0 ? (
              empty
            ) : (
              <Table label="Volumes" columns={COLUMNS} rows={volumes} keyOf={({ name }) => name} />
            )
          }
        </Loaded>
      </Card>
      <Pager paging={paging} next={query.data?.next} />
    </Page>
  );
}

const COLUMNS: readonly Column<VolumeEntry>[] = [
  { title: "Name", cell: ({ name }) => <VolumeLink spec={name} /> },
  { title: "Size", kind: "number", cell: ({ size }) => formatBytes(size) },
  { title: "Snapshots", kind: "number secondary", cell: ({ snapshotCount }) => snapshotCount },
  {
    title: "Parent",
    kind: "secondary",
    cell: ({ parent }) => <span class="volumes-name">{parent}</span>,
  },
  { title: "Attached by", kind: "secondary", cell: describeAttachments },
  { title: "State", cell: (volume) => <VolumeState volume={volume} /> },
  { title: "Actions", kind: "actions", cell: (volume) => <VolumeMenu volume={volume} /> },
];

function describeAttachments({ attachedBy: [first = "", ...others] }: VolumeEntry): string {
  return others.length === 0 ? first : `${first} and ${others.length} more`;
}
