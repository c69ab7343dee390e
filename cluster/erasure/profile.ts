/** An object is stored as k data and m parity fragments. Any k of them suffice to read it. */
export interface ErasureProfile {
  readonly k: number;
  readonly m: number;
}

export const MAX_DATA_FRAGMENTS = 16;
export const MAX_PARITY_FRAGMENTS = 8;
/** The valid profiles, for error messages. */
export const PROFILE_SYNTAX = `K+M with 2 to ${MAX_DATA_FRAGMENTS} data and 1 to ${MAX_PARITY_FRAGMENTS} parity fragments, such as 4+2`;

export function isValidProfile({ k, m }: ErasureProfile): boolean {
  return k >= 2 && k <= MAX_DATA_FRAGMENTS && m >= 1 && m <= MAX_PARITY_FRAGMENTS;
}

export function formatProfile({ k, m }: ErasureProfile): string {
  return `${k}+${m}`;
}

/** Returns undefined unless the text is a valid profile, such as "4+2". */
export function parseProfile(text: string): ErasureProfile | undefined {
  const [, k, m] = /^(\d{1,2})\+(\d)$/.exec(text) ?? [];
  const profile = { k: Number(k), m: Number(m) };
  return isValidProfile(profile) ? profile : undefined;
}
