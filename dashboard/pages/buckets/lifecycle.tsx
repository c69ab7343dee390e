/**
 * Edits lifecycle rules. S3 replaces all rules at once, so each change reads the current rules and
 * writes the others back unchanged, including those that the form cannot represent.
 */
import { Pencil, Plus, Trash } from "lucide";
import { useState } from "preact/hooks";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { refreshListings, useListing } from "../../client/use-listing.ts";
import { Button, Checkbox, Field, Menu, useInput } from "../../ui/controls.tsx";
import { KeyName, printable } from "../../ui/key-name.tsx";
import { Badge, Card, type Column, Loaded, Table } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";
import { type Bucket, readXmlSetting, writeSetting } from "./s3.ts";
import { element, serialize, textOf } from "./xml.ts";

/** The actions that the form supports. `field` is the element that holds the number of days. */
const ACTIONS = [
  { name: "Expiration", field: "Days", label: "Delete objects" },
  { name: "NoncurrentVersionExpiration", field: "NoncurrentDays", label: "Delete old versions" },
  {
    name: "AbortIncompleteMultipartUpload",
    field: "DaysAfterInitiation",
    label: "Abort incomplete uploads",
  },
];
const FORM_ELEMENTS = [
  "ID",
  "Status",
  "Filter",
  "Prefix",
  ...ACTIONS.flatMap(({ name, field }) => [name, field]),
];

const idOf = (rule: Element) => textOf(rule, "ID");

function isEditable(rule: Element): boolean {
  // A text input drops line breaks.
  if (/[\r\n]/.test(rule.textContent ?? "")) return false;
  return [...rule.querySelectorAll("*")].every(({ localName }) =>
    FORM_ELEMENTS.includes(localName),
  );
}

async function readRules(bucket: Bucket): Promise<Element[]> {
  return [...((await readXmlSetting(bucket, "lifecycle"))?.children ?? [])];
}

/** Removes the rule `oldId`, if given, and adds `newRule`, if given. */
async function replaceRule(bucket: Bucket, oldId: string | undefined, newRule?: string) {
  const others = (await readRules(bucket)).filter((rule) => idOf(rule) !== oldId);
  // The gateway sends U+FFFD for a character that XML cannot represent.
  const lossy = others.find(({ textContent }) => textContent?.includes("\ufffd"));
  if (lossy !== undefined) {
    throw new Error(
      `Saving would alter a control character in rule ${printable(idOf(lossy))}. Use an S3 client.`,
    );
  }
  const rules = [...others.map(serialize), ...(newRule === undefined ? [] : [newRule])];
  await writeSetting(
    bucket,
    "lifecycle",
    rules.length === 0 ? undefined : element("LifecycleConfiguration", rules),
  );
  refreshListings();
}

export function LifecycleCard({ bucket }: { bucket: Bucket }) {
  const query = useListing("lifecycle", () => readRules(bucket));
  const edit = (rule?: Element) =>
    openDialog((close) => <RuleDialog bucket={bucket} rule={rule} onClose={close} />);
  const remove = (rule: Element) =>
    openDialog((close) => (
      <FormDialog
        title={`Delete rule ${printable(idOf(rule))}?`}
        submitLabel="Delete rule"
        isDangerous
        onSubmit={() => replaceRule(bucket, idOf(rule))}
        onClose={close}
      >
        <p>The objects that it matches are kept.</p>
      </FormDialog>
    ));
  const columns: Column<Element>[] = [
    {
      title: "Rule",
      cell: (rule) => (
        <span class="row">
          <KeyName text={idOf(rule)} />
          {textOf(rule, "Status") !== "Enabled" && <Badge>disabled</Badge>}
        </span>
      ),
    },
    {
      title: "Prefix",
      kind: "secondary",
      cell: (rule) => <KeyName text={textOf(rule, "Prefix") || "–"} />,
    },
    { title: "Effect", cell: (rule) => <RuleEffect rule={rule} /> },
    {
      title: "Actions",
      kind: "actions",
      cell: (rule) => (
        <Menu
          label={`Actions for rule ${printable(idOf(rule))}`}
          items={[
            isEditable(rule) && { label: "Edit", icon: Pencil, onSelect: () => edit(rule) },
            { label: "Delete", icon: Trash, isDangerous: true, onSelect: () => remove(rule) },
          ]}
        />
      ),
    },
  ];
  return (
    <Card
      title="Lifecycle"
      description="Rules that delete objects, old versions and incomplete uploads after a number of days."
      actions={
        <Button icon={Plus} onClick={() => edit()}>
          Add rule
        </Button>
      }
    >
      <Loaded query={query}>
        {(rules) =>
          rules.length > 0 && (
            <Table label="Lifecycle rules" columns={columns} rows={rules} keyOf={idOf} />
          )
        }
      </Loaded>
    </Card>
  );
}

function RuleEffect({ rule }: { rule: Element }) {
  if (!isEditable(rule)) {
    return (
      <details>
        <summary>Advanced rule; edit it with an S3 client</summary>
        <pre>{printable(serialize(rule))}</pre>
      </details>
    );
  }
  const effects = ACTIONS.filter(({ field }) => textOf(rule, field) !== "").map(
    ({ field, label }) => (
      <div key={field}>
        {label} after {formatQuantity(Number(textOf(rule, field)), "day")}
      </div>
    ),
  );
  return <>{effects}</>;
}

function RuleDialog(props: { bucket: Bucket; rule: Element | undefined; onClose: () => void }) {
  const { bucket, rule, onClose } = props;
  const initial = (name: string) => (rule === undefined ? "" : textOf(rule, name));
  const id = useInput(initial("ID"));
  const prefix = useInput(initial("Prefix"));
  const [isEnabled, setEnabled] = useState(initial("Status") !== "Disabled");
  const [days, setDays] = useState(ACTIONS.map(({ field }) => initial(field)));
  const save = async (): Promise<void> => {
    const actions = ACTIONS.flatMap(({ name, field }, index) =>
      days[index] ? [element(name, [element(field, days[index])])] : [],
    );
    if (actions.length === 0) throw new Error("Enter a number of days for at least one action.");
    const content = [
      element("ID", id.value),
      element("Filter", [element("Prefix", prefix.value)]),
      element("Status", isEnabled ? "Enabled" : "Disabled"),
      ...actions,
    ];
    await replaceRule(bucket, rule && idOf(rule), element("Rule", content));
  };
  return (
    <FormDialog
      title={`${rule ? "Edit" : "Add"} lifecycle rule`}
      submitLabel="Save rule"
      onSubmit={save}
      onClose={onClose}
    >
      <Field label="Name">
        <input required maxLength={255} {...id} />
      </Field>
      <Field label="Prefix" hint="If empty, the rule applies to every object in the bucket.">
        <input spellcheck={false} {...prefix} />
      </Field>
      {ACTIONS.map(({ field, label }, index) => (
        <Field key={field} label={`${label} after (days)`}>
          <input
            type="number"
            min={1}
            placeholder="Never"
            value={days[index]}
            onInput={(event) => setDays(days.with(index, event.currentTarget.value))}
          />
        </Field>
      ))}
      <Checkbox label="Enabled" checked={isEnabled} onChange={setEnabled} />
    </FormDialog>
  );
}
