/** Edits a bucket's website. Routing rules are not editable here, and are written back unchanged. */
import { formatQuantity } from "../../../cluster/base/format.ts";
import { refreshListings, useListing } from "../../client/use-listing.ts";
import { Button, Field, useInput } from "../../ui/controls.tsx";
import { KeyName } from "../../ui/key-name.tsx";
import { Badge, Card, Facts, Loaded } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";
import { useBucketOptions } from "./queries.tsx";
import { type Bucket, readXmlSetting, writeSetting } from "./s3.ts";
import { element, serialize, textOf } from "./xml.ts";

async function readWebsite(bucket: Bucket) {
  const root = await readXmlSetting(bucket, "website");
  const field = (selector: string) => (root ? textOf(root, selector) : "");
  return {
    isEnabled: root !== undefined,
    index: field("IndexDocument > Suffix"),
    error: field("ErrorDocument > Key"),
    redirectHost: field("RedirectAllRequestsTo > HostName"),
    rules: [...(root?.querySelectorAll("RoutingRule") ?? [])],
  };
}

interface WebsiteProps {
  readonly bucket: Bucket;
  readonly website: Awaited<ReturnType<typeof readWebsite>>;
}

export function WebsiteCard({ bucket }: { bucket: Bucket }) {
  const query = useListing("website", () => readWebsite(bucket));
  const { data: website } = query;
  const open = (Dialog: typeof EditDialog) =>
    website && openDialog((close) => <Dialog bucket={bucket} website={website} onClose={close} />);
  const actions = website && (
    <>
      <Badge tone={website.isEnabled ? "good" : "neutral"}>
        {website.isEnabled ? "enabled" : "off"}
      </Badge>
      {website.isEnabled && <Button onClick={() => open(DisableDialog)}>Disable website</Button>}
      {website.redirectHost === "" && (
        <Button onClick={() => open(EditDialog)}>
          {website.isEnabled ? "Edit" : "Enable"} website
        </Button>
      )}
    </>
  );
  return (
    <Card
      title="Website"
      description="Serves the bucket's public objects as a static website."
      actions={actions}
    >
      <Loaded query={query}>
        {(found) => found.isEnabled && <WebsiteFacts bucket={bucket} website={found} />}
      </Loaded>
    </Card>
  );
}

function WebsiteFacts({ bucket, website: { index, error, redirectHost, rules } }: WebsiteProps) {
  const url = useBucketOptions(bucket).data?.websiteUrl;
  const rows = {
    Address: url && (
      <a href={url} target="_blank" rel="noreferrer">
        {url}
      </a>
    ),
    "Redirects to": redirectHost,
    "Index document": index && <KeyName text={index} />,
    "Error document": error && <KeyName text={error} />,
    Routing: rules.length > 0 && `${formatQuantity(rules.length, "rule")}; edit with an S3 client`,
  };
  return <Facts rows={Object.entries(rows).filter(([, value]) => value)} />;
}

function EditDialog({ bucket, website, onClose }: WebsiteProps & { onClose: () => void }) {
  const index = useInput(website.index || "index.html");
  const error = useInput(website.error);
  const save = async (): Promise<void> => {
    // Another client may have changed the rules since they were displayed.
    const { rules } = await readWebsite(bucket);
    const document = element("WebsiteConfiguration", [
      element("IndexDocument", [element("Suffix", index.value)]),
      error.value && element("ErrorDocument", [element("Key", error.value)]),
      rules.length > 0 ? element("RoutingRules", rules.map(serialize)) : "",
    ]);
    await writeSetting(bucket, "website", document);
    refreshListings();
  };
  return (
    <FormDialog title="Website" submitLabel="Save website" onSubmit={save} onClose={onClose}>
      <Field label="Index document" hint="Served for a path that ends in a slash.">
        <input required autocapitalize="none" spellcheck={false} {...index} />
      </Field>
      <Field label="Error document" hint="Optional. Served if an object is missing or private.">
        <input autocapitalize="none" spellcheck={false} {...error} />
      </Field>
      <p>
        Visitors can read only public objects. To publish all of them, allow public read access.
      </p>
    </FormDialog>
  );
}

function DisableDialog({ bucket, website, onClose }: WebsiteProps & { onClose: () => void }) {
  const { length } = website.rules;
  return (
    <FormDialog
      title="Disable the website?"
      submitLabel="Disable website"
      isDangerous
      onSubmit={() => writeSetting(bucket, "website", undefined).then(refreshListings)}
      onClose={onClose}
    >
      <p>
        {length > 0 && `This also deletes ${formatQuantity(length, "routing rule")}. `}
        Public objects stay readable through the S3 API.
      </p>
    </FormDialog>
  );
}
