/** Applies the user's changes to a cluster, and shows the results of the schemes. */

import { CircleOff, CopyPlus, Scale, Trash2, X } from "lucide";
import { useMemo, useState } from "preact/hooks";
import type { ChangeKind } from "../../../bench/placement/change.ts";
import { analyzeRule, type Cluster, hasSimpleRule } from "../../../bench/placement/cluster.ts";
import {
  applyChanges,
  describeTopology,
  type ItemChange,
  listItems,
  type TopologyItem,
} from "../../../bench/placement/what-if.ts";
import { formatCount, formatQuantity } from "../../../cluster/base/format.ts";
import { Button, Field, useInput } from "../../ui/controls.tsx";
import { Card, Notice } from "../../ui/layout.tsx";
import { FormDialog, openDialog, showError } from "../../ui/overlays.tsx";
import { Conclusions, describeIdeal, SchemeDetails, SchemeTable } from "./results.tsx";
import { TopologyMap } from "./topology-map.tsx";
import { useComparison } from "./use-comparison.ts";

export function Simulation(props: { cluster: Cluster; poolId: number; pgCount: number }) {
  const { cluster: before, poolId, pgCount } = props;
  // Until the first change, an example provides data movement to compare.
  const [example] = useState<readonly ItemChange[]>(() => {
    const osd = listItems(describeTopology(before)).find(({ id }) => id >= 0);
    return osd === undefined ? [] : [{ kind: "added", item: osd.name }];
  });
  const [changes, setChanges] = useState(example);
  const [itemName, setItemName] = useState<string>();
  const [schemeName, setSchemeName] = useState<string>();
  const { whatIf, problems, root, items, ideal } = useMemo(() => {
    const { after, problems } = applyChanges(before, changes);
    const whatIf = { before, after, pool: { id: poolId, pgCount } };
    const root = describeTopology(after);
    return { whatIf, problems, root, items: listItems(root), ideal: describeIdeal(whatIf) };
  }, [before, changes, poolId, pgCount]);
  const comparison = useComparison(whatIf);
  const item = items.find(({ name }) => name === itemName) ?? items.find(({ id }) => id >= 0);
  const scheme = comparison.rows.find(({ name }) => name === schemeName) ?? comparison.rows[0];
  const addChange = (change: ItemChange): void => {
    const next = changes === example ? [change] : [...changes, change];
    const problem = applyChanges(before, next).problems.at(-1);
    if (problem === undefined) setChanges(next);
    else showError(`This change is not possible: ${problem}`);
  };
  const { map, ruleId, devices } = whatIf.after;
  const domain = map.typeNames.get(analyzeRule(map, ruleId).domainType);
  const rule = hasSimpleRule(before) ? `at most one replica per ${domain}` : "custom rule";
  return (
    <>
      {comparison.error !== undefined && (
        <Notice tone="bad" action={<Button onClick={() => setChanges([...changes])}>Retry</Button>}>
          The simulation failed: {comparison.error}.
        </Notice>
      )}
      {!comparison.error && <Conclusions {...comparison} whatIf={whatIf} ideal={ideal} />}
      <div class="placement-columns">
        <Card title="Topology" description={`${formatQuantity(devices.length, "OSD")}, ${rule}`}>
          <TopologyMap
            root={root}
            whatIf={whatIf}
            loads={scheme?.outcome?.loads}
            selected={item}
            onSelect={setItemName}
          />
          {item && (
            <ChangeForm items={items} item={item} onSelect={setItemName} onAdd={addChange} />
          )}
          <ChangeList changes={changes} problems={problems} onChange={setChanges} />
        </Card>
        {scheme && <SchemeDetails scheme={scheme} whatIf={whatIf} ideal={ideal} />}
      </div>
      {scheme && (
        <SchemeTable
          comparison={comparison}
          whatIf={whatIf}
          ideal={ideal}
          selected={scheme.name}
          onSelect={setSchemeName}
        />
      )}
    </>
  );
}

const MAX_WEIGHT_PERCENT = 400;

function ChangeForm(props: {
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

function ChangeList(props: {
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
