import { type Prng, randomChance, randomPick } from "../../cluster/base/prng.ts";

const MIN_HOSTS = 3;

/**
 * Draws the next step of a series of kills and additions, given the host of each running OSD.
 * Returns an OSD whose loss leaves three hosts, or undefined if an OSD should be added instead.
 */
export function drawVictim<Osd>(prng: Prng, hosts: ReadonlyMap<Osd, string>): Osd | undefined {
  const candidates = [...hosts.keys()].filter((victim) => {
    const remaining = [...hosts].flatMap(([osd, host]) => (osd === victim ? [] : host));
    return new Set(remaining).size >= MIN_HOSTS;
  });
  return candidates.length > 0 && randomChance(prng, 0.6)
    ? randomPick(prng, candidates)
    : undefined;
}
