import { spawnSync } from "node:child_process";

/** Returns undefined if the package is not installed or the system has no dpkg. */
export function debianVersion(name: string): string | undefined {
  const { stdout } = spawnSync("dpkg-query", ["--status", name], { encoding: "utf8" });
  if (!/^Status: \w+ ok installed$/m.test(stdout ?? "")) return undefined;
  return /^Version: (.+)$/m.exec(stdout)?.[1];
}
