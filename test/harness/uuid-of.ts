/** A deterministic store UUID for an OSD id. */
export function uuidOf(osd: number): string {
  return `00000000-0000-4000-8000-${osd.toString(16).padStart(12, "0")}`;
}
