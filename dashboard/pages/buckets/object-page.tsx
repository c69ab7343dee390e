/** One object: its preview, details, lock, versions and placement. */
import { Download, Link, Pencil, RotateCcw, Trash } from "lucide";
import { formatBytes, formatQuantity } from "../../../cluster/base/format.ts";
import { refreshListings, useListing } from "../../client/use-listing.ts";
import { Button, Menu } from "../../ui/controls.tsx";
import { KeyName, printable } from "../../ui/key-name.tsx";
import {
  Badge,
  Card,
  type Column,
  Facts,
  Loaded,
  Notice,
  Page,
  Table,
  Time,
} from "../../ui/layout.tsx";
import { showError, showToast } from "../../ui/overlays.tsx";
import { Pager, usePaging } from "../../ui/pager.tsx";
import { confirmDelete } from "./delete-dialogs.tsx";
import { changeStorage, describeEncryption } from "./encryption.tsx";
import { Breadcrumbs, baseName, folderOf, linkToBucket } from "./names.tsx";
import { download, share } from "./object-actions.tsx";
import { readBucketLock, VersionLockCard } from "./object-lock.tsx";
import { ObjectPlacement } from "./object-placement.tsx";
import {
  type Cursor,
  describeObject,
  type Entry,
  listVersions,
  type ObjectHead,
  type ObjectId,
  restoreVersion,
} from "./objects.ts";
import { Preview } from "./preview.tsx";
import { type Bucket, hasCode } from "./s3.ts";

const VERSIONS_PER_PAGE = 10;

interface ObjectProps {
  readonly bucket: Bucket;
  readonly object: ObjectId;
}

export function ObjectPage({
  bucket,
  object,
  isVersioned,
}: ObjectProps & { isVersioned: boolean }) {
  const { key, versionId } = object;
  const prefix = folderOf(key);
  const query = useListing(versionId ?? "", () =>
    describeObject(bucket, object).catch((error: unknown) => {
      if (hasCode(error, "NoSuchKey")) return null;
      throw error;
    }),
  );
  const head = query.data;
  // Only a versioned bucket can have object lock.
  const lock = useListing(`${isVersioned}`, async () =>
    isVersioned && !bucket.granted ? await readBucketLock(bucket) : null,
  );
  const leave = () => location.replace(linkToBucket(bucket, versionId ? { key } : { prefix }));
  const remove = () => confirmDelete(bucket, [{ kind: "object", ...object }], isVersioned, leave);
  const actions = head && (
    <>
      {bucket.granted !== "read" && (
        <Button icon={Trash} onClick={remove}>
          Delete
        </Button>
      )}
      {head.encryption.mode !== "SSE-C" && (
        <>
          <Button icon={Link} onClick={() => share(bucket, object)}>
            Share
          </Button>
          <Button kind="primary" icon={Download} onClick={() => download(bucket, object)}>
            Download
          </Button>
        </>
      )}
    </>
  );
  return (
    <>
      <Breadcrumbs bucket={bucket} prefix={prefix} />
      <Page
        title={printable(baseName(key))}
        description={versionId && `Version ${printable(versionId)}`}
        actions={actions}
      >
        <Loaded query={query}>
          {(found) =>
            found === null ? (
              <Notice tone="warning">
                This {versionId ? "version" : "object"} has been deleted or never existed.
                {isVersioned && " You can restore any version that is listed below."}
              </Notice>
            ) : (
              <Overview key={found.etag} bucket={bucket} head={found} />
            )
          }
        </Loaded>
        {head && lock.data?.isEnabled && (
          <VersionLockCard bucket={bucket} version={{ key, versionId: head.foundVersionId }} />
        )}
        {isVersioned && <Versions bucket={bucket} object={object} />}
        {/* The placement explains why an object is unreadable, so it is shown after an error too. */}
        {!bucket.granted && (head || query.error !== undefined) && (
          <ObjectPlacement
            key={`${versionId} ${head?.etag} ${head?.modifiedMs} ${head?.storageClass}`}
            bucket={bucket}
            object={object}
          />
        )}
      </Page>
    </>
  );
}

function Overview({ bucket, head }: { bucket: Bucket; head: ObjectHead }) {
  const { key, versionId, size, type, modifiedMs, etag, storageClass, encryption } = head;
  const rows = {
    Key: <KeyName text={key} />,
    Size:
      size < 1_024 ? formatBytes(size) : `${formatBytes(size)} (${formatQuantity(size, "byte")})`,
    Type: printable(type) || "Unknown",
    Modified: <Time ms={modifiedMs} />,
    ETag: <code>{etag}</code>,
    "Storage class": storageClass,
    Encryption: describeEncryption(encryption),
  };
  const actions = versionId === undefined && encryption.mode !== "SSE-C" && (
    <Button icon={Pencil} onClick={() => changeStorage(bucket, head)}>
      Change storage
    </Button>
  );
  return (
    <div class="buckets-overview">
      <Card title="Preview">
        <Preview bucket={bucket} object={head} />
      </Card>
      <Card title="Details" actions={actions}>
        <Facts rows={Object.entries(rows)} />
      </Card>
    </div>
  );
}

function Versions({ bucket, object: { key, versionId: shownId } }: ObjectProps) {
  const paging = usePaging<Cursor>();
  const query = useListing(JSON.stringify(paging.trail), () =>
    listVersions(bucket, key, { limit: VERSIONS_PER_PAGE, cursor: paging.cursor }),
  );
  const showCurrent = () => location.replace(linkToBucket(bucket, { key }));
  const restore = (version: Entry) =>
    restoreVersion(bucket, version).then(() => {
      showToast("Restored the version as the current one.");
      paging.setTrail([]);
      showCurrent();
      refreshListings();
    }, showError);
  const remove = (version: Entry) =>
    confirmDelete(bucket, [version], true, version.versionId === shownId ? showCurrent : undefined);
  const columns: Column<Entry>[] = [
    {
      title: "Modified",
      cell: ({ kind, versionId, modifiedMs, isLatest }) => (
        <span class="row">
          {kind === "object" ? (
            <a href={linkToBucket(bucket, { key, version: versionId })}>
              <Time ms={modifiedMs} />
            </a>
          ) : (
            <Time ms={modifiedMs} />
          )}
          {kind === "object" ? (
            isLatest && <Badge tone="good">current</Badge>
          ) : (
            <Badge tone="warning">delete marker</Badge>
          )}
        </span>
      ),
    },
    { title: "Version ID", kind: "secondary", cell: ({ versionId }) => <code>{versionId}</code> },
    {
      title: "Size",
      kind: "number",
      cell: ({ kind, size }) => kind === "object" && formatBytes(size),
    },
    {
      title: "Actions",
      kind: "actions",
      cell: (version) => (
        <Menu
          label={`Actions for version ${version.versionId}`}
          items={[
            version.kind === "object" &&
              bucket.granted !== "read" &&
              !version.isLatest && {
                label: "Restore",
                icon: RotateCcw,
                onSelect: () => void restore(version),
              },
            version.kind === "object" && {
              label: "Download",
              icon: Download,
              onSelect: () => download(bucket, version),
            },
            !bucket.granted && {
              label: "Delete permanently",
              icon: Trash,
              isDangerous: true,
              onSelect: () => remove(version),
            },
          ]}
        />
      ),
    },
  ];
  return (
    <Card title="Versions" actions={<Pager paging={paging} next={query.data?.next} />}>
      <Loaded query={query}>
        {({ entries }) =>
          entries.length === 0 ? (
            <p class="muted">There are no {paging.cursor && "more "}versions.</p>
          ) : (
            <Table
              label="Versions"
              columns={columns}
              rows={entries}
              keyOf={({ versionId }) => versionId ?? ""}
            />
          )
        }
      </Loaded>
    </Card>
  );
}
