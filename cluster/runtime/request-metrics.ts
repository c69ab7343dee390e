/** Request metrics for a server's hot path. Requests are counted in plain numbers until a scrape. */
import type { BoundHistogram, Counter, Metric, Metrics } from "./metrics.ts";

export const REQUEST_SECONDS_BUCKETS = [
  0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 60,
];

export type RequestMetrics = {
  readonly requests: Metric<Counter<string>>;
  readonly bytes: Metric<Counter<string>>;
  /** Has the additional label "error". */
  readonly errors: Metric<Counter<string>>;
  readonly seconds: Metric<BoundHistogram<string>>;
};

/**
 * Registers the metrics, and returns the function that records each request. `names` gives the
 * value of `label` for each type of request. Other types count as "unknown".
 */
export function tallyRequests<Type>(
  metrics: Metrics,
  table: RequestMetrics,
  label: string,
  names: ReadonlyMap<Type, string>,
): (type: Type, byteCount: number, latencyMs: number, error: string | undefined) => void {
  const { requests, bytes, errors, seconds } = metrics.add(table);
  const createTally = (name: string) => {
    const labels = { [label]: name };
    return { labels, requestCount: 0, byteCount: 0, observe: seconds.bind(labels) };
  };
  const tallies = new Map([...names].map(([type, name]) => [type, createTally(name)]));
  const unknown = createTally("unknown");
  metrics.beforeScrape(() => {
    for (const tally of [...tallies.values(), unknown]) {
      requests.add(tally.requestCount, tally.labels);
      bytes.add(tally.byteCount, tally.labels);
      tally.requestCount = 0;
      tally.byteCount = 0;
    }
  });
  return (type, byteCount, latencyMs, error) => {
    const tally = tallies.get(type) ?? unknown;
    tally.requestCount += 1;
    tally.observe(latencyMs / 1_000);
    if (error === undefined) tally.byteCount += byteCount;
    else errors.add(1, { error, ...tally.labels });
  };
}
