/** Formats the commands that resume, undo or narrow a restore. */
import { formatInstant } from "../../admin/view/history.ts";
import { sanitize, shellQuote } from "../../cluster/base/format.ts";

/** The command has an absolute time and selects the same cluster, so that it can be run later. */
export function formatRestoreCommand(
  words: readonly string[],
  options: Record<string, string | number | boolean | undefined>,
  flags: { at?: number; dir?: string | undefined; coordinator?: string; keyFile?: string },
): string {
  const { dir, coordinator, keyFile } = flags;
  const at = flags.at === undefined ? undefined : formatInstant(flags.at);
  const rest = Object.entries<unknown>({ at, ...options, dir, coordinator, "key-file": keyFile })
    .filter(([, value]) => value)
    .flatMap(([name, value]) => (value === true ? `--${name}` : [`--${name}`, `${value}`]));
  return `  ${sanitize(["kelp", ...words, ...rest].map(shellQuote).join(" "))}\n`;
}
