/** The report as one HTML page that needs nothing else, in the style of `kelp bench placement`. */
import { escapeHtml } from "../../cli/placement-bench/chart.ts";
import { count } from "../../cli/placement-bench/figure.ts";
import { section, table, tile } from "../../cli/placement-bench/page.ts";
import { STYLE } from "../../cli/placement-bench/page-style.ts";
import { FINDING_KINDS } from "./judge.ts";
import {
  type ChaosReport,
  exitCodeOf,
  GRAY_WAIT_TARGET_MS,
  remarksOn,
  secondsOf,
  WAIT_TARGET_MS,
} from "./report.ts";
import { clockOf, timeline, waitsChart } from "./timeline.ts";

const OWN_STYLE = `
.tiles { margin-bottom: 1rem; }
h1 .good { color: var(--good); } h1 .poor { color: var(--poor); }
.timeline { padding: 0.9rem; overflow-x: auto; } .timeline svg { min-width: 1000px; }
.process { --tone: var(--poor); } .disk { --tone: var(--fair); }
.network { --tone: var(--bar); } .operator { --tone: var(--good); }
.fault { fill: var(--tone); } .shade { fill: var(--tone); opacity: 0.09; }
.well { fill: var(--good); opacity: 0.55; } .unwell { fill: var(--fair); opacity: 0.8; } .failed { fill: var(--poor); }
.name { fill: var(--ink); } .title { fill: var(--ink); font-weight: 600; }
.median { fill: none; stroke: var(--ink); stroke-width: 1.3; } .slowest { fill: var(--ideal); }
.key { display: flex; flex-wrap: wrap; gap: 0.25rem 1.25rem; margin: 0.5rem 0 0; color: var(--soft); font-size: 0.82rem; }
.key i { display: inline-block; width: 0.8rem; height: 0.55rem; margin-right: 0.4rem; border-radius: 2px; background: var(--tone); }
.late { color: var(--poor); font-weight: 600; }
pre { overflow-x: auto; padding: 0.7rem 0.9rem; background: var(--card); border: 1px solid var(--line); border-radius: 8px; font-size: 0.78rem; }
`;

export function chaosPage(report: ChaosReport): string {
  const { seed, endMs, operations, healMs, faults } = report;
  const waitMs = Math.max(0, ...report.kinds.map((kind) => kind.s3WaitMs ?? 0));
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Chaos: seed ${seed}</title>
<style>${STYLE}${OWN_STYLE}</style>
</head>
<body>
<header>
<h1>Chaos: ${verdict(report)}</h1>
<p>Seed ${seed}, ${clockOf(endMs)} minutes. Every answer that a client got was held against all that was asked before.</p>
${remarksOn(report)
  .map((remark) => `<p class="late">${escapeHtml(remark)}</p>`)
  .join("\n")}
<dl class="tiles">
${tile("faults", count(faults.length))}
${tile("operations on S3", count(operations.s3))}
${tile("operations on znodes", count(operations.znodes))}
${tile("without an answer", count(operations.unanswered))}
${tile("longest wait for a write, S3", secondsOf(waitMs))}
${tile("HEALTH_OK after the last fault", secondsOf(healMs))}
</dl>
</header>
<section>
<h2>Time line</h2>
<p>Point at a bar to see what it is.</p>
<figure class="timeline">${timeline(report)}
<div class="key">
<span class="process"><i></i>processes</span><span class="disk"><i></i>disks</span>
<span class="network"><i></i>networks</span><span class="operator"><i></i>operators</span>
<span>line: how long the median operation of a second took; dot: the slowest one; red below the bars: operations without an answer</span>
</div></figure>
</section>
${findingsSection(report)}
${waitsSection(report)}
${faultsSection(report)}
</body>
</html>
`;
}

function verdict(report: ChaosReport): string {
  const [tone, text] = {
    0: ["good", "nothing was lost"],
    1: ["poor", `${count(report.findings.length)} answers cannot be true`],
    3: ["poor", "not all harm could be done"],
    4: ["poor", "it did not get well"],
  }[exitCodeOf(report)] as [string, string];
  return `<span class="${tone}">${text}</span>`;
}

function findingsSection({ findings, counts }: ChaosReport): string {
  const tiles = FINDING_KINDS.map((kind) => tile(kind, count(counts[kind])));
  const details = findings.map(({ kind, store, key, atMs, explanation }) => {
    const title = `${kind}: ${store} ${key} at ${clockOf(atMs)}`;
    return `<h3>${escapeHtml(title)}</h3><pre>${escapeHtml(explanation)}</pre>`;
  });
  return section(
    "What cannot be true",
    "Keys whose history is not linearizable, by the first answer that no order of what was asked explains. Whatever had no answer may have happened or not; nothing else is in doubt.",
    `<dl class="tiles">${tiles.join("")}</dl>${details.join("\n")}`,
  );
}

function waitsSection(report: ChaosReport): string {
  return section(
    "How long clients waited",
    `From the first request that hung until something was written, however often it had to be asked for: the longest wait after a fault that came alone. The dot is S3, the ring znodes; the target of ${secondsOf(WAIT_TARGET_MS)} is for a single process, disk or host, and ${secondsOf(GRAY_WAIT_TARGET_MS)} for a gray failure.`,
    `<figure class="single">${waitsChart(report)}</figure>`,
  );
}

function faultsSection({ faults, failures }: ChaosReport): string {
  const rows = faults.map(({ text, note, failure, isAlone, startMs, s3WaitMs, znodeWaitMs }) => [
    `${clockOf(startMs)}  ${text}${note === undefined ? "" : ` (${note})`}${failure === undefined ? "" : ": could not be done"}`,
    isAlone ? "" : "yes",
    secondsOf(s3WaitMs),
    secondsOf(znodeWaitMs),
  ]);
  const errors = Object.entries(failures).map(([what, times]) => [what, count(times)]);
  return section(
    "Every fault",
    "With the longest wait until the next one. One that came on top did not wait for the cluster to be well again.",
    table(["", "on top", "S3", "znodes"], rows) +
      (errors.length === 0
        ? ""
        : table(["what clients heard instead of an answer", "times"], errors)),
  );
}
