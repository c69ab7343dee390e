import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";

/** Total size of the files below a directory, without OSD journals, whose size is fixed. */
export function directoryBytes(directory: string): number {
  return readdirSync(directory, { withFileTypes: true }).reduce((sum, entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return sum + directoryBytes(path);
    if (entry.name === "journal") return sum;
    // A compaction may have removed the file since the listing.
    return sum + (statSync(path, { throwIfNoEntry: false })?.size ?? 0);
  }, 0);
}
