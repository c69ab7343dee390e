/** Request sizes and names of the cases that the `volumes` and `files` benchmarks share. */

/** Requests of 64,000 bytes straddle pages and objects. Those of 1,000 KiB straddle only objects. */
export const REQUEST_SIZES = {
  "4k": { bytes: 4 << 10, title: "4 KiB" },
  "64k": { bytes: 64 << 10, title: "64 KiB" },
  "64000": { bytes: 64_000, title: "64,000 B" },
  "1m": { bytes: 1 << 20, title: "1 MiB" },
  "1000k": { bytes: 1_000 << 10, title: "1,000 KiB" },
};
export type RequestSize = keyof typeof REQUEST_SIZES;

export function describeRequests(size: RequestSize, operation: string, depth: number): string {
  return `${REQUEST_SIZES[size].title} ${operation}, ${depth} in flight`;
}

/** Returns parts for BENCH_PARTS: `group` selects all cases, and `group-NAME` selects one. */
export function nameCases<T>(group: string, cases: Record<string, T>): Record<string, T[]> {
  const single = Object.entries(cases).map(([name, each]) => [`${group}-${name}`, [each]]);
  return { [group]: Object.values(cases), ...Object.fromEntries(single) };
}
