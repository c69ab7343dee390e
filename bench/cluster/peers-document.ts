/** Renders docs/reference/benchmarks.md from the results of `npm run bench -- peers`. */

import { figure } from "../../cli/placement-bench/figure.ts";
import type { Comparison } from "../support/comparison.ts";
import { type Machine, machineLine } from "../support/report.ts";

export interface PeersReport {
  /** ISO date, such as "2026-12-24". */
  readonly date: string;
  /** Kelp's version. */
  readonly version: string;
  readonly machine: Machine;
  readonly sections: readonly PeerSection[];
}

export interface PeerSection {
  readonly peer: string;
  readonly packages: readonly string[];
  /** Version of the first package, if installed. */
  readonly version: string | undefined;
  /** Description of the test setup. */
  readonly setUp: string;
  /** Empty if the peer is not installed. */
  readonly comparisons: readonly Comparison[];
}

export function peersDocument({ date, version, machine, sections }: PeersReport): string {
  const packages = sections.flatMap((section) => section.packages).join(" ");
  const versions = sections.flatMap((section) =>
    section.version === undefined
      ? []
      : [`| ${section.peer} | Debian's ${section.packages[0]} ${section.version} |`],
  );
  return `# Benchmarks

Kelp compared with the systems whose protocols it implements. To reproduce the results and regenerate this page:

\`\`\`sh
apt-get install --no-install-recommends ${packages}
npm run bench -- peers
\`\`\`

| | |
|---|---|
| date | ${date} |
| machine | ${machineLine(machine)} |
| Kelp | ${version} |
${versions.join("\n")}

Servers and clients shared one machine, and the two systems were measured in alternating rounds of a few seconds. Absolute figures
depend on the machine, so compare the ratios. **A ratio above 1 means that Kelp did better, and below 1 that it did worse.**
Figures are medians over the rounds, with the minimum and maximum in parentheses.

${sections.map(sectionText).join("\n")}
## Other benchmarks

\`npm run bench -- --list\` lists the component benchmarks. See [bench/README.md](../../bench/README.md).
`;
}

function sectionText({ peer, setUp, comparisons }: PeerSection): string {
  const title = `## ${peer}\n\n`;
  if (comparisons.length === 0) return `${title}Not measured: it was not installed.\n`;
  const rows = comparisons.map(({ what, unit, kelp, peer: other, ratio }) => {
    const [min, max] = ratio.spread.map(figure);
    const sides = [kelp, other].map(({ median }) => withUnit(median, unit));
    return `| ${what} | ${sides.join(" | ")} | **${figure(ratio.median)}** (${min}–${max}) |`;
  });
  const head = `| | Kelp | ${peer} | ratio |\n|---|--:|--:|--:|`;
  return `${title}${setUp}\n\n${head}\n${rows.join("\n")}\n`;
}

function withUnit(value: number, unit: string): string {
  return unit.startsWith("/") ? `${figure(value)}${unit}` : `${figure(value)} ${unit}`;
}
