/** Text about NFS clients that the CLI and the dashboard share. */
import { formatCount, formatQuantity } from "../../cluster/base/format.ts";
import type { FileSystemEntry, NfsClientList } from "./file-system-schemas.ts";

export type LockRow = ReturnType<typeof listLockRows>[number];

/** Sorted by file, so that the holders of one file are adjacent. */
export function listLockRows({ clients }: NfsClientList) {
  const rows = clients.flatMap((client) =>
    client.locks.map(({ fileSystem, inode, path, type, start, end }) => ({
      client,
      type,
      file: path === undefined ? `${fileSystem}, inode ${inode}` : `${fileSystem}:${path}`,
      bytes: start === "0" && end === undefined ? "all" : `${start}-${end ?? "end"}`,
    })),
  );
  return rows.sort((left, right) => left.file.localeCompare(right.file));
}

/** Returns a sentence for each thing that the listing leaves out. */
export function describeOmissions({ clients, total }: NfsClientList): string[] {
  const locks = clients.flatMap((client) => client.locks);
  const lockCount = clients.reduce((sum, client) => sum + client.lockCount, 0);
  const describe = (shown: number, all: number, noun: string) =>
    shown < all ? [`Showing ${formatCount(shown)} of ${formatQuantity(all, noun)}.`] : [];
  const notes = [
    ...describe(clients.length, total, "client"),
    ...describe(locks.length, lockCount, "lock"),
  ];
  if (locks.some(({ path }) => path === undefined))
    notes.push("To get the path of an inode, run find DIRECTORY -inum NUMBER on a client.");
  return notes;
}

export function listAllowedClients({ clients, grants }: FileSystemEntry): string[] {
  return [...clients, ...grants.map(({ host, addresses }) => `${host} (${addresses.join(" ")})`)];
}
