/** The Buckets page: selects the owner, then shows the bucket list or one bucket. */
import { FolderPlus, UserX } from "lucide";
import { useRef } from "preact/hooks";
import type { BucketView } from "../../../admin/view/bucket-schemas.ts";
import { formatTarget, parseTarget } from "../../../admin/view/history.ts";
import { formatBytes, formatQuantity } from "../../../cluster/base/format.ts";
import { isReadOnly, request, session } from "../../client/api.ts";
import { route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useListing } from "../../client/use-listing.ts";
import { useQuery } from "../../client/use-query.ts";
import { Button, Field, useInput } from "../../ui/controls.tsx";
import { Card, Empty, Loaded, Page, Tabs } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";
import { SpaceScan } from "../../ui/space-scan.tsx";
import { BucketList } from "./bucket-list.tsx";
import { HistoryButton } from "./history.tsx";
import { Breadcrumbs, folderOf, linkToBucket } from "./names.tsx";
import { ObjectBrowser, useFolderView } from "./object-browser.tsx";
import { ObjectPage } from "./object-page.tsx";
import { fullNameOf, readBucket } from "./queries.tsx";
import { QuotaAndTags } from "./quota-and-tags.tsx";
import { ReplicationCard } from "./replication.tsx";
import { type Bucket, hasCode, send } from "./s3.ts";
import { BucketSettings, readVersioning } from "./settings.tsx";
import { AccessBadges, SharedPrefixes, SharingTab } from "./sharing.tsx";
import { StorageClassCard } from "./storage-class.tsx";
import { DropTarget, UploadButtons } from "./upload-inputs.tsx";
import "./buckets.css";

export function BucketsPage() {
  const { item, query } = useStore(route);
  // Capture the user once: the page is remounted for a new user, but not when the session ends.
  const self = useRef(session.value?.user).current;
  const users = useQuery("users", async () =>
    self?.role === "admin" ? await request("GET /users", {}) : [],
  );
  const ownerId = (self?.role === "admin" && query.get("user")) || self?.id;
  const owner = ownerId === self?.id ? self : users.data?.find(({ id }) => id === ownerId);
  if (owner === undefined) {
    return (
      <Page title="Buckets">
        <Loaded query={users}>
          {() => <Empty icon={UserX} title="This user does not exist" />}
        </Loaded>
      </Page>
    );
  }
  if (item === "") {
    const filter = self?.role === "user" ? owner.id : (query.get("user") ?? "");
    return (
      <Loaded query={users}>
        {(all) => <BucketList key={filter} owner={owner} filter={filter} users={all} />}
      </Loaded>
    );
  }
  return <BucketPage key={`${owner.id}/${item}`} bucket={{ owner, name: item }} />;
}

function BucketPage({ bucket }: { bucket: Bucket }) {
  const { query } = useStore(route);
  const details = useListing("bucket", () => readBucket(bucket));
  const { data: info } = details;
  if (info === undefined) {
    return (
      <>
        <Breadcrumbs bucket={bucket} prefix="" />
        <Page title={bucket.name}>
          <Loaded query={details}>{() => null}</Loaded>
        </Page>
      </>
    );
  }
  const position = query.get("key") ?? query.get("prefix") ?? "";
  const grants = info.callerGrants.filter(({ prefix }) => position.startsWith(prefix));
  const { access = "none" } = grants.find((grant) => grant.access === "write") ?? grants[0] ?? {};
  // The role read-only cannot presign requests, even for its own buckets.
  if (isReadOnly())
    return (
      <BucketTabs bucket={{ ...bucket, granted: "none" }} info={{ ...info, callerGrants: [] }} />
    );
  const granted = info.owner === bucket.owner.id ? undefined : access;
  return <BucketTabs bucket={{ ...bucket, granted }} info={info} />;
}

function BucketTabs({ bucket, info }: { bucket: Bucket; info: BucketView }) {
  const { query } = useStore(route);
  const { granted } = bucket;
  const { usage, settings } = info;
  const key = query.get("key");
  const prefix = folderOf(key ?? query.get("prefix") ?? "");
  const tab = (settings && query.get("view")) ?? "";
  // The folder's search and page live here, so that they survive a visit to one of its objects.
  const view = useFolderView(prefix, query.get("prefix")?.slice(prefix.length) ?? "");
  const versioning = useListing("versioning", async () =>
    granted ? info.versioning : await readVersioning(bucket),
  );
  const isVersioned = (versioning.data ?? "off").toLowerCase() !== "off";
  if (key) {
    const object = { key, versionId: query.get("version") ?? undefined };
    return <ObjectPage key={key} bucket={bucket} object={object} isVersioned={isVersioned} />;
  }
  const canUpload = tab === "" && (granted ?? "write") === "write";
  const views = { Objects: "", Space: "space", Sharing: "sharing", Settings: "settings" };
  const tabs = Object.entries(views)
    .filter(([, id]) => id !== "space" || !isReadOnly())
    .map(([label, id]) => ({
      label,
      href: linkToBucket(bucket, id === "" ? { prefix } : { view: id }),
      isCurrent: id === tab,
    }));
  const summary = (
    <div class="row">
      {usage && (
        <span>
          {formatQuantity(usage.objects, "object")} · {formatBytes(usage.bytes)}
          {usage.historyBytes ? `, and ${formatBytes(usage.historyBytes)} of history` : ""}
        </span>
      )}
      {granted && <span>Owned by {info.owner}</span>}
      <AccessBadges info={info} />
    </div>
  );
  return (
    <>
      <Breadcrumbs bucket={bucket} prefix={prefix} />
      <Page
        title={bucket.name}
        description={summary}
        actions={canUpload && <FolderActions bucket={bucket} prefix={prefix} />}
      >
        {settings && <Tabs label="Bucket" tabs={tabs} />}
        {settings && tab === "space" && <SpaceTab bucket={bucket} prefix={prefix} />}
        {settings && tab === "sharing" && <SharingTab bucket={bucket} settings={settings} />}
        {settings && tab === "settings" && (
          <>
            <QuotaAndTags bucket={bucket} settings={settings} usage={usage} />
            <StorageClassCard bucket={bucket} settings={settings} />
            {session.value?.user?.role !== "user" && <ReplicationCard bucket={bucket} />}
          </>
        )}
        {tab === "settings" && !granted && (
          <BucketSettings bucket={bucket} versioning={versioning} />
        )}
        {tab === "" && granted === "none" && <SharedPrefixes bucket={bucket} info={info} />}
        {tab === "" && granted !== "none" && (
          <ObjectBrowser bucket={bucket} prefix={prefix} view={view} isVersioned={isVersioned} />
        )}
        {canUpload && <DropTarget bucket={bucket} prefix={prefix} />}
      </Page>
    </>
  );
}

function SpaceTab({ bucket, prefix }: { bucket: Bucket; prefix: string }) {
  const name = fullNameOf(bucket).replace(/^:/, "");
  const folder = formatTarget({ kind: "bucket", name, path: prefix });
  const linkTo = (target: string) =>
    linkToBucket(bucket, { view: "space", prefix: parseTarget(target).path });
  return (
    <Card>
      <SpaceScan key={prefix} target={folder} linkTo={linkTo} />
    </Card>
  );
}

function FolderActions(props: { bucket: Bucket; prefix: string }) {
  const createFolder = () => openDialog((close) => <FolderDialog {...props} onClose={close} />);
  const name = fullNameOf(props.bucket).replace(/^:/, "");
  return (
    <>
      {!props.bucket.granted && <HistoryButton kind="bucket" name={name} path={props.prefix} />}
      <Button icon={FolderPlus} onClick={createFolder}>
        New folder
      </Button>
      <UploadButtons {...props} />
    </>
  );
}

function FolderDialog(props: { bucket: Bucket; prefix: string; onClose: () => void }) {
  const { bucket, prefix, onClose } = props;
  const name = useInput();
  const create = async (): Promise<void> => {
    const key = `${prefix}${name.value.replace(/\/$/, "")}/`;
    // The condition protects an existing object whose key ends in a slash.
    await send(bucket, { method: "PUT", key, headers: { "if-none-match": "*" } }).catch(
      (error: unknown) => {
        if (!hasCode(error, "PreconditionFailed")) throw error;
      },
    );
    location.assign(linkToBucket(bucket, { prefix: key }));
  };
  return (
    <FormDialog title="New folder" submitLabel="Create" onSubmit={create} onClose={onClose}>
      <Field label="Name">
        <input required {...name} />
      </Field>
    </FormDialog>
  );
}
