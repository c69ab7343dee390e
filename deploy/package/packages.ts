/**
 * Builds Kelp's packages from a built checkout, which must be the working directory. Nothing is
 * downloaded: the archive and the .deb bundle the checkout's dependencies and the running Node.
 */
import { execFileSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";

const PLATFORM = `linux-${process.arch}`;
/** Files of dependencies that are not loaded at run time. */
const UNUSED_FILE = /^\/(?:docs|test|node_modules)$|\.(?:map|ts|cts|mts|c|cc|h)$/;

function run(file: string, ...args: string[]): string {
  return execFileSync(file, args, { encoding: "utf8" }).trim();
}

function readVersion(directory: string): string {
  return JSON.parse(readFileSync(join(directory, "package.json"), "utf8")).version;
}

/** Returns the path of the npm tarball. */
export function buildTarball(out: string): string {
  run("npm", "pack", "--ignore-scripts", "--loglevel=error", "--pack-destination", out);
  return join(out, `kelp-${readVersion(".")}.tgz`);
}

/** Fills the directory `release` with the tarball's files, their dependencies and Node. */
export function stageRelease(tarball: string, release: string): void {
  const license = findNodeLicense();
  mkdirSync(release);
  run("tar", "-xzf", tarball, "-C", release, "--strip-components=1");
  copyDependencies(release);
  cpSync(process.execPath, join(release, "libexec/node"));
  cpSync(license, join(release, "LICENSE.node"));
  cpSync("deploy/package/kelp", join(release, "bin/kelp"));
  cpSync("deploy/package/install", join(release, "install"));
  run("chmod", "-R", "u=rwX,go=rX", release);
}

/** Throws unless the running Node can be redistributed as a single file. */
function findNodeLicense(): string {
  const advice = "run this on Linux, with an official Node.js binary";
  const isShared = Object.entries(process.config.variables).some(
    ([name, value]) => name.startsWith("node_shared") && value === true,
  );
  if (isShared || process.platform !== "linux")
    throw new Error(`${process.execPath} is not a self-contained Linux program; ${advice}`);
  const prefix = dirname(dirname(process.execPath));
  const paths = ["LICENSE", "share/doc/nodejs/LICENSE"].map((name) => join(prefix, name));
  const license = paths.find(existsSync);
  if (license !== undefined) return license;
  throw new Error(`Node's license is not at ${paths.join(" or ")}; ${advice}`);
}

function copyDependencies(release: string): void {
  const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8"));
  for (const [path, { dev, version }] of Object.entries<Record<string, unknown>>(packages)) {
    if (path === "" || dev) continue;
    if (readVersion(path) !== version) throw new Error(`${path} is not ${version}; run npm ci`);
    const filter = (file: string) =>
      file.includes("/prebuilds/")
        ? file.includes(PLATFORM)
        : !UNUSED_FILE.test(file.slice(path.length));
    cpSync(path, join(release, path), { recursive: true, filter });
  }
}

/** Returns the path of the self-contained archive. */
export function buildArchive(release: string, out: string): string {
  const name = `kelp-${readVersion(release)}-${PLATFORM}`;
  const path = join(out, `${name}.tar.gz`);
  const options = ["--sort=name", "--owner=0", "--group=0", `--transform=s/^[.]/${name}/`];
  run("tar", "-czf", path, ...options, "-C", release, ".");
  return path;
}

/** Returns the path of the .deb. `compression` is a value for the -Z option of dpkg-deb. */
export function buildDeb(release: string, out: string, compression = "gzip"): string {
  // Debian sorts a version with "~" before the release, as SemVer does with "-".
  const version = readVersion(release).replaceAll("-", "~");
  const architecture = run("dpkg", "--print-architecture");
  const control = `Package: kelp
Version: ${version}
Architecture: ${architecture}
Maintainer: Kelp maintainers
Section: admin
Priority: optional
Installed-Size: ${Number.parseInt(run("du", "-sk", release), 10)}
Depends: libc6 (>= 2.28), libstdc++6, passwd
Recommends: iproute2, keepalived, smartmontools
Suggests: multipath-tools, open-iscsi
Description: distributed object, block and file storage
 Kelp serves S3, Swift, iSCSI, NBD and NFS from the disks of one or more servers.
 This package includes Node.js ${process.versions.node}.
`;
  const copyright = `${readFileSync("LICENSE", "utf8")}
The licenses of the bundled software are in /usr/lib/kelp/unpacked:
LICENSE.node, dist/dashboard/licenses.md and each folder of node_modules.
`;
  const root = mkdtempSync(`${release}-deb`);
  try {
    for (const folder of ["bin", "lib/kelp", "share/doc/kelp"])
      mkdirSync(join(root, "usr", folder), { recursive: true });
    run("cp", "-R", "--link", release, join(root, "usr/lib/kelp/unpacked"));
    symlinkSync("../lib/kelp/current/bin/kelp", join(root, "usr/bin/kelp"));
    symlinkSync("../../../lib/kelp/unpacked/docs", join(root, "usr/share/doc/kelp/docs"));
    writeFileSync(join(root, "usr/share/doc/kelp/copyright"), copyright);
    cpSync("deploy/package/debian", join(root, "DEBIAN"), { recursive: true });
    writeFileSync(join(root, "DEBIAN/control"), control);
    run("chmod", "-R", "u=rwX,go=rX", root);
    const path = join(out, `kelp_${version}_${architecture}.deb`);
    run("dpkg-deb", "--root-owner-group", `-Z${compression}`, "-z6", "--build", root, path);
    return path;
  } finally {
    rmSync(root, { recursive: true });
  }
}
