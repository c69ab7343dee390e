const MAX_CAUSE_DEPTH = 8;

/** Recognizes ENOSPC and EDQUOT, by Node's error code or by the text of LevelDB's message. */
export function isDiskFull(error: unknown): boolean {
  let current = error;
  for (let depth = 0; depth < MAX_CAUSE_DEPTH && current instanceof Error; depth++) {
    if ("code" in current && (current.code === "ENOSPC" || current.code === "EDQUOT")) return true;
    if (/No space left on device|Disk quota exceeded/i.test(current.message)) return true;
    current = current.cause;
  }
  return false;
}
