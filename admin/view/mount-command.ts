/** The shell commands that mount a file system. */

export const PLATFORMS = ["linux", "macos"] as const;
export type Platform = (typeof PLATFORMS)[number];

/**
 * The server has no lock manager, so locks must stay on the client. Linux defaults to resvport, and
 * would wait 60 s instead of 5 s for a reply from a host that has lost power.
 */
const PLATFORM_OPTIONS = { linux: "proto=tcp,timeo=50,nolock", macos: "tcp,resvport,locallocks" };

/** Splits `host:port`. Returns undefined unless the host is safe to paste into a shell. */
export function splitServerAddress(address: string): { host: string; port: number } | undefined {
  const [, host, port] = /^(\[[\da-fA-F:.]+\]|\w[\w.-]*):([1-9]\d{0,4})$/.exec(address) ?? [];
  return host === undefined || Number(port) > 65_535 ? undefined : { host, port: Number(port) };
}

/** `directory` must already be quoted for the shell. */
export function formatMountCommand(
  name: string,
  { host, port }: { readonly host: string; readonly port: number },
  platform: Platform,
  directory = `./${name}`,
): string {
  // Root on any permitted host can claim any user, and so create setuid programs.
  const options = `vers=3,${PLATFORM_OPTIONS[platform]},port=${port},mountport=${port},nosuid,nodev`;
  if (!host.startsWith("[")) return `sudo mount -t nfs -o ${options} ${host}:/${name} ${directory}`;
  return `sudo mount -t nfs -o ${options.replace("=tcp", "=tcp6")} '${host}:/${name}' ${directory}`;
}
