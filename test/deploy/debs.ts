/** Builds .deb packages of this checkout for upgrade tests. */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { RELEASE } from "../../cluster/map/build.ts";
import { buildDeb, buildTarball, stageRelease } from "../../deploy/package/packages.ts";

/** Returns the path of one uncompressed package for each version. They differ in nothing else. */
export function buildDebs(directory: string, versions: readonly string[]): string[] {
  const release = join(directory, "release");
  stageRelease(buildTarball(directory), release);
  const debs = versions.map((version) => {
    for (const file of ["package.json", "dist/cluster/map/build.js"]) {
      const text = readFileSync(file, "utf8").replace(`"${RELEASE}"`, `"${version}"`);
      writeFileSync(join(release, file), text);
    }
    return buildDeb(release, directory, "none");
  });
  rmSync(release, { recursive: true });
  return debs;
}
