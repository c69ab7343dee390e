/** The bottleneck, the busiest consumers and the charts. The query selects `at`, `range` and `host`. */
import type { ComponentChildren } from "preact";
import {
  CHART_RANGES,
  type ChartRange,
  type Charts,
  CONSUMER_COLUMNS,
  CONSUMER_LABELS,
  type ConsumerView,
  describeQuiet,
  PROTOCOL_COLUMNS,
  type ProtocolView,
  type Span,
  type Top,
} from "../../../admin/view/load.ts";
import { formatDuration } from "../../../cluster/base/format.ts";
import { HOUR_MS } from "../../../cluster/base/units.ts";
import { linkTo, route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useApi, usePolling } from "../../client/use-query.ts";
import {
  Badge,
  Card,
  type Column,
  Loaded,
  Notice,
  Page,
  Table,
  Tabs,
  Time,
} from "../../ui/layout.tsx";
import {
  Chart,
  type ChartSpec,
  chartOf,
  LATENCY,
  MARK_TONES,
  THROUGHPUT,
  useCharts,
} from "./chart.tsx";

const HOUR = new Intl.DateTimeFormat(undefined, {
  weekday: "short",
  hour: "numeric",
  minute: "2-digit",
});

const CLUSTER_CHARTS = [
  chartOf("Requests", "By protocol", "rate", { requestsPerSecond: "" }),
  chartOf("Data", "Sent and received, by protocol", "byteRate", { bytesPerSecond: "" }),
  chartOf("Median latency", "Half of the requests were faster", "latency", { p50Ms: "" }),
  LATENCY,
  chartOf("Errors", "Requests that failed in Kelp", "rate", { errorsPerSecond: "" }),
  THROUGHPUT,
  chartOf("Capacity", "All disks, with redundancy", "bytes", {
    usedBytes: "Used",
    totalBytes: "Total",
  }),
];

const HOST_CHARTS = [
  chartOf("CPU and memory", "Used by all programs", "fraction", { cpu: "CPU", memory: "Memory" }),
  chartOf("Network", "The busiest interface", "byteRate", {
    receivedBytes: "Received",
    sentBytes: "Sent",
  }),
  chartOf("Disk operations", "Reads and writes for clients", "rate", { requestsPerSecond: "" }),
  chartOf("Disk latency", "Mean time of a read or write", "latency", { meanMs: "" }),
];

function linkWith(name: string, value: string): string {
  return linkTo("activity", "", { ...Object.fromEntries(route.value.query), [name]: value });
}

export function ActivityPage() {
  const { query } = useStore(route);
  const range = CHART_RANGES.find((each) => each === query.get("range")) ?? "hour";
  const tabs = CHART_RANGES.map((each) => ({
    label: `Last ${each}`,
    href: linkWith("range", each),
    isCurrent: each === range,
  }));
  return (
    <Page title="Activity">
      <TopCard at={query.get("at") ?? undefined} />
      <Tabs label="Range of the charts" tabs={tabs} />
      <Loaded query={useCharts(range, "cluster")}>
        {(charts) => (
          <ChartGrid specs={CLUSTER_CHARTS} charts={charts}>
            <MarksCard marks={charts.marks} />
          </ChartGrid>
        )}
      </Loaded>
      <HostCharts range={range} host={query.get("host") ?? undefined} />
    </Page>
  );
}

/** A list whose choice is kept in the query parameter `name`. */
function Choice(props: { label: string; name: string; value: string; options: string[][] }) {
  const { label, name, value, options } = props;
  return (
    <select
      aria-label={label}
      value={value}
      onChange={({ currentTarget }) => location.assign(linkWith(name, currentTarget.value))}
    >
      {options.map(([option, text = option]) => (
        <option key={option} value={option}>
          {text}
        </option>
      ))}
    </select>
  );
}

function TopCard({ at }: { at: string | undefined }) {
  const query = useApi("GET /load/top", { at }, usePolling(at ? 30_000 : 2_500));
  const currentMs = Date.now() - (Date.now() % HOUR_MS);
  const hours = Array.from({ length: 24 }, (_, age) => currentMs - age * HOUR_MS);
  const options = [["", "Now"], ...hours.map((ms) => [`${ms}`, `Hour from ${HOUR.format(ms)}`])];
  const period = <Choice label="Period" name="at" value={at ?? ""} options={options} />;
  return (
    <Card title="Who causes the load" actions={period}>
      <Loaded query={query}>{(top) => <TopTables top={top} isHour={at !== undefined} />}</Loaded>
    </Card>
  );
}

const PROTOCOL_TABLE = PROTOCOL_COLUMNS.map(
  ([title, cell], at): Column<ProtocolView> => ({
    title,
    cell,
    ...(at > 0 && { kind: at === 3 || at === 4 ? "number secondary" : "number" }),
  }),
);

const CONSUMER_TABLE: readonly Column<ConsumerView>[] = [
  {
    title: "Consumer",
    cell: ({ kind, name }) => (
      <span class="consumer">
        <span class="muted">{CONSUMER_LABELS[kind]}</span> {name}
      </span>
    ),
  },
  ...CONSUMER_COLUMNS.map(([title, cell]) => ({ title, cell, kind: "number" as const })),
];

function TopTables({ top, isHour }: { top: Top; isHour: boolean }) {
  const { findings, protocols, consumers, problem } = top;
  return (
    <>
      {problem && <Notice tone="warning">{problem}</Notice>}
      {findings.length === 0 && <Notice>{describeQuiet(top)}</Notice>}
      {findings.map(({ id, text, advice, fromMs, seconds }) => (
        <Notice key={id} tone="moving">
          <p>{text}</p>
          <p class="muted" hidden={!isHour}>
            From <Time ms={fromMs} />, for {formatDuration(1_000 * seconds)} in all
          </p>
          {advice && !isHour && <p class="muted">{advice}</p>}
        </Notice>
      ))}
      {protocols.length > 0 && (
        <Table
          label="Protocols"
          columns={PROTOCOL_TABLE}
          rows={protocols}
          keyOf={({ name }) => name}
        />
      )}
      {consumers.length > 0 && (
        <Table
          label="Busiest consumers"
          columns={CONSUMER_TABLE}
          rows={consumers}
          keyOf={({ kind, name }) => `${kind} ${name}`}
        />
      )}
    </>
  );
}

function ChartGrid(props: { specs: ChartSpec[]; charts: Charts; children?: ComponentChildren }) {
  const { specs, charts, children } = props;
  return (
    <>
      {charts.problem && <Notice tone="warning">{charts.problem}</Notice>}
      <div class="columns">
        {specs.map((spec) => (
          <Chart key={spec.title} spec={spec} charts={charts} />
        ))}
        {children}
      </div>
    </>
  );
}

function MarksCard({ marks }: { marks: readonly Span[] }) {
  return (
    <Card title="Incidents, rebuilds and backups" description="Marked as bands on the charts">
      <ul class="marks" aria-label="Marks">
        {marks.length === 0 && <li class="muted">None in this range.</li>}
        {marks.toReversed().map(({ kind, text, fromMs, untilMs }) => (
          <li key={`${fromMs} ${text}`}>
            <Badge tone={MARK_TONES[kind]}>
              <Time ms={fromMs} />
            </Badge>{" "}
            {text} <span class="muted">({formatDuration(untilMs - fromMs)})</span>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function HostCharts({ range, host }: { range: ChartRange; host: string | undefined }) {
  return (
    <Loaded query={useCharts(range, "host", host)}>
      {(charts) => (
        <>
          <header class="section-header">
            <h2>Host and disks</h2>
            <Choice
              label="Host"
              name="host"
              value={host ?? charts.hosts[0] ?? ""}
              options={charts.hosts.map((name) => [name])}
            />
          </header>
          <ChartGrid specs={HOST_CHARTS} charts={charts} />
        </>
      )}
    </Loaded>
  );
}
