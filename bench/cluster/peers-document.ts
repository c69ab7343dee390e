/** docs/benchmarks.md, made of what `npm run bench -- peers` measured. */

import { figure } from "../../cli/placement-bench/figure.ts";
import type { Comparison } from "../support/comparison.ts";
import { type Machine, machineLine } from "../support/report.ts";

export interface PeersReport {
  /** "2026-12-24" */
  readonly date: string;
  /** Kelp's own. */
  readonly version: string;
  readonly machine: Machine;
  readonly sections: readonly PeerSection[];
}

export interface PeerSection {
  readonly peer: string;
  readonly packages: readonly string[];
  /** Of the first package, if it is installed. */
  readonly version: string | undefined;
  /** How the two were run, for the reader. */
  readonly setUp: string;
  /** None if it is not installed. */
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

Kelp beside the programs that it can stand in for. One command measured all of this and wrote this page:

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

Everything ran on this one machine, the client included, and the two sides took turns of some seconds. Their figures depend on the
machine, and on what else it had to do; what compares them is the last column: **how many times as good Kelp was in the same turn. Where
that is below 1, the other was better.** All are medians of the turns; brackets have the least and the greatest.

${sections.map(sectionText).join("\n")}
## Other benches

Kelp's parts have benches of their own, with targets: \`npm run bench -- --list\`, and [how to use them](../bench/README.md).
`;
}

function sectionText({ peer, setUp, comparisons }: PeerSection): string {
  const title = `## ${peer}\n\n`;
  if (comparisons.length === 0) return `${title}Not measured: it was not installed.\n`;
  const rows = comparisons.map(({ what, unit, kelp, peer: other, times }) => {
    const [least, most] = times.spread.map(figure);
    const sides = [kelp, other].map(({ median }) => withUnit(median, unit));
    return `| ${what} | ${sides.join(" | ")} | **${figure(times.median)}** (${least}–${most}) |`;
  });
  const head = `| | Kelp | ${peer} | times as good |\n|---|--:|--:|--:|`;
  return `${title}${setUp}\n\n${head}\n${rows.join("\n")}\n`;
}

function withUnit(value: number, unit: string): string {
  return unit.startsWith("/") ? `${figure(value)}${unit}` : `${figure(value)} ${unit}`;
}
