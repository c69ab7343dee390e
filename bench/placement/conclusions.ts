/** Ranks the schemes. A difference that another seed could reverse counts as a tie. */
import type { RandomBaseline } from "./balance.ts";
import { movementRatio, percent } from "./figure.ts";
import { mean, spread } from "./statistics.ts";

export interface Candidate {
  readonly name: string;
  readonly missingCount: number;
  readonly maxLoad: number;
  /** The replicas that each change moves; undefined if the scheme cannot represent the change. */
  readonly movedCounts: readonly (number | undefined)[];
  readonly lossWithThree?: number;
}

interface Experiment {
  readonly pgCount: number;
  readonly random: Pick<RandomBaseline, "loadStddev">;
  /** The replicas that each change must move. */
  readonly leastCounts: readonly number[];
}

/** Lower values are better. `noise` is the standard error. */
type Score = (candidate: Candidate) => { value: number; noise: number };

/** Covers the chance differences between the best of five equal schemes and the others. */
const TIE_STANDARD_ERRORS = 3;
/** The maximum of tens to thousands of normal variables varies by about 0.4 of their stddev. */
const MAX_LOAD_NOISE = 0.4;

export function drawConclusions(all: readonly Candidate[], experiment: Experiment): string[] {
  const { pgCount, random, leastCounts } = experiment;
  // A scheme must not win by storing less.
  const fewestMissing = Math.min(...all.map(({ missingCount }) => missingCount));
  const candidates = all.filter(({ missingCount }) => missingCount === fewestMissing);
  const changes = [...leastCounts.entries()].filter(
    ([at, least]) => least >= 1 && candidates.every((each) => each.movedCounts[at] !== undefined),
  );
  const balance: Score = ({ maxLoad }) => ({
    value: maxLoad,
    noise: MAX_LOAD_NOISE * random.loadStddev,
  });
  // The numbers of moved replicas and of fatal sets are treated as Poisson counts.
  const movement: Score = ({ movedCounts }) => {
    const errors = changes.map(([at, least]) => Math.sqrt(movedCounts[at] ?? 0) / least);
    const value = mean(changes.map(([at, least]) => Math.max((movedCounts[at] ?? 0) / least, 1)));
    return { value, noise: Math.hypot(...errors) / changes.length };
  };
  const loss: Score = ({ lossWithThree: value = 0 }) => ({
    value,
    noise: value / Math.sqrt(pgCount),
  });
  const lines = [`Best balance, by the fullest OSD: ${rank(candidates, balance, percent)}`];
  if (changes.length > 0) {
    lines.push(
      `Least movement: ${rank(candidates, movement, (value) => `${movementRatio(value, 1)}×`)}`,
    );
  }
  const ratios = all.flatMap(({ movedCounts }) =>
    leastCounts.map((least, at) => movementRatio(movedCounts[at], least)),
  );
  if (ratios.some((shown) => Number(shown) < 1)) {
    lines.push("Movement below 1.00 ranks as 1.00: an OSD had or got less than its fair share.");
  }
  if (candidates.every(({ lossWithThree }) => lossWithThree !== undefined)) {
    lines.push(`Least risk if 3 OSDs fail: ${rank(candidates, loss, percent)}`);
  }
  const unranked = all.filter((each) => !candidates.includes(each));
  if (unranked.length > 0)
    lines.push(`Not ranked because of unplaced replicas: ${listNames(unranked)}.`);
  return lines;
}

function rank(candidates: readonly Candidate[], score: Score, format: (value: number) => string) {
  const scores = candidates.map((each) => ({ name: each.name, ...score(each) }));
  const best = scores.reduce((left, right) => (right.value < left.value ? right : left));
  const winners = scores.filter(
    ({ value, noise }) => value - best.value <= TIE_STANDARD_ERRORS * Math.hypot(noise, best.noise),
  );
  const others = scores.filter((each) => !winners.includes(each));
  const range = (group: typeof scores): string =>
    [...new Set(spread(group.map(({ value }) => value)).map(format))].join("–");
  if (others.length === 0) return `all tie within noise (${range(winners)}).`;
  const tie = winners.length > 1 ? " tie" : "";
  return `${listNames(winners)}${tie} (${range(winners)}; others ${range(others)}).`;
}

function listNames(schemes: readonly { readonly name: string }[]): string {
  return schemes.map(({ name }) => name).join(", ");
}
