/** Draws the hierarchy as nested boxes, with each OSD colored by its load. */
import { useMemo } from "preact/hooks";
import type { OsdLoad } from "../../../bench/placement/compare.ts";
import { figure } from "../../../bench/placement/figure.ts";
import type { TopologyItem, WhatIf } from "../../../bench/placement/what-if.ts";
import { formatPercent, formatQuantity } from "../../../cluster/base/format.ts";
import { LOAD_BANDS, toneOfLoad } from "./load-chart.tsx";

/** In larger clusters, OSDs are drawn as small cells without their IDs. */
const MAX_LABELED_OSDS = 64;

export function TopologyMap(props: {
  root: TopologyItem;
  whatIf: WhatIf;
  loads: readonly OsdLoad[] | undefined;
  selected: TopologyItem | undefined;
  onSelect: (name: string) => void;
}) {
  const { root, whatIf, loads, selected, onSelect } = props;
  const boxes = useMemo(
    () => drawItems(root, whatIf, loads, selected),
    [root, whatIf, loads, selected],
  );
  const select = ({ target }: Event): void => {
    const name = (target as Element).closest("[data-name]")?.getAttribute("data-name");
    if (name) onSelect(name);
  };
  return (
    <>
      {/* biome-ignore lint/a11y/useKeyWithClickEvents: the list below selects by keyboard. */}
      <section
        class={`placement-map ${whatIf.after.devices.length > MAX_LABELED_OSDS ? "dense" : ""}`}
        aria-label="OSDs by load"
        // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to scroll it.
        tabIndex={0}
        onClick={select}
      >
        {boxes}
      </section>
      <small class="row placement-legend">
        Load:
        {LOAD_BANDS.map(({ tone, label }) => (
          <span key={tone} class={tone}>
            {label}
          </span>
        ))}
        <span class="idle">out or weight 0</span>
      </small>
    </>
  );
}

function drawItems(
  root: TopologyItem,
  { before, after }: WhatIf,
  loads: readonly OsdLoad[] | undefined,
  selected: TopologyItem | undefined,
) {
  const loadOf = new Map(loads?.map((each) => [each.osd, each]));
  const weighted = new Set(after.devices.flatMap(({ id, weight }) => (weight > 0 ? [id] : [])));
  const draw = (item: TopologyItem) => {
    const { id, name, weight, children } = item;
    const isNew = !before.map.itemNames.has(id);
    const state = item === selected ? "selected" : "";
    const title = `${name}, weight ${figure(weight)}`;
    if (id < 0) {
      return (
        <div key={id} class={`placement-bucket ${state}`} data-name={name} title={title}>
          <span>
            {name}
            {isNew && " (new)"}
          </span>
          <div>{sortByName(children).map(draw)}</div>
        </div>
      );
    }
    const load = loadOf.get(id);
    const tone = load ? toneOfLoad(load.load) : weighted.has(id) ? "neutral" : "idle";
    const usage =
      load && `: ${formatQuantity(load.pgCount, "PG")}, load ${formatPercent(load.load)}`;
    return (
      <span
        key={id}
        class={`placement-osd ${tone} ${state}`}
        data-name={name}
        title={title + (usage ?? "")}
      >
        {after.devices.length <= MAX_LABELED_OSDS && id}
      </span>
    );
  };
  return sortByName(root.children).map(draw);
}

const NAME_ORDER = new Intl.Collator("en", { numeric: true });

function sortByName<Item extends { readonly name: string }>(items: readonly Item[]): Item[] {
  return items.toSorted((left, right) => NAME_ORDER.compare(left.name, right.name));
}
