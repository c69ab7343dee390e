import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";

/** Total size of the files below a directory, without OSD journals, whose size is fixed. */
export function directoryBytes(directory: string): number {
  return listEntries(directory).reduce((sum, entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return sum + directoryBytes(path);
    if (entry.name === "journal") return sum;
    // A compaction may have removed the file since the listing.
    return sum + (statSync(path, { throwIfNoEntry: false })?.size ?? 0);
  }, 0);
}

/** The cleaner may have removed the directory since its parent was listed. */
function listEntries(directory: string) {
  try {
    return readdirSync(directory, { withFileTypes: true });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT" && directory.includes("/partitions/"))
      return [];
    throw error;
  }
}
