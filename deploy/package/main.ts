/** `npm run package -- [--out DIR] [--node DIR] [--base IMAGE] [--release]`: see RELEASING.md. */
import { createHash } from "node:crypto";
import {
  appendFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { parseArgs } from "node:util";
import { describeEndOfLife } from "../../cluster/runtime/node-support.ts";
import { LICENSES, SBOM } from "./notices.ts";
import * as packages from "./packages.ts";
import { NODE_VERSION } from "./runtime.ts";
import { succeeds } from "./system.ts";

const CHECKSUMS = "SHA256SUMS";
const OPTIONS = {
  out: { type: "string" },
  node: { type: "string" },
  base: { type: "string", default: `node:${NODE_VERSION}-slim` },
  release: { type: "boolean" },
} as const;

const staging = mkdtempSync(join(tmpdir(), "kelp-package-"));
try {
  const { values } = parseArgs({ options: OPTIONS });
  const { out = "packages", base } = values;
  const warning = describeEndOfLife(NODE_VERSION, Date.now());
  if (warning !== undefined) throw new Error(`${warning}; update deploy/package/node-version`);
  const version = packages.readBuiltVersion();
  if (values.release && version.includes("-dev."))
    throw new Error(`${version} is not a release; check out its tag, without changes`);
  if (values.release && !existsSync(".git"))
    throw new Error("cannot check these sources for changes; build a release in a clone");

  // Each file is moved to `out` when it is complete, and the checksums after all others.
  const partial = join(out, ".kelp-partial");
  const record = (path: string): string => {
    const digest = createHash("sha256").update(readFileSync(path)).digest("hex");
    appendFileSync(join(partial, CHECKSUMS), `${digest}  ${basename(path)}\n`);
    const target = join(out, basename(path));
    renameSync(path, target);
    process.stdout.write(`${target}\n`);
    return target;
  };
  const skip = (name: string, reason: string): void => {
    if (values.release) throw new Error(`a release needs ${name}: ${reason}`);
    process.stderr.write(`skipped ${name}: ${reason}\n`);
  };
  // The default folder holds only the latest build, so that kelp_*.deb names one file.
  const stale = values.out === undefined ? [out] : [partial, join(out, CHECKSUMS)];
  for (const path of stale) rmSync(path, { recursive: true, force: true });
  mkdirSync(partial, { recursive: true });
  const release = join(staging, "src");
  packages.stageRelease(record(packages.buildTarball(partial)), release, values.node);
  record(packages.buildArchive(release, partial));
  record(packages.buildChart(release, partial));
  for (const name of [SBOM, LICENSES]) {
    cpSync(join(release, "dist", name), join(partial, name));
    record(join(partial, name));
  }
  if (succeeds("dpkg-deb", "--version")) record(packages.buildDeb(release, partial));
  else skip("the .deb", "dpkg-deb is not installed");
  try {
    record(packages.buildImage(staging, partial, base));
  } catch (error) {
    skip("the image", (error as Error).message.trim());
  }
  renameSync(join(partial, CHECKSUMS), join(out, CHECKSUMS));
  rmSync(partial, { recursive: true });
} catch (error) {
  process.stderr.write(`cannot build the packages: ${(error as Error).message}\n`);
  process.exitCode = 1;
} finally {
  rmSync(staging, { recursive: true });
}
