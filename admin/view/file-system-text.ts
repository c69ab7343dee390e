/** The texts about a file system's conversion that the CLI and the dashboard share. */
import { formatBytes } from "../../cluster/base/format.ts";
import type { FileSystemEntry } from "./file-system-schemas.ts";

/** A conversion advances only while a server has the file system. */
export function formatFileSystemState({ state, convertedPercent }: FileSystemEntry): string {
  if (state !== "active" || convertedPercent === undefined) return state;
  return `converting ${convertedPercent}%`;
}

export function listErasureCoded({ erasureCoded = [] }: FileSystemEntry): string[] {
  return erasureCoded.map(
    ({ pool, profile, bytes }) => `${formatBytes(bytes)} in ${pool} (${profile})`,
  );
}
