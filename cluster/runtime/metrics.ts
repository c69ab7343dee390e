/**
 * Prometheus metrics, as a thin layer over prom-client.
 *
 * - Metrics are declared as data and instantiated in an explicit registry, so several daemons in
 *   one process (tests, the simulator) keep separate values.
 * - Cardinality is bounded. Beyond `maxSeries`, new label combinations are counted as "other".
 * - Gauges are read from a callback at scrape time, so they cannot drift from the state they
 *   report.
 */
import {
  collectDefaultMetrics,
  Counter as PromCounter,
  Gauge as PromGauge,
  Histogram as PromHistogram,
  Registry,
} from "prom-client";
import { assert } from "../base/assert.ts";

const DEFAULT_MAX_SERIES = 200;
export const MAX_LABEL_LENGTH = 128;
export const OTHER = "other";

/** Sampling period of event loop lag. It is long because each sample wakes an idle process. */
const LAG_SAMPLE_MS = 1_000;
const NAME_PREFIX = "kelp_";

export interface MetricDeclaration<Label extends string> {
  /** Metric name without the prefix: "client_operations_total", "queue_bytes". */
  readonly name: string;
  readonly help: string;
  readonly labels?: readonly Label[];
  /** Maximum distinct label combinations. */
  readonly maxSeries?: number;
}

export interface HistogramDeclaration<Label extends string> extends MetricDeclaration<Label> {
  /** Upper bounds in ascending order. Durations are in seconds. */
  readonly buckets: readonly number[];
}

/** Requires a value for every label, and no argument if there are no labels. */
type LabelArguments<Label extends string> = [Label] extends [never]
  ? []
  : [labels: Readonly<Record<Label, string>>];

export interface Counter<Label extends string> {
  add(amount: number, ...labels: LabelArguments<Label>): void;
}

export interface Histogram<Label extends string> {
  observe(value: number, ...labels: LabelArguments<Label>): void;
}

export interface BoundHistogram<Label extends string> {
  /** Creates a series, and returns the function that observes a value in it. */
  bind(labels: Readonly<Record<Label, string>>): (value: number) => void;
}

export interface Gauge<Label extends string> {
  /**
   * Sets the callback that supplies the values on each scrape. Only series that it sets are
   * exposed. Series beyond `maxSeries` are summed under "other".
   */
  read(source: (set: (value: number, ...labels: LabelArguments<Label>) => void) => void): void;
}

/** A metric declaration that can be instantiated in a registry. */
export interface Metric<Instance> {
  create(registry: Registry): Instance;
}

export type LiveMetrics<Table extends Readonly<Record<string, Metric<unknown>>>> = {
  readonly [Key in keyof Table]: Table[Key] extends Metric<infer Instance> ? Instance : never;
};

export function counter<Label extends string = never>(
  declaration: MetricDeclaration<Label>,
): Metric<Counter<Label>> {
  return {
    create(registry) {
      const series = new SeriesLimiter(declaration);
      const metric = new PromCounter(configure(declaration, registry));
      return {
        add(amount, ...labels) {
          assert(amount >= 0, `counter ${declaration.name} cannot decrease, got ${amount}`);
          metric.inc(series.limit(labels[0]), amount);
        },
      };
    },
  };
}

export function histogram<Label extends string = never>(
  declaration: HistogramDeclaration<Label>,
): Metric<Histogram<Label>> {
  return {
    create(registry) {
      const series = new SeriesLimiter(declaration);
      const buckets = [...declaration.buckets];
      const metric = new PromHistogram({ ...configure(declaration, registry), buckets });
      return {
        observe(value, ...labels) {
          metric.observe(series.limit(labels[0]), value);
        },
      };
    },
  };
}

/** A histogram for hot paths. Its series are fixed, so an observation looks up no labels. */
export function boundHistogram<Label extends string>(
  declaration: HistogramDeclaration<Label>,
): Metric<BoundHistogram<Label>> {
  return {
    create(registry) {
      const buckets = [...declaration.buckets];
      const allSeries: { labels: LabelValues; counts: Float64Array; sum: number }[] = [];
      const metric = new PromHistogram({ ...configure(declaration, registry), buckets });
      const name = NAME_PREFIX + declaration.name;
      const listValues = () =>
        allSeries.flatMap(({ labels, counts, sum }) => {
          let total = 0;
          const cumulative = Array.from(counts, (count, index) => {
            total += count;
            const le = buckets[index] ?? "+Inf";
            return { metricName: `${name}_bucket`, labels: { le, ...labels }, value: total };
          });
          return [
            ...cumulative,
            { metricName: `${name}_sum`, labels, value: sum },
            { metricName: `${name}_count`, labels, value: total },
          ];
        });
      // The registry reads a histogram through this method. prom-client cannot add counts in bulk.
      const { help } = declaration;
      Object.assign(metric, {
        getForPromString: async () => ({ name, help, type: "histogram", values: listValues() }),
      });
      return {
        bind(labels) {
          const series = { labels, counts: new Float64Array(buckets.length + 1), sum: 0 };
          allSeries.push(series);
          return (value) => {
            let index = 0;
            while (index < buckets.length && value > (buckets[index] as number)) index++;
            series.counts[index] = (series.counts[index] as number) + 1;
            series.sum += value;
          };
        },
      };
    },
  };
}

export function gauge<Label extends string = never>(
  declaration: MetricDeclaration<Label>,
): Metric<Gauge<Label>> {
  return {
    create(registry) {
      let source: Parameters<Gauge<Label>["read"]>[0] = () => {};
      new PromGauge({
        ...configure(declaration, registry),
        collect() {
          this.reset();
          // `reset` sets an unlabeled gauge to 0 instead of removing it.
          if (!declaration.labels?.length) this.remove();
          const series = new SeriesLimiter(declaration);
          source((value, ...labels) => {
            const limitedLabels = series.limit(labels[0]);
            if (isOther(limitedLabels)) this.inc(limitedLabels, value);
            else this.set(limitedLabels, value);
          });
        },
      });
      return {
        read(next) {
          source = next;
        },
      };
    },
  };
}

export class Metrics {
  /** Adds the metrics of the daemon's other processes to the text of a scrape. */
  merge = (text: string): string => text;
  readonly #registry = new Registry();
  readonly #collectors: (() => void | Promise<void>)[] = [];

  /** Adds memory, CPU, event loop and GC metrics. Call it on only one registry per process. */
  addProcessMetrics(): void {
    collectDefaultMetrics({
      register: this.#registry,
      prefix: NAME_PREFIX,
      eventLoopMonitoringPrecision: LAG_SAMPLE_MS,
    });
    // prom-client declares these as gauges, but Prometheus reserves the suffix for counters.
    for (const name of ["handles", "requests", "resources"]) {
      this.#registry.removeSingleMetric(`${NAME_PREFIX}nodejs_active_${name}_total`);
    }
  }

  /** Declaring a name twice is a bug and throws. */
  add<const Table extends Readonly<Record<string, Metric<unknown>>>>(
    table: Table,
  ): LiveMetrics<Table> {
    const instances = Object.entries(table).map(([key, metric]) => [
      key,
      metric.create(this.#registry),
    ]);
    return Object.fromEntries(instances) as LiveMetrics<Table>;
  }

  /** Adds a function that refreshes values before each scrape. */
  beforeScrape(collect: () => void | Promise<void>): void {
    this.#collectors.push(collect);
  }

  /** The body of a scrape and its Content-Type. */
  async expose(): Promise<{ readonly contentType: string; readonly text: string }> {
    for (const collect of this.#collectors) await collect();
    const text = await this.#registry.metrics();
    // prom-client writes "Nan", but the exposition format requires "NaN".
    const corrected = text.replaceAll(/^([^#\n].*) Nan$/gm, "$1 NaN");
    return { contentType: this.#registry.contentType, text: this.merge(corrected) };
  }
}

type LabelValues = Readonly<Record<string, string>>;

/** Bounds a metric's cardinality by mapping excess label combinations to "other". */
class SeriesLimiter {
  readonly #labels: readonly string[];
  readonly #maxSeries: number;
  readonly #knownSeries = new Map<string, LabelValues>();

  constructor(declaration: MetricDeclaration<string>) {
    this.#labels = declaration.labels ?? [];
    this.#maxSeries = declaration.maxSeries ?? DEFAULT_MAX_SERIES;
  }

  limit(labels: LabelValues | undefined): LabelValues {
    if (labels === undefined) return {};
    const truncate = (label: string): string => (labels[label] ?? "").slice(0, MAX_LABEL_LENGTH);
    let series = "";
    for (const label of this.#labels) {
      const value = truncate(label);
      series += `${value.length} ${value}`;
    }
    const known = this.#knownSeries.get(series);
    if (known !== undefined) return known;
    const fits = this.#knownSeries.size < this.#maxSeries;
    const limited = Object.fromEntries(
      this.#labels.map((label) => [label, fits ? truncate(label) : OTHER]),
    );
    if (fits) this.#knownSeries.set(series, limited);
    return limited;
  }
}

function isOther(labels: LabelValues): boolean {
  const values = Object.values(labels);
  return values.length > 0 && values.every((value) => value === OTHER);
}

function configure<Label extends string>(
  declaration: MetricDeclaration<Label>,
  registry: Registry,
): { name: string; help: string; labelNames: string[]; registers: Registry[] } {
  const { name, help, labels } = declaration;
  return { name: NAME_PREFIX + name, help, labelNames: [...(labels ?? [])], registers: [registry] };
}
