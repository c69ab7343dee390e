/** The buckets of all owners, or those that one user owns or has a grant on. */

import { Archive, Plus, Settings, Trash, Users } from "lucide";
import { useState } from "preact/hooks";
import type { BucketEntry, BucketView } from "../../../admin/view/bucket-schemas.ts";
import { formatBucketName } from "../../../admin/view/buckets.ts";
import type { UserView } from "../../../admin/view/schemas.ts";
import { formatBytes, formatCount } from "../../../cluster/base/format.ts";
import { request } from "../../client/api.ts";
import { linkTo } from "../../client/route.ts";
import { useListing } from "../../client/use-listing.ts";
import { ChangeButton, Checkbox, Field, Icon, Menu, useInput } from "../../ui/controls.tsx";
import { KeyName } from "../../ui/key-name.tsx";
import { Badge, Card, type Column, Empty, Loaded, Page, Table, Time } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";
import { Pager, usePaging } from "../../ui/pager.tsx";
import { confirmDeleteBucket } from "./delete-dialogs.tsx";
import { HistoryButton } from "./history.tsx";
import { linkToBucket } from "./names.tsx";
import { fullNameOf, readBucket } from "./queries.tsx";
import { actingUser, type Bucket, changeBucket, hasCode, type Owner } from "./s3.ts";
import { SampleDataButton } from "./sample-data-button.tsx";
import { AccessBadges } from "./sharing.tsx";

const NAME_RULE =
  "3 to 63 lowercase letters, digits, hyphens and dots, starting and ending with a letter or digit";

/** Swift allows other names, which S3 requests cannot address. The gateway has further rules. */
function isS3Name(name: string): boolean {
  return /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(name) && !/\.[.-]|-\./.test(name);
}

interface ListedBucket extends Bucket {
  readonly entry: BucketEntry;
}

interface BucketListProps {
  /** The user who creates new buckets. */
  readonly owner: Owner;
  /** The ID of the user whose buckets are listed, or "" for all buckets. */
  readonly filter: string;
  /** The users that the caller can act as. */
  readonly users: readonly UserView[];
}

async function listBuckets({ owner: self, filter, users }: BucketListProps, after?: string) {
  const page = await request("GET /buckets", { user: filter || undefined, after });
  const buckets = page.buckets.map((entry): ListedBucket => {
    const owner = users.find(({ id }) => id === entry.owner) ?? self;
    return { owner, name: formatBucketName(entry, owner.tenant), entry };
  });
  return { buckets, next: page.next };
}

export function BucketList(props: BucketListProps) {
  const { owner, filter, users } = props;
  const paging = usePaging<string>();
  const query = useListing(paging.cursor ?? "", () => listBuckets(props, paging.cursor));
  const create = () => openDialog((close) => <CreateDialog owner={owner} onClose={close} />);
  const selectOwner = (user: string) => location.assign(linkTo("buckets", "", { user }));
  const actions = (
    <>
      {users.length > 1 && (
        <label class="row">
          <span class="muted">Owner</span>
          <select value={filter} onChange={(event) => selectOwner(event.currentTarget.value)}>
            <option value="">Everyone</option>
            {users.map(({ id, name }) => (
              <option key={id} value={id}>
                {name}
              </option>
            ))}
          </select>
        </label>
      )}
      <HistoryButton kind="bucket" />
      <ChangeButton kind="primary" icon={Plus} onClick={create}>
        Create bucket
      </ChangeButton>
    </>
  );
  return (
    <Page title="Buckets" description="Store, browse and share objects." actions={actions}>
      <Card>
        <Loaded query={query}>
          {({ buckets }) =>
            buckets.length > 0 ? <BucketTable buckets={buckets} /> : <NoBuckets owner={owner} />
          }
        </Loaded>
      </Card>
      <Pager paging={paging} next={query.data?.next} />
    </Page>
  );
}

function NoBuckets({ owner }: { owner: Owner }) {
  if (actingUser(owner) !== undefined)
    return <Empty icon={Archive} title="This user has no buckets" />;
  return (
    <Empty
      icon={Archive}
      title="No buckets yet"
      description="Create a bucket to store your files."
      actions={<SampleDataButton />}
    />
  );
}

function BucketTable({ buckets }: { buckets: readonly ListedBucket[] }) {
  // A bucket whose index is unavailable is still listed, without its usage.
  const { data: views } = useListing(buckets.map(fullNameOf).join(), () =>
    Promise.all(buckets.map((bucket) => readBucket(bucket).catch(() => undefined))),
  );
  const fromView =
    (cell: (view: BucketView) => ReturnType<Column<Bucket>["cell"]>) => (bucket: ListedBucket) => {
      const view = views?.[buckets.indexOf(bucket)];
      return (view && cell(view)) ?? <span class="muted">{views ? "unknown" : "…"}</span>;
    };
  const columns: Column<ListedBucket>[] = [
    {
      title: "Name",
      cell: (bucket) =>
        isS3Name(bucket.entry.name) ? (
          <a class="buckets-entry" href={linkToBucket(bucket)}>
            <Icon of={Archive} />
            {bucket.name}
          </a>
        ) : (
          <span class="buckets-entry" title="This is not a valid S3 name. Use a Swift client.">
            <Icon of={Archive} />
            <KeyName text={bucket.name} />
            <Badge>Swift only</Badge>
          </span>
        ),
    },
    { title: "Owner", kind: "secondary", cell: ({ entry }) => entry.owner },
    {
      title: "Access",
      cell: fromView((info) => (
        <div class="row">
          <AccessBadges info={info} />
        </div>
      )),
    },
    {
      title: "Objects",
      kind: "number secondary",
      cell: fromView(({ usage }) => usage && formatCount(usage.objects)),
    },
    {
      title: "Size",
      kind: "number",
      cell: fromView(({ usage }) => usage && formatBytes(usage.bytes)),
    },
    {
      title: "Versioning",
      kind: "secondary",
      cell: fromView(({ versioning }) => (
        <Badge tone={versioning === "enabled" ? "good" : "neutral"}>{versioning}</Badge>
      )),
    },
    { title: "Created", kind: "secondary", cell: ({ entry }) => <Time ms={entry.createdMs} /> },
    {
      title: "Actions",
      kind: "actions",
      cell: (bucket) =>
        isS3Name(bucket.name) &&
        bucket.entry.owner === bucket.owner.id && (
          <Menu
            label={`Actions for ${bucket.name}`}
            items={[
              {
                label: "Sharing",
                icon: Users,
                onSelect: () => location.assign(linkToBucket(bucket, { view: "sharing" })),
              },
              {
                label: "Settings",
                icon: Settings,
                onSelect: () => location.assign(linkToBucket(bucket, { view: "settings" })),
              },
              {
                label: "Delete bucket",
                icon: Trash,
                isDangerous: true,
                onSelect: () => confirmDeleteBucket(bucket),
              },
            ]}
          />
        ),
    },
  ];
  return <Table label="Buckets" columns={columns} rows={buckets} keyOf={fullNameOf} />;
}

function CreateDialog({ owner, onClose }: { owner: Owner; onClose: () => void }) {
  const name = useInput();
  const [hasObjectLock, setObjectLock] = useState(false);
  const create = async (): Promise<void> => {
    const bucket = { owner, name: name.value.trim() };
    const invalid = new Error(`"${bucket.name}" is not a valid bucket name. Use ${NAME_RULE}.`);
    if (!isS3Name(bucket.name)) throw invalid;
    await changeBucket(bucket, { method: "PUT", hasObjectLock }).catch((error: unknown) => {
      throw hasCode(error, "InvalidBucketName") ? invalid : error;
    });
    location.assign(linkToBucket(bucket));
  };
  return (
    <FormDialog title="Create bucket" submitLabel="Create" onSubmit={create} onClose={onClose}>
      <Field label="Name" hint={`${NAME_RULE}.`}>
        <input required autocapitalize="none" spellcheck={false} {...name} />
      </Field>
      <Checkbox
        label="Enable object lock"
        hint="Lets you protect versions from deletion. It also enables versioning, and neither can be turned off."
        checked={hasObjectLock}
        onChange={setObjectLock}
      />
    </FormDialog>
  );
}
