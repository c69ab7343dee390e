/** Builds .deb packages of this checkout for upgrade tests. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { RELEASE } from "../../cluster/map/build.ts";
import { buildDeb, buildTarball, stageRelease } from "../../deploy/package/packages.ts";
import { patchRelease } from "../harness/next-build.ts";

/** Returns the path of one uncompressed package for each version. They differ in nothing else. */
export function buildDebs(directory: string, versions: readonly string[]): string[] {
  const release = join(directory, "release");
  stageRelease(buildTarball(directory), release);
  const debs = versions.map((version, index) => {
    patchRelease(release, versions[index - 1] ?? RELEASE, version);
    return buildDeb(release, directory, "none");
  });
  rmSync(release, { recursive: true });
  return debs;
}
