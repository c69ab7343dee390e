/** The table of all schemes, and the details of the selected one. */
import { CircleSlash } from "lucide";
import type { ComponentChildren } from "preact";
import { chooseHistogramSpan, computeRandomBaseline } from "../../../bench/placement/balance.ts";
import { hasSimpleRule } from "../../../bench/placement/cluster.ts";
import type { Outcome, SchemeRow } from "../../../bench/placement/compare.ts";
import { drawConclusions } from "../../../bench/placement/conclusions.ts";
import { duration, figure, movementRatio, percent } from "../../../bench/placement/figure.ts";
import { optimalMovement, placeableReplicas } from "../../../bench/placement/shares.ts";
import { idealShares, type WhatIf } from "../../../bench/placement/what-if.ts";
import { formatCount, formatPercent, formatQuantity } from "../../../cluster/base/format.ts";
import { describeError } from "../../client/api.ts";
import {
  Badge,
  Card,
  type Column,
  Empty,
  Facts,
  Loading,
  Meter,
  Notice,
  Table,
} from "../../ui/layout.tsx";
import { LoadChart } from "./load-chart.tsx";
import type { Comparison } from "./use-comparison.ts";

/** Smaller fractions are rounding errors. */
const MIN_MOVEMENT = 1e-9;

/** The figures that all schemes are compared with. */
export function describeIdeal({ before, after, pool }: WhatIf) {
  const [old, shares] = [idealShares(before), idealShares(after)];
  const random = computeRandomBaseline(shares, pool.pgCount);
  const optimum = optimalMovement(old, shares);
  return {
    random,
    span: chooseHistogramSpan(random),
    replicaCount: placeableReplicas(old) * pool.pgCount,
    optimum: optimum < MIN_MOVEMENT ? 0 : optimum,
  };
}

interface ResultProps {
  readonly whatIf: WhatIf;
  readonly ideal: ReturnType<typeof describeIdeal>;
}

function formatOutcome({ loads, stddev, movedCount }: Outcome, { whatIf, ideal }: ResultProps) {
  const moved = movedCount / ideal.replicaCount;
  const { itemNames } = whatIf.after.map;
  return {
    deviation: `${figure(stddev)} PGs`,
    fullestLoad: formatPercent(loads[0]?.load ?? 0),
    fullestOsd: itemNames.get(loads[0]?.osd ?? 0),
    emptiestOsd: itemNames.get(loads.at(-1)?.osd ?? 0),
    moved: formatPercent(moved),
    ratio: ideal.optimum === 0 ? "minimum is 0" : `${movementRatio(moved, ideal.optimum)}× minimum`,
  };
}

export function Conclusions({ rows, progress, whatIf, ideal }: ResultProps & Comparison) {
  const candidates = rows.flatMap(({ name, outcome }) => {
    if (outcome === undefined) return [];
    const { loads, missingCount, movedCount, safety } = outcome;
    const maxLoad = loads[0]?.load ?? 0;
    return { name, missingCount, maxLoad, movedCounts: [movedCount], ...safety };
  });
  const leastCounts = [ideal.optimum * ideal.replicaCount];
  const experiment = { pgCount: whatIf.pool.pgCount, random: ideal.random, leastCounts };
  const lines = progress < 1 ? ["Comparing the schemes…"] : drawConclusions(candidates, experiment);
  return (
    <Notice>
      <p class="placement-conclusions">{lines.join("\n")}</p>
    </Notice>
  );
}

export function SchemeDetails({ scheme, ...props }: ResultProps & { scheme: SchemeRow }) {
  const { name, description, outcome, unsupported } = scheme;
  return (
    <Card title={`Load per OSD with ${name}`} description={description}>
      {outcome !== undefined ? (
        <OutcomeDetails outcome={outcome} {...props} />
      ) : unsupported === undefined ? (
        <Loading />
      ) : (
        <Empty
          icon={CircleSlash}
          title="Cannot model this cluster"
          description={describeError(unsupported)}
        />
      )}
    </Card>
  );
}

function OutcomeDetails({ outcome, ...props }: ResultProps & { outcome: Outcome }) {
  const { whatIf, ideal } = props;
  const { loads, movedCount, missingCount, safety } = outcome;
  const text = formatOutcome(outcome, props);
  const movement: [string, string][] = [
    ["Data moved", `${text.moved}, or ${formatQuantity(movedCount, "PG replica")}`],
    ["Minimum", formatPercent(ideal.optimum)],
  ];
  return (
    <>
      <div class="placement-plot">
        <small>
          {[1 + ideal.span, 1, 1 - ideal.span].map((load) => (
            <span key={load}>{formatCount(Math.round(load * 100))}%</span>
          ))}
        </small>
        <LoadChart loads={loads} span={ideal.span} />
        <small>
          <span>Fullest: {text.fullestOsd}</span>
          <span>Emptiest: {text.emptiestOsd}</span>
        </small>
      </div>
      <Facts
        rows={[
          ["Fullest OSD", `${text.fullestLoad} of its fair share`],
          ["Deviation", `${text.deviation}, from a mean of ${figure(ideal.random.mean)}`],
          ...(whatIf.after === whatIf.before ? [] : movement),
          ...(safety ? [["OSDs per rebuild", figure(safety.rebuildPeers)] as const] : []),
        ]}
      />
      {missingCount > 0 && (
        <Notice tone="warning">
          {formatQuantity(missingCount, "PG replica")} could not be placed. Each of a PG's{" "}
          {whatIf.after.replicas} replicas needs its own failure domain.
        </Notice>
      )}
    </>
  );
}

function Figure({ value, note }: { value: string; note?: ComponentChildren }) {
  return (
    <span class="placement-figure">
      {value}
      {note && <small>{note}</small>}
    </span>
  );
}

function resultColumns(props: ResultProps, progress: number): Column<SchemeRow>[] {
  const blank = (row: SchemeRow) =>
    progress < 1 && row.unsupported === undefined ? <span class="placement-pending" /> : "–";
  const show =
    (cell: (text: ReturnType<typeof formatOutcome>, outcome: Outcome) => ComponentChildren) =>
    (row: SchemeRow) =>
      row.outcome ? cell(formatOutcome(row.outcome, props), row.outcome) : blank(row);
  const isChanged = props.whatIf.after !== props.whatIf.before;
  return [
    {
      title: "Load per OSD",
      kind: "secondary",
      cell: show((_, { loads }) => <LoadChart loads={loads} span={props.ideal.span} />),
    },
    { title: "Deviation", kind: "number secondary", cell: show((text) => text.deviation) },
    {
      title: "Fullest OSD",
      kind: "number",
      cell: show((text) => <Figure value={text.fullestLoad} note={text.fullestOsd} />),
    },
    {
      title: "Data moved",
      kind: "number",
      cell: isChanged ? show((text) => <Figure value={text.moved} note={text.ratio} />) : () => "–",
    },
    {
      title: "Loss if 3 fail",
      kind: "number secondary",
      cell: show((_, { safety }) => (safety ? percent(safety.lossWithThree) : "–")),
    },
    {
      title: "Lookups/s",
      kind: "number secondary",
      cell: ({ speed, ...row }) =>
        speed ? (
          <Figure
            value={figure(speed.scalar)}
            note={speed.simd && `${figure(speed.simd)} with SIMD`}
          />
        ) : (
          blank(row)
        ),
    },
    {
      title: isChanged ? "Map, planning" : "Map size",
      kind: "number secondary",
      cell: ({ mapBytes, planningMs = 0, ...row }) => {
        const note = isChanged && duration(planningMs);
        return mapBytes ? (
          <Figure value={`${figure(mapBytes / 1024)} KiB`} note={note} />
        ) : (
          blank(row)
        );
      },
    },
  ];
}

export function SchemeTable(
  props: ResultProps & {
    comparison: Comparison;
    selected: string;
    onSelect: (name: string) => void;
  },
) {
  const { comparison, selected, onSelect, whatIf, ideal } = props;
  const { rows, progress } = comparison;
  const nameCell = ({ name, description, unsupported, outcome }: SchemeRow) => (
    <label class="checkbox placement-scheme" title={description}>
      <input
        type="radio"
        name="scheme"
        checked={name === selected}
        onChange={() => onSelect(name)}
      />
      <span>
        <strong>{name}</strong>{" "}
        {outcome && outcome.missingCount > 0 && (
          <Badge tone="warning">{formatCount(outcome.missingCount)} unplaced</Badge>
        )}
        {unsupported && <small class="warning">Cannot model this cluster: {unsupported}.</small>}
      </span>
    </label>
  );
  const status = (
    <span class="placement-status muted">
      <span role="status">{progress < 1 ? "Calculating…" : "Calculated in this browser"}</span>
      {progress < 1 && <Meter label="Progress" fraction={progress} tone="moving" />}
    </span>
  );
  return (
    <Card title="Schemes" description="Select a scheme to see its details above." actions={status}>
      <Table
        label="Schemes"
        columns={[{ title: "Scheme", cell: nameCell }, ...resultColumns(props, progress)]}
        rows={rows}
        keyOf={({ name }) => name}
      />
      <small>
        Load is an OSD's PG count relative to its fair share, which follows its weight
        {hasSimpleRule(whatIf.before) ? "" : " and ignores the limits of this custom rule"}. Random
        placement would give a deviation of {figure(ideal.random.stddev)} PGs and a fullest OSD of{" "}
        {formatPercent(ideal.random.max)}. The minimum is the least movement from one perfectly even
        placement to the next; an uneven scheme can stay below it. With few PGs, all results are
        noisy.
      </small>
    </Card>
  );
}
