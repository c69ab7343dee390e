/** Builds Kelp's packages from a built checkout, which must be the working directory. */
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { LICENSES, listDependencies, writeNotices } from "./notices.ts";
import { NODE_VERSION, readArchitecture, stageNode } from "./runtime.ts";
import { readText, run, succeeds } from "./system.ts";

/** Files of dependencies that are not loaded at run time. */
const UNUSED_FILE = /^\/(?:docs|test|node_modules)$|\.(?:map|ts|cts|mts|c|cc|h)$/;

function readVersion(directory: string): string {
  return JSON.parse(readText(join(directory, "package.json"))).version;
}

export function readBuiltVersion(): string {
  return run(process.execPath, "dist/cli/main.js", "--version");
}

/** Archives the contents of `directory` as the folder `name`, and returns `path`. */
function pack(path: string, directory: string, name: string): string {
  const options = ["--sort=name", "--owner=0", "--group=0", `--transform=s/^[.]/${name}/`];
  run("tar", "-czf", path, ...options, "-C", directory, ".");
  return path;
}

/** Returns the path of the npm tarball, in which every manifest has the version of the build. */
export function buildTarball(out: string): string {
  const version = readBuiltVersion();
  const root = mkdtempSync(join(out, "tarball-"));
  const edit = (path: string, from: string, to: string) =>
    writeFileSync(join(root, path), readText(path).replaceAll(from, to));
  try {
    run("npm", "pack", "--ignore-scripts", "--pack-destination", root);
    const packed = join(root, `kelp-storage-${readVersion(".")}.tgz`);
    run("tar", "-xzf", packed, "-C", root, "--strip-components=1");
    rmSync(packed);
    if (existsSync(".git")) removeUntrackedFiles(root);
    edit("package.json", `"version": "${readVersion(".")}"`, `"version": "${version}"`);
    edit("deploy/helm/kelp/Chart.yaml", "0.0.0", version);
    const pythonVersion = version.replace(/-dev\.(\d+)\./, ".dev$1+");
    edit("deploy/cinder/kelp_cinder/__init__.py", "0.0.0", pythonVersion);
    writeNotices(join(root, "dist"), version, []);
    run("chmod", "-R", "u=rwX,go=rX", root);
    return pack(join(out, `kelp-storage-${version}.tgz`), root, "package");
  } finally {
    rmSync(root, { recursive: true });
  }
}

/** `npm pack` includes untracked files, such as a Compose .env or Helm values with secrets. */
function removeUntrackedFiles(root: string): void {
  const list = "ls-files -z --others --directory --exclude=/dist".split(" ");
  for (const path of run("git", "-c", `safe.directory=${process.cwd()}`, ...list).split("\0")) {
    if (path === "" || !existsSync(join(root, path))) continue;
    process.stderr.write(`skipped ${path}: not tracked by Git\n`);
    rmSync(join(root, path), { recursive: true });
  }
}

/** Fills the directory `release` with the tarball's files, their dependencies and Node. */
export function stageRelease(tarball: string, release: string, officialNode?: string): void {
  mkdirSync(release);
  run("tar", "-xzf", tarball, "-C", release, "--strip-components=1");
  writeNotices(join(release, "dist"), readVersion(release), stageNode(release, officialNode));
  copyDependencies(release, `linux-${readArchitecture(release).node}`);
  cpSync("deploy/package/kelp", join(release, "bin/kelp"));
  cpSync("deploy/package/install", join(release, "install"));
  run("chmod", "-R", "u=rwX,go=rX", release);
}

function copyDependencies(release: string, platform: string): void {
  for (const [path, version] of listDependencies()) {
    if (readVersion(path) !== version) throw new Error(`${path} is not ${version}; run npm ci`);
    const filter = (file: string) =>
      file.includes("/prebuilds/")
        ? file.includes(`/prebuilds/${platform}`)
        : !UNUSED_FILE.test(file.slice(path.length));
    cpSync(path, join(release, path), { recursive: true, filter });
  }
}

/** Returns the path of the self-contained archive. */
export function buildArchive(release: string, out: string): string {
  const name = `kelp-${readVersion(release)}-linux-${readArchitecture(release).node}`;
  return pack(join(out, `${name}.tar.gz`), release, name);
}

export function buildChart(release: string, out: string): string {
  const path = join(out, `kelp-chart-${readVersion(release)}.tgz`);
  return pack(path, join(release, "deploy/helm/kelp"), "kelp");
}

/** Builds the image from the release in `context`/src, and returns the path of its archive. */
export function buildImage(context: string, out: string, base: string): string {
  const engine = ["buildah", "podman", "docker"].find((name) => succeeds(name, "info"));
  if (engine === undefined) throw new Error("none of buildah, podman and docker works here");
  const version = readVersion(join(context, "src"));
  const tag = `kelp:${version}`;
  const inputs = [`--build-arg=BASE=${base}`, `--build-context=build=${context}`, context];
  const { node, debian } = readArchitecture(join(context, "src"));
  if (node !== process.arch) inputs.unshift(`--platform=linux/${debian}`);
  // The OCI format has no HEALTHCHECK.
  if (engine !== "docker") inputs.unshift("--format=docker");
  run(engine, "build", "--file=deploy/Containerfile", `--tag=${tag}`, ...inputs);
  const path = join(out, `kelp-image-${version}-${node}.tar`);
  if (engine === "buildah") run(engine, "push", tag, `docker-archive:${path}:${tag}`);
  else run(engine, "save", `--output=${path}`, tag);
  return path;
}

/** Returns the path of the .deb. `compression` is a value for the -Z option of dpkg-deb. */
export function buildDeb(release: string, out: string, compression = "gzip"): string {
  // Debian sorts a version with "~" before the release, as SemVer does with "-".
  const version = readVersion(release).replaceAll("-", "~");
  const architecture = readArchitecture(release).debian;
  const control = `Package: kelp
Version: ${version}
Architecture: ${architecture}
Maintainer: Kelp maintainers
Section: admin
Priority: optional
Installed-Size: ${Number.parseInt(run("du", "-sk", release), 10)}
Depends: libatomic1, libc6 (>= 2.28), libstdc++6, passwd
Recommends: cryptsetup-bin (>= 2:2.4), e2fsprogs, iproute2, keepalived, smartmontools, udev
Suggests: multipath-tools, open-iscsi
Description: distributed object, block and file storage
 Kelp serves S3, Swift, iSCSI, NBD and NFS from the disks of one or more servers.
 This package includes Node.js ${NODE_VERSION}.
`;
  const copyright = `${readText("LICENSE")}
The licenses of the bundled software are in /usr/lib/kelp/unpacked/dist/${LICENSES}.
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
