/** `npm run package -- [--out DIR]`: builds the packages and their checksums. */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { parseArgs } from "node:util";
import { buildArchive, buildDeb, buildTarball, stageRelease } from "./packages.ts";

const staging = mkdtempSync(join(tmpdir(), "kelp-package-"));
try {
  const { out } = parseArgs({ options: { out: { type: "string", default: "packages" } } }).values;
  let checksums = "";
  const record = (path: string): string => {
    const digest = createHash("sha256").update(readFileSync(path)).digest("hex");
    checksums += `${digest}  ${basename(path)}\n`;
    writeFileSync(join(out, "SHA256SUMS"), checksums);
    process.stdout.write(`${path}\n`);
    return path;
  };
  mkdirSync(out, { recursive: true });
  const release = join(staging, "release");
  stageRelease(record(buildTarball(out)), release);
  record(buildArchive(release, out));
  if (existsSync("/usr/bin/dpkg-deb")) record(buildDeb(release, out));
  else process.stderr.write("skipped the .deb, because dpkg-deb is not installed\n");
} catch (error) {
  process.stderr.write(`cannot build the packages: ${(error as Error).message}\n`);
  process.exitCode = 1;
} finally {
  rmSync(staging, { recursive: true });
}
