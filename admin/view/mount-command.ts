/** The shell commands that mount a file system. */
import { DEFAULT_NFS_PORT } from "../../fs/nfs/port.ts";

export const PLATFORMS = ["linux", "macos"] as const;
export type Platform = (typeof PLATFORMS)[number];

/** Splits `host:port`. Returns undefined unless the host is safe to paste into a shell. */
export function splitServerAddress(address: string): { host: string; port: number } | undefined {
  const [, host, port] = /^(\[[\da-fA-F:.]+\]|\w[\w.-]*):([1-9]\d{0,4})$/.exec(address) ?? [];
  return host === undefined || Number(port) > 65_535 ? undefined : { host, port: Number(port) };
}

/**
 * Quotes none of its arguments for the shell, except an IPv6 host. `name` must be a valid file
 * system name, the host must have passed `splitServerAddress`, and `directory` must already be
 * quoted.
 */
export function formatMountCommand(
  name: string,
  { host, port }: { readonly host: string; readonly port: number },
  platform: Platform,
  directory = `./${name}`,
): string {
  // Mount with nosuid and nodev, because root on any permitted host can claim any user, and so
  // create setuid programs.
  const options = [...listOptions(platform, port), "nosuid", "nodev"].join();
  const source = host.startsWith("[") ? `'${host}:/${name}'` : `${host}:/${name}`;
  return `sudo mount -t nfs -o ${options} ${source} ${directory}`;
}

/** Linux negotiates version 4.1 or 4.2. macOS uses version 3, for which there is no lock manager. */
function listOptions(platform: Platform, port: number): string[] {
  if (platform === "linux") return port === DEFAULT_NFS_PORT ? [] : [`port=${port}`];
  return ["vers=3", "tcp", "resvport", "locallocks", `port=${port}`, `mountport=${port}`];
}
