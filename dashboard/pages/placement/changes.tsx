/** The controls that add and remove simulated changes. */
import { CircleOff, CopyPlus, Scale, Trash2, X } from "lucide";
import { useMemo } from "preact/hooks";
import type { ChangeKind } from "../../../bench/placement/change.ts";
import type { ItemChange, TopologyItem } from "../../../bench/placement/what-if.ts";
import { formatCount } from "../../../cluster/base/format.ts";
import { Button, Field, useInput } from "../../ui/controls.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";

const MAX_WEIGHT_PERCENT = 400;

export function ChangeForm(props: {
  items: readonly TopologyItem[];
  item: TopologyItem;
  onSelect: (name: string) => void;
  onAdd: (change: ItemChange) => void;
}) {
  const { items, item, onSelect, onAdd } = props;
  const options = useMemo(
    () =>
      [...new Set(items.map(({ type }) => type))].map((type) => (
        <optgroup key={type} label={type}>
          {items.map((each) => each.type === type && <option key={each.id}>{each.name}</option>)}
        </optgroup>
      )),
    [items],
  );
  const add = (kind: ChangeKind) => () => onAdd({ kind, item: item.name });
  const reweight = () =>
    openDialog((close) => <ReweightDialog item={item} onAdd={onAdd} onClose={close} />);
  return (
    <div class="row placement-actions">
      <select
        aria-label="OSD or bucket to change"
        value={item.name}
        onInput={({ currentTarget }) => onSelect(currentTarget.value)}
      >
        {options}
      </select>
      <Button icon={CopyPlus} onClick={add("added")}>
        Add a copy
      </Button>
      <Button icon={CircleOff} onClick={add("marked out")}>
        Mark out
      </Button>
      <Button icon={Scale} onClick={reweight}>
        Reweight
      </Button>
      <Button icon={Trash2} onClick={add("removed")}>
        Remove
      </Button>
    </div>
  );
}

function ReweightDialog(props: {
  item: TopologyItem;
  onAdd: (change: ItemChange) => void;
  onClose: () => void;
}) {
  const { item, onAdd, onClose } = props;
  const percent = useInput("50");
  const submit = async () =>
    onAdd({ kind: "reweighted", item: item.name, factor: Number(percent.value) / 100 });
  return (
    <FormDialog
      title={`Reweight ${item.name}`}
      submitLabel="Simulate"
      onSubmit={submit}
      onClose={onClose}
    >
      <Field
        label="New weight, in percent of the current one"
        hint={`Multiplies the CRUSH weight of ${item.id < 0 ? `every OSD in ${item.name}` : item.name}.`}
      >
        <input type="number" required min={0} max={MAX_WEIGHT_PERCENT} {...percent} />
      </Field>
    </FormDialog>
  );
}

function describeChange({ kind, item, factor = 1 }: ItemChange): string {
  if (kind === "added") return `Copy of ${item} added`;
  return `${item} ${kind}${kind === "reweighted" ? ` to ${formatCount(Math.round(factor * 100))}%` : ""}`;
}

export function ChangeList(props: {
  changes: readonly ItemChange[];
  problems: readonly (string | undefined)[];
  onChange: (changes: readonly ItemChange[]) => void;
}) {
  const { changes, problems, onChange } = props;
  if (changes.length === 0) {
    return (
      <p class="muted">Select an OSD, host or rack, and try a change to see how much data moves.</p>
    );
  }
  return (
    <ol class="row placement-changes" aria-label="Simulated changes">
      {changes.map((change, index) => (
        <li key={change} class={problems[index] === undefined ? "moving" : "warning"}>
          {describeChange(change)}
          {problems[index] !== undefined && ` (skipped: ${problems[index]})`}
          <Button
            kind="quiet"
            icon={X}
            label={`Take back: ${describeChange(change)}`}
            onClick={() => onChange(changes.toSpliced(index, 1))}
          />
        </li>
      ))}
      <li>
        <Button kind="quiet" onClick={() => onChange([])}>
          Reset
        </Button>
      </li>
    </ol>
  );
}
