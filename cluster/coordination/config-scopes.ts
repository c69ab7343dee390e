/**
 * The scopes of the central configuration: "global", a daemon type ("osd") or one daemon ("osd.3").
 * The most specific scope wins. The dashboard bundles this module, so it must not depend on Node.
 */

export const GLOBAL = "global";

export interface CentralEntry {
  readonly who: string;
  readonly name: string;
  readonly text: string;
}

export interface EffectiveSetting {
  readonly name: string;
  /** Formatted value, or "" if the setting is unset. */
  readonly value: string;
  /** "default", or the scope in which the value was set. */
  readonly source: string;
}

/** Returns the scopes that apply to `who`, least specific first: global, daemon type, daemon. */
export function scopesFor(who: string): string[] {
  if (who === GLOBAL) return [GLOBAL];
  const kind = daemonTypeOf(who);
  return kind === who ? [GLOBAL, kind] : [GLOBAL, kind, who];
}

export function daemonTypeOf(who: string): string {
  return who.split(".", 1)[0] ?? "";
}

export function resolveSetting(
  { name, default: defaultText }: { readonly name: string; readonly default: string },
  entries: readonly CentralEntry[],
  who: string,
): EffectiveSetting {
  for (const source of scopesFor(who).toReversed()) {
    const found = entries.find((entry) => entry.name === name && entry.who === source);
    if (found !== undefined) return { name, value: found.text, source };
  }
  return { name, value: defaultText, source: "default" };
}

/** Returns the more specific entries that override a value set for `who`. */
export function findOverrides(
  entries: readonly CentralEntry[],
  { who, name }: Pick<CentralEntry, "who" | "name">,
): CentralEntry[] {
  return entries.filter((entry) => {
    const scopes = scopesFor(entry.who);
    return entry.name === name && entry.who !== who && scopes.includes(who);
  });
}

export const POOL_DELETE_SETTING = "pool-delete-allowed";
/** The admin API and the dashboard can change only these settings (invariant A5). */
export const API_SETTINGS = [
  "access-log",
  "access-log-size-max",
  "autoscaler",
  "autoscaler-pg-size-min",
  "backfills-max",
  "background-share",
  "balancer",
  "balancer-interval",
  "lease-time",
  "max-misplaced-ratio",
  "recoveries-max",
  "slow-operation",
  "swift",
  "website-domain",
];
