/** Adds the metrics of child processes to a daemon's own, in Prometheus's text format. */

/** Values by series, grouped by the HELP and TYPE lines of their metric. */
type Scrape = Map<string, Map<string, number>>;

const CUMULATIVE = / (?:counter|histogram)$/;
/** Other gauges, such as timestamps, have no meaningful sum. */
const ADDITIVE_GAUGE = /^# HELP kelp_(?:process|nodejs)_\w+_bytes /;

export class MetricTotals {
  readonly #latest = new WeakMap<object, Scrape>();
  /** Accumulates increases, so that a child's exit lowers no counter (invariant G55). */
  readonly #counters: Scrape = new Map();

  update(child: object, text: string): void {
    const scrape = parseScrape(text);
    addScrape(this.#counters, scrape, CUMULATIVE, this.#latest.get(child));
    this.#latest.set(child, scrape);
  }

  addTo(text: string, liveChildren: readonly object[]): string {
    if (this.#counters.size === 0) return text;
    const sum = parseScrape(text);
    addScrape(sum, this.#counters, CUMULATIVE);
    for (const child of liveChildren) addScrape(sum, this.#latest.get(child), ADDITIVE_GAUGE);
    return Array.from(sum, ([header, values]) =>
      [header, ...Array.from(values, (sample) => sample.join(" ")), ""].join("\n"),
    ).join("\n");
  }
}

function addScrape(sum: Scrape, scrape: Scrape | undefined, filter: RegExp, baseline?: Scrape) {
  for (const [header, values] of scrape ?? []) {
    if (!filter.test(header)) continue;
    const totals = sum.get(header) ?? new Map<string, number>();
    sum.set(header, totals);
    for (const [series, value] of values) {
      const increase = value - (baseline?.get(header)?.get(series) ?? 0);
      totals.set(series, (totals.get(series) ?? 0) + increase);
    }
  }
}

function parseScrape(text: string): Scrape {
  const metrics = text.split("\n\n").map((metric) => {
    const [help, type, ...lines] = metric.trim().split("\n");
    const samples = lines.map((line) => {
      const space = line.lastIndexOf(" ");
      return [line.slice(0, space), Number(line.slice(space))] as const;
    });
    return [`${help}\n${type}`, new Map(samples)] as const;
  });
  return new Map(metrics);
}
