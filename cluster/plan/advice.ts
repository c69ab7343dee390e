/** Decides whether the recommended layout is enough of an improvement to tell the owner about it. */
import { formatLayout, hasSameCoding, type Survival } from "./layout.ts";
import type { Option, Plan } from "./plan.ts";
import { formatTolerance } from "./plan-text.ts";

const MIN_ADVISED_GAIN = 1.2;

/** Returns a sentence without a final period, or undefined if the current layout still fits. */
export function adviseLayout({ options }: Plan): string | undefined {
  const current = options.find(({ isCurrent }) => isCurrent);
  const best = options.find(({ isRecommended }) => isRecommended);
  if (current === undefined || best === undefined) return undefined;
  // The controller adds replicas by itself, but does not spread fragments if that costs much space.
  const isSpread = hasSameCoding(current.layout, best.layout);
  if (isSpread && best.layout.k === 1) return undefined;
  const [stronger, weaker] = [findAdvantage(best, current), findAdvantage(current, best)];
  const gain = best.usableBytes / current.usableBytes;
  if (stronger === undefined && gain < MIN_ADVISED_GAIN) return undefined;
  const describe = (kind: keyof Survival) => {
    const after = formatTolerance(best.survival[kind]);
    const before = formatTolerance(current.survival[kind]);
    return `${kind} would survive the loss of ${after} (now ${before})`;
  };
  const percent = Math.round(100 * Math.abs(gain - 1));
  const space = `objects and files would have ${percent}% ${gain < 1 ? "less" : "more"} space`;
  const benefit = stronger ? describe(stronger) : space;
  const costs = [
    ...(weaker && weaker !== stronger ? [describe(weaker)] : []),
    ...(gain < 1 && percent > 0 ? [space] : []),
  ];
  const cost = costs.length > 0 ? `, but ${costs.join(", and ")}` : "";
  const change = isSpread ? "on more hosts" : `instead of ${formatLayout(current.layout)}`;
  return `With ${formatLayout(best.layout)} ${change}, ${benefit}${cost}`;
}

/** Returns what survives more failed hosts or disks with `option` than with `other`. */
function findAdvantage({ survival }: Option, other: Option): keyof Survival | undefined {
  return (["data", "writes"] as const).find(
    (kind) =>
      survival[kind].hosts > other.survival[kind].hosts ||
      survival[kind].disks > other.survival[kind].disks,
  );
}
