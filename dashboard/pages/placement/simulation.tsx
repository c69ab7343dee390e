/** Applies the user's changes to a cluster, and shows the results of the schemes. */
import { useMemo, useState } from "preact/hooks";
import { analyzeRule, type Cluster, hasSimpleRule } from "../../../bench/placement/cluster.ts";
import {
  applyChanges,
  describeTopology,
  type ItemChange,
  listItems,
} from "../../../bench/placement/what-if.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { Button } from "../../ui/controls.tsx";
import { Card, Notice } from "../../ui/layout.tsx";
import { showError } from "../../ui/overlays.tsx";
import { ChangeForm, ChangeList } from "./changes.tsx";
import { describeIdeal, SchemeDetails, SchemeTable } from "./results.tsx";
import { TopologyMap } from "./topology-map.tsx";
import { useComparison } from "./use-comparison.ts";

export function Simulation(props: { cluster: Cluster; poolId: number; pgCount: number }) {
  const { cluster: before, poolId, pgCount } = props;
  const [changes, setChanges] = useState<readonly ItemChange[]>([]);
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
    const problem = applyChanges(before, [...changes, change]).problems.at(-1);
    if (problem === undefined) setChanges([...changes, change]);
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
