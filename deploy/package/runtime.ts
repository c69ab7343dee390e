/** Provides the pinned Node: an official binary that is given or running, or conda-forge's. */
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
} from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { type Component, findLicenseFiles } from "./notices.ts";
import { readText, run, succeeds } from "./system.ts";

export const NODE_VERSION = readText("deploy/package/node-version").trim();
const GPL = "/usr/share/common-licenses/GPL-3";

/** The ELF header's `e_machine`, and the names that Node and Debian or OCI use for it. */
const ARCHITECTURES = [
  { machine: 62, node: "x64", debian: "amd64" },
  { machine: 183, node: "arm64", debian: "arm64" },
];

/** Returns the architecture of the Node below `root`, which this machine may be unable to run. */
export function readArchitecture(root: string): { node: string; debian: string } {
  const machine = readFileSync(join(root, "libexec/node")).readUInt16LE(18);
  const architecture = ARCHITECTURES.find((each) => each.machine === machine);
  if (architecture !== undefined) return architecture;
  throw new Error(`unsupported ELF machine ${machine}; use a Node for Linux on x64 or arm64`);
}

/**
 * Writes libexec/node and its libraries below `root`, and returns what they consist of.
 * `official` is an unpacked official archive of Node, for any architecture.
 */
export function stageNode(root: string, official?: string): Component[] {
  if (process.platform !== "linux") throw new Error("packages can be built only on Linux");
  if (official !== undefined) {
    const header = readText(join(official, "include/node/node_version.h"));
    const version = header
      .match(/(?<=^#define NODE_(?:MAJOR|MINOR|PATCH)_VERSION )\d+/gm)
      ?.join(".");
    if (version !== NODE_VERSION)
      throw new Error(`${official} contains Node ${version}; use ${NODE_VERSION}`);
    return stageOfficialNode(root, join(official, "bin/node"), join(official, "LICENSE"));
  }
  const isShared = Object.entries(process.config.variables).some(
    ([name, value]) => name.startsWith("node_shared") && value === true,
  );
  const license = ["../LICENSE", "../share/doc/nodejs/LICENSE"]
    .map((path) => join(dirname(process.execPath), path))
    .find(existsSync);
  if (process.versions.node === NODE_VERSION && !isShared && license !== undefined)
    return stageOfficialNode(root, process.execPath, license);
  if (!succeeds("micromamba", "--version"))
    throw new Error(`run this with the official Node ${NODE_VERSION}, or install micromamba`);
  const scratch = realpathSync(mkdtempSync(`${root}-node`));
  try {
    return stageCondaNode(root, join(scratch, "prefix"));
  } finally {
    rmSync(scratch, { recursive: true });
  }
}

function stageOfficialNode(root: string, node: string, license: string): Component[] {
  cpSync(realpathSync(node), join(root, "libexec/node"));
  const texts = [readText(license)];
  return [{ origin: "generic", name: "nodejs", version: NODE_VERSION, license: "MIT", texts }];
}

function stageCondaNode(root: string, prefix: string): Component[] {
  // OpenSSL loads PREFIX/ssl/openssl.cnf and modules, so only root may control the embedded prefix.
  const options = "--yes --relocate-prefix /etc --override-channels -c conda-forge".split(" ");
  run("micromamba", "create", "--prefix", prefix, ...options, `nodejs=${NODE_VERSION}`);
  const node = join(prefix, "bin/node");
  cpSync(node, join(root, "libexec/node"));
  const libraries = run("ldd", node)
    .split(/ => | \(0x/)
    .filter((path) => path.startsWith(prefix));
  // The program's RPATH is $ORIGIN/../lib.
  for (const path of libraries) cpSync(realpathSync(path), join(root, "lib", basename(path)));

  const shipped = libraries.map((path) => relative(prefix, realpathSync(path)));
  return readdirSync(join(prefix, "conda-meta"))
    .filter((name) => name.endsWith(".json"))
    .map((name) => JSON.parse(readText(join(prefix, "conda-meta", name))))
    .filter(({ files }) => shipped.some((path) => files.includes(path)))
    .map(({ name, version, license, link }) => {
      const texts = findLicenseFiles(link.source).map(readText);
      // GCC's libraries come with their exception, but without the license that it modifies.
      if (license.startsWith("GPL-3")) texts.push(readGpl());
      return { origin: "conda", name, version, license, texts };
    });
}

function readGpl(): string {
  if (existsSync(GPL)) return readText(GPL);
  throw new Error(`${GPL} is missing; create it, or use the official Node ${NODE_VERSION}`);
}
