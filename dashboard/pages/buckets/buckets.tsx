/** The Buckets page: selects the owner, then shows the bucket list or one bucket. */
import { FolderPlus, RefreshCw, Unplug, UserX } from "lucide";
import { useRef } from "preact/hooks";
import type { UserView } from "../../../admin/view/schemas.ts";
import { formatBytes, formatQuantity } from "../../../cluster/base/format.ts";
import { request, session } from "../../client/api.ts";
import { route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useListing } from "../../client/use-listing.ts";
import { useQuery } from "../../client/use-query.ts";
import { Button, Field, useInput } from "../../ui/controls.tsx";
import { Card, Empty, Loaded, Page, Tabs } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";
import { BucketList } from "./bucket-list.tsx";
import { Breadcrumbs, folderOf, linkToBucket } from "./names.tsx";
import { ObjectBrowser, useFolderView } from "./object-browser.tsx";
import { ObjectPage } from "./object-page.tsx";
import { readBucket } from "./queries.tsx";
import { type Bucket, hasCode, isGatewayBlocked, send } from "./s3.ts";
import { BucketSettings, readVersioning } from "./settings.tsx";
import { DropTarget, UploadButtons } from "./upload-inputs.tsx";
import "./buckets.css";

export function BucketsPage() {
  const { item, query } = useStore(route);
  // Capture the user once: the page is remounted for a new user, but not when the session ends.
  const self = useRef(session.value?.user).current;
  const users = useQuery("users", async () =>
    self?.role === "admin" ? await request<readonly UserView[]>("GET", "/users") : [],
  );
  const ownerId = (self?.role === "admin" && query.get("user")) || self?.id;
  const owner = ownerId === self?.id ? self : users.data?.find(({ id }) => id === ownerId);
  if (useStore(isGatewayBlocked)) return <ReloadPrompt />;
  if (owner === undefined) {
    return (
      <Page title="Buckets">
        <Loaded query={users}>
          {() => <Empty icon={UserX} title="This user does not exist" />}
        </Loaded>
      </Page>
    );
  }
  if (item === "") return <BucketList key={owner.id} owner={owner} users={users.data ?? []} />;
  return <BucketPage key={`${owner.id}/${item}`} bucket={{ owner, name: item }} />;
}

function ReloadPrompt() {
  return (
    <Page title="Buckets">
      <Card>
        <Empty
          icon={Unplug}
          title="Reload to reach the S3 gateway"
          description="The gateway started after this page loaded, so the browser blocks requests to it."
          actions={
            <Button kind="primary" icon={RefreshCw} onClick={() => location.reload()}>
              Reload
            </Button>
          }
        />
      </Card>
    </Page>
  );
}

function BucketPage({ bucket }: { bucket: Bucket }) {
  const { query } = useStore(route);
  const key = query.get("key");
  const prefix = folderOf(key ?? query.get("prefix") ?? "");
  const isSettings = query.get("view") === "settings";
  // The folder's search and page live here, so that they survive a visit to one of its objects.
  const view = useFolderView(prefix);
  const usage = useListing("usage", () => readBucket(bucket)).data?.usage;
  const versioning = useListing("versioning", () => readVersioning(bucket));
  const isVersioned = versioning.data !== undefined && versioning.data !== "Off";
  if (key) {
    const object = { key, versionId: query.get("version") ?? undefined };
    return <ObjectPage key={key} bucket={bucket} object={object} isVersioned={isVersioned} />;
  }
  const createFolder = () =>
    openDialog((close) => <FolderDialog bucket={bucket} prefix={prefix} onClose={close} />);
  const actions = !isSettings && (
    <>
      <Button icon={FolderPlus} onClick={createFolder}>
        New folder
      </Button>
      <UploadButtons bucket={bucket} prefix={prefix} />
    </>
  );
  const summary = usage
    ? `${formatQuantity(usage.objects, "object")} · ${formatBytes(usage.bytes)}`
    : "\u00a0";
  return (
    <>
      <Breadcrumbs bucket={bucket} prefix={prefix} />
      <Page title={bucket.name} description={summary} actions={actions}>
        <Tabs
          label="Bucket"
          tabs={[
            { label: "Objects", href: linkToBucket(bucket, { prefix }), isCurrent: !isSettings },
            {
              label: "Settings",
              href: linkToBucket(bucket, { view: "settings" }),
              isCurrent: isSettings,
            },
          ]}
        />
        {isSettings ? (
          <BucketSettings bucket={bucket} versioning={versioning} />
        ) : (
          <>
            <ObjectBrowser bucket={bucket} prefix={prefix} view={view} isVersioned={isVersioned} />
            <DropTarget bucket={bucket} prefix={prefix} />
          </>
        )}
      </Page>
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
