import type { OsdLoad } from "../../../bench/placement/compare.ts";
import { formatPercent } from "../../../cluster/base/format.ts";
import type { Tone } from "../../ui/layout.tsx";

export const LOAD_BANDS: readonly { max: number; tone: Tone; label: string }[] = [
  { max: 0.95, tone: "moving", label: "under 95%" },
  { max: 1.05, tone: "good", label: "95 to 105%" },
  { max: 1.2, tone: "warning", label: "up to 120%" },
  { max: Number.POSITIVE_INFINITY, tone: "bad", label: "more" },
];

export function toneOfLoad(load: number): Tone {
  return LOAD_BANDS.find(({ max }) => load <= max)?.tone ?? "bad";
}

/** With more bars than this, gaps between them would be thinner than a pixel. */
const MAX_SEPARATE_BARS = 40;

/** One bar per OSD, above or below the fair share. Loads beyond 1 ± `span` are cut off. */
export function LoadChart({ loads, span }: { loads: readonly OsdLoad[]; span: number }) {
  const gap = loads.length > MAX_SEPARATE_BARS ? 0 : 0.1;
  const paths = new Map<Tone, string>();
  for (const [index, { load }] of loads.entries()) {
    const bar = `M${index + gap} 0V${((1 - load) / span).toFixed(3)}H${index + 1 - gap}V0Z`;
    paths.set(toneOfLoad(load), (paths.get(toneOfLoad(load)) ?? "") + bar);
  }
  const [lowest, highest] = [loads.at(-1), loads[0]].map((each) => formatPercent(each?.load ?? 1));
  return (
    <svg
      class="placement-chart"
      viewBox={`0 -1 ${loads.length} 2`}
      preserveAspectRatio="none"
      role="img"
      aria-label={`OSD loads from ${lowest} to ${highest}`}
    >
      {[...paths].map(([tone, path]) => (
        <path key={tone} class={tone} d={path} />
      ))}
      <line x2={loads.length} />
    </svg>
  );
}
