/** Renders the report as a self-contained HTML page, styled like that of `kelp bench placement`. */
import { escapeHtml } from "../../cli/placement-bench/chart.ts";
import { count } from "../../cli/placement-bench/figure.ts";
import { STYLE, section, table, tile } from "../../cli/placement-bench/html-report.ts";
import { ANOMALY_KINDS } from "./checker.ts";
import {
  type ChaosReport,
  exitCodeOf,
  formatSeconds,
  GRAY_WAIT_TARGET_MS,
  listWarnings,
  WAIT_TARGET_MS,
} from "./report.ts";
import { formatClock, timeline, waitsChart } from "./timeline.ts";

const OWN_STYLE = `
.tiles { margin-bottom: 1rem; }
h1 .good { color: var(--good); } h1 .poor { color: var(--poor); }
.timeline { padding: 0.9rem; overflow-x: auto; } .timeline svg { min-width: 1000px; }
.process { --tone: var(--poor); } .disk { --tone: var(--fair); }
.network { --tone: var(--bar); } .operator { --tone: var(--good); }
.fault { fill: var(--tone); } .shade { fill: var(--tone); opacity: 0.09; }
.healthy { fill: var(--good); opacity: 0.55; } .unhealthy { fill: var(--fair); opacity: 0.8; } .failed { fill: var(--poor); }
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
<p>Seed ${seed}, ${formatClock(endMs)} minutes. Every client operation was recorded and checked for linearizability.</p>
${listWarnings(report)
  .map((remark) => `<p class="late">${escapeHtml(remark)}</p>`)
  .join("\n")}
<dl class="tiles">
${tile("faults", count(faults.length))}
${tile("S3 operations", count(operations.s3))}
${tile("ZooKeeper operations", count(operations.znodes))}
${tile("failed or timed out", count(operations.unanswered))}
${tile("longest S3 write outage", formatSeconds(waitMs))}
${tile("time to HEALTH_OK after the last fault", formatSeconds(healMs))}
</dl>
</header>
<section>
<h2>Timeline</h2>
<p>Hover over a bar for details.</p>
<figure class="timeline">${timeline(report)}
<div class="key">
<span class="process"><i></i>process faults</span><span class="disk"><i></i>disk faults</span>
<span class="network"><i></i>network faults</span><span class="operator"><i></i>operator actions</span>
<span>line: median latency per second; dot: maximum latency; red mark: failed operations</span>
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
    0: ["good", "no anomalies"],
    1: ["poor", `anomalies on ${count(report.findings.length)} keys`],
    3: ["poor", "fault injection failed"],
    4: ["poor", "the cluster did not recover"],
  }[exitCodeOf(report)] as [string, string];
  return `<span class="${tone}">${text}</span>`;
}

function findingsSection({ findings, counts }: ChaosReport): string {
  const tiles = ANOMALY_KINDS.map((kind) => tile(kind, count(counts[kind])));
  const details = findings.map(({ kind, store, key, atMs, explanation }) => {
    const title = `${kind}: ${store} ${key} at ${formatClock(atMs)}`;
    return `<h3>${escapeHtml(title)}</h3><pre>${escapeHtml(explanation)}</pre>`;
  });
  return section(
    "Anomalies",
    "Keys whose history is not linearizable, classified by the first invalid response. An operation without a response is allowed to succeed or fail.",
    `<dl class="tiles">${tiles.join("")}</dl>${details.join("\n")}`,
  );
}

function waitsSection(report: ChaosReport): string {
  return section(
    "Write availability",
    `The longest time from a client's first failed request to its next successful write, for faults injected into a healthy cluster. Dots show S3 and rings show ZooKeeper. The target is ${formatSeconds(WAIT_TARGET_MS)} for the failure of one process, disk or host, and ${formatSeconds(GRAY_WAIT_TARGET_MS)} for a gray failure.`,
    `<figure class="single">${waitsChart(report)}</figure>`,
  );
}

function faultsSection({ faults, failures }: ChaosReport): string {
  const rows = faults.map(({ text, note, failure, isAlone, startMs, s3WaitMs, znodeWaitMs }) => [
    `${formatClock(startMs)}  ${text}${note === undefined ? "" : ` (${note})`}${failure === undefined ? "" : ": injection failed"}`,
    isAlone ? "" : "yes",
    formatSeconds(s3WaitMs),
    formatSeconds(znodeWaitMs),
  ]);
  const errors = Object.entries(failures).map(([what, times]) => [what, count(times)]);
  return section(
    "Faults",
    "Each fault with the longest client wait before the next one. An overlapping fault was injected without waiting for the cluster to recover.",
    table(["", "overlapping", "S3", "znodes"], rows) +
      (errors.length === 0 ? "" : table(["client error", "count"], errors)),
  );
}
