/** Shows one page of a folder. Nothing here lists or counts more than that page. */
import {
  CloudUpload,
  Download,
  File,
  FileImage,
  FileMusic,
  FilePlay,
  FileX,
  Folder,
  Link,
  RefreshCw,
  SearchX,
  Trash,
} from "lucide";
import { useEffect, useState } from "preact/hooks";
import { formatBytes } from "../../../cluster/base/format.ts";
import { refreshListings, useListing } from "../../client/use-listing.ts";
import { Button, Checkbox, Icon, Menu } from "../../ui/controls.tsx";
import { KeyName, printable } from "../../ui/key-name.tsx";
import { Badge, Card, type Column, Empty, Loaded, Table, Time } from "../../ui/layout.tsx";
import { Pager, usePaging } from "../../ui/pager.tsx";
import { confirmDelete } from "./delete-dialogs.tsx";
import { linkToBucket } from "./names.tsx";
import { download, share } from "./object-actions.tsx";
import { type Cursor, type Entry, type Listing, listPage } from "./objects.ts";
import { mediaOf } from "./preview.tsx";
import type { Bucket } from "./s3.ts";

const PAGE_SIZE = 100;
const SEARCH_DELAY_MS = 200;
const MEDIA_ICONS = { image: FileImage, audio: FileMusic, video: FilePlay };

/** The search, filter and page of a folder. The search and page are reset for another folder. */
export function useFolderView(prefix: string, initialSearch: string) {
  const start = prefix + initialSearch;
  const [searched, setSearched] = useState({ start, text: initialSearch });
  const [showsDeleted, setShowsDeleted] = useState(false);
  const search = searched.start === start ? searched.text : initialSearch;
  const id = JSON.stringify([prefix, search, showsDeleted]);
  const setSearch = (text: string) => setSearched({ start, text });
  return { id, search, setSearch, showsDeleted, setShowsDeleted, paging: usePaging<Cursor>(id) };
}

interface FolderProps {
  readonly bucket: Bucket;
  readonly prefix: string;
  readonly view: ReturnType<typeof useFolderView>;
  readonly isVersioned: boolean;
}

async function listFolder({ bucket, prefix, view }: FolderProps): Promise<Listing> {
  const { entries, next } = await listPage(bucket, {
    prefix: prefix + view.search,
    delimiter: "/",
    withVersions: view.showsDeleted,
    limit: PAGE_SIZE,
    cursor: view.paging.cursor,
  });
  const isFolderMarker = ({ key, size }: Entry) => key === prefix && size === 0;
  return {
    // Without their version IDs, actions apply to the objects and not to these versions.
    entries: entries
      .filter((entry) => entry.isLatest && !isFolderMarker(entry))
      .map((entry) => ({ ...entry, versionId: undefined })),
    // The next page starts at the next key, because older versions are not shown.
    next: next && view.showsDeleted ? { ...next, "version-id-marker": "" } : next,
  };
}

export function ObjectBrowser(props: FolderProps) {
  const { bucket, prefix, view, isVersioned } = props;
  const pageId = view.id + JSON.stringify(view.paging.cursor);
  const query = useListing(pageId, () => listFolder(props));
  const [selection, setSelection] = useState({ pageId, keys: [] as readonly string[] });
  const selected = (query.data?.entries ?? []).filter(
    ({ key }) => selection.pageId === pageId && selection.keys.includes(key),
  );
  const select = (entries: readonly Entry[]) =>
    setSelection({ pageId, keys: entries.map(({ key }) => key) });
  const pager = <Pager paging={view.paging} next={query.data?.next} />;
  return (
    <>
      <Card>
        <div class="row buckets-toolbar">
          <SearchBox key={prefix} initial={view.search} onSearch={view.setSearch} />
          {isVersioned && (
            <Checkbox
              label="Show deleted"
              checked={view.showsDeleted}
              onChange={view.setShowsDeleted}
            />
          )}
          <div class="row end">
            {selected.length > 0 && bucket.granted !== "read" && (
              <Button
                kind="danger"
                icon={Trash}
                onClick={() => confirmDelete(bucket, selected, isVersioned)}
              >
                Delete {selected.length} selected
              </Button>
            )}
            {pager}
            <Button kind="quiet" icon={RefreshCw} label="Refresh" onClick={refreshListings} />
          </div>
        </div>
        <Loaded query={query}>
          {({ entries }) =>
            entries.length > 0 ? (
              <EntryTable {...props} entries={entries} selected={selected} onSelect={select} />
            ) : (
              <NoEntries {...props} />
            )
          }
        </Loaded>
      </Card>
      {query.data && pager}
    </>
  );
}

function SearchBox({ initial, onSearch }: { initial: string; onSearch: (text: string) => void }) {
  const [text, setText] = useState(initial);
  // Only typing restarts the delay.
  useEffect(() => {
    const timer = setTimeout(() => onSearch(text), SEARCH_DELAY_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return (
    <input
      type="search"
      aria-label="Search by prefix"
      placeholder="Search by prefix"
      value={text}
      onInput={(event) => setText(event.currentTarget.value)}
    />
  );
}

function NoEntries({ bucket, prefix, view: { search, paging } }: FolderProps) {
  if (paging.cursor !== undefined)
    return <Empty icon={SearchX} title="There are no more objects" />;
  if (search !== "") {
    const description =
      "The search matches the beginning of names in this folder, and is case-sensitive.";
    return <Empty icon={SearchX} title="No matching objects" description={description} />;
  }
  return (
    <Empty
      icon={CloudUpload}
      title={`This ${prefix === "" ? "bucket" : "folder"} is empty`}
      description={
        bucket.granted !== "read" && "Drop files or folders anywhere on this page to upload them."
      }
    />
  );
}

interface EntryTableProps extends FolderProps {
  readonly entries: readonly Entry[];
  readonly selected: readonly Entry[];
  readonly onSelect: (entries: readonly Entry[]) => void;
}

function EntryTable({ bucket, prefix, isVersioned, entries, selected, onSelect }: EntryTableProps) {
  const nameOf = ({ key }: Entry) => key.slice(prefix.length) || key;
  const isAllSelected = selected.length === entries.length;
  const toggle = (entry: Entry) =>
    onSelect(
      selected.includes(entry) ? selected.filter((each) => each !== entry) : [...selected, entry],
    );
  const columns: Column<Entry>[] = [
    {
      title: "Select",
      header: (
        <input
          type="checkbox"
          aria-label="Select all on this page"
          checked={isAllSelected}
          onChange={() => onSelect(isAllSelected ? [] : entries)}
        />
      ),
      kind: "actions",
      cell: (entry) => (
        <input
          type="checkbox"
          aria-label={`Select ${printable(nameOf(entry))}`}
          checked={selected.includes(entry)}
          onChange={() => toggle(entry)}
        />
      ),
    },
    {
      title: "Name",
      cell: (entry) => (
        <a
          class={`buckets-entry ${entry.kind === "folder" ? "" : "buckets-file"}`}
          href={linkToBucket(bucket, { [entry.kind === "folder" ? "prefix" : "key"]: entry.key })}
        >
          <Icon of={iconOf(entry)} />
          <KeyName text={nameOf(entry)} />
        </a>
      ),
    },
    {
      title: "Size",
      kind: "number",
      cell: ({ kind, size }) =>
        kind === "deleteMarker" ? (
          <Badge tone="warning">deleted</Badge>
        ) : (
          kind === "object" && formatBytes(size)
        ),
    },
    {
      title: "Modified",
      kind: "number secondary",
      cell: ({ kind, modifiedMs }) => kind !== "folder" && <Time ms={modifiedMs} />,
    },
    {
      title: "Actions",
      kind: "actions",
      cell: (entry) => (
        <Menu
          label={`Actions for ${printable(nameOf(entry))}`}
          items={[
            entry.kind === "object" && {
              label: "Download",
              icon: Download,
              onSelect: () => download(bucket, entry),
            },
            entry.kind === "object" && {
              label: "Share",
              icon: Link,
              onSelect: () => share(bucket, entry),
            },
            bucket.granted !== "read" && {
              label: "Delete",
              icon: Trash,
              isDangerous: true,
              onSelect: () => confirmDelete(bucket, [entry], isVersioned),
            },
          ]}
        />
      ),
    },
  ];
  return <Table label="Objects" columns={columns} rows={entries} keyOf={({ key }) => key} />;
}

function iconOf({ kind, key }: Entry) {
  if (kind !== "object") return kind === "folder" ? Folder : FileX;
  const media = mediaOf(key);
  return media === undefined ? File : MEDIA_ICONS[media.kind];
}
