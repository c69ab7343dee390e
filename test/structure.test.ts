/** Enforces the repository's structure. Biome checks file-level cycles and purity. */

import { describe, expect, test } from "vitest";
import { readFileList, SLOW_FILES } from "./ci/file-lists.ts";
import {
  buildImportGraph,
  findBrokenLinks,
  findFolderCycles,
  findLayerViolations,
  findUnreachableFiles,
  type Layers,
  listDynamicImports,
  listLoadedModules,
  readTree,
} from "./harness/structure.ts";

const cluster = (names: string): string[] => names.split(" ").map((name) => `cluster/${name}`);

/** The libraries that every daemon may use. */
const COMMON = cluster(
  "base wire config net auth runtime erasure map message jobs zookeeper coordination",
);

const LIBRARIES = ["crush", ...COMMON, ...cluster("kv balancer plan"), "client"];
const DAEMONS = ["monitor", "controller", "osd", "gateway", "block", "fs"];

const LAYERS: Layers = {
  crush: [],
  "cluster/base": [],
  "cluster/wire": cluster("base"),
  "cluster/config": cluster("base net"),
  "cluster/kv": cluster("base wire"),
  "cluster/net": cluster("base wire"),
  "cluster/auth": cluster("base wire kv net"),
  "cluster/runtime": cluster("base wire config kv net auth"),
  "cluster/erasure": cluster("base wire"),
  "cluster/map": ["crush", ...cluster("base wire erasure")],
  "cluster/balancer": ["crush", ...cluster("base map")],
  "cluster/plan": ["crush", ...cluster("base map balancer erasure")],
  "bench/placement": ["crush", ...cluster("base map balancer erasure")],
  "cluster/message": cluster("base wire erasure map"),
  "cluster/jobs": cluster("base message"),
  "cluster/zookeeper": cluster("base wire net runtime"),
  "cluster/coordination": COMMON,
  client: COMMON,
  monitor: [...COMMON, "cluster/kv"],
  controller: ["crush", ...COMMON, ...cluster("kv balancer plan")],
  osd: [...COMMON, "cluster/kv", "client"],
  gateway: [...COMMON, "client"],
  block: [...COMMON, "cluster/kv", "client"],
  fs: [...COMMON, "client"],
  admin: [...DAEMONS, ...LIBRARIES],
  dashboard: [
    "admin",
    "crush",
    ...cluster("base erasure map balancer plan message coordination"),
    "bench/placement",
  ],
  "bench/s3-load": ["client", "cluster/base"],
  agent: ["admin", ...DAEMONS, ...LIBRARIES],
  csi: ["admin", "block", "fs", ...cluster("base net runtime")],
  cli: ["agent", "csi", "admin", "bench/placement", "bench/s3-load", ...DAEMONS, ...LIBRARIES],
};

/** A folder of admin/ may import only the folders in earlier rows. */
const ADMIN_ROWS = [
  "view",
  "core repository recovery znodes",
  "cluster s3 alerts",
  "volumes files",
  "security",
  "history",
  "backup incidents load space",
  "restore plan",
  "apply check doctor",
  "api",
  "daemon",
].map((row) => row.split(" ").map((name) => `admin/${name}`));

const PRODUCT_ENTRY_POINTS = [
  "admin/daemon/main.ts",
  "admin/daemon/backup-main.ts",
  "cli/main.ts",
  "agent/testing/index.ts",
  "crush/api/index.ts",
  "dashboard/main.tsx",
  "dashboard/pages/placement/worker.ts",
  "dashboard/vite.config.ts",
  "osd/daemon/stored-features-main.ts",
];

/** Files that are started by npm scripts, by vitest or as child processes of tests. */
const OTHER_ENTRY_POINTS = [
  "bench/backup/generated.ts",
  "bench/disk/self-check.ts",
  "bench/load/main.ts",
  "bench/load/playground-picture.ts",
  "bench/load/watch-recording.ts",
  "bench/run.ts",
  "deploy/package/main.ts",
  "playground/page/main.tsx",
  "playground/worker/main.ts",
  "playground/worker/node-modules.ts",
  "test/campaigns/chaos/main.ts",
  "test/ci/main.ts",
  "test/cluster/kv/crash-writer.ts",
  "test/cluster/runtime/shutdown-process.ts",
  "test/bench/snapshots/reclaim-preload.ts",
  "test/campaigns/damage/main.ts",
  "test/campaigns/damage/preload.ts",
  "test/campaigns/fuzz/client-record.ts",
  "test/campaigns/fuzz/main.ts",
  "test/deploy/kernel-digests.ts",
  "test/interop/s3-tests/main.ts",
  "test/interop/swift-tests/main.ts",
  "test/interop/zookeeper/main.ts",
  "test/campaigns/mutants/main.ts",
  "test/campaigns/power/main.ts",
  "test/campaigns/power/preload.ts",
  "test/campaigns/soak/campaign.ts",
  "test/campaigns/soak/main.ts",
  "test/campaigns/soak/preload.ts",
  "test/sim/main.ts",
  "test/harness/global-setup.ts",
  "test/harness/osd-stub-process.ts",
  "test/harness/setup.ts",
  "test/campaigns/upgrade/expose-constants.ts",
  "test/campaigns/upgrade/record-formats.ts",
  "test/campaigns/upgrade/record-release.ts",
  "test/campaigns/upgrade/samples.ts",
  "vitest.config.ts",
];

const ASSEMBLYSCRIPT = /^(?:crush\/simd\/assembly|cluster\/(?:wire\/crc|erasure\/assembly))\//;

/** The files that may create or rename files themselves. State files use `writeDurableFile`. */
const FILE_WRITERS = [
  /^cluster\/kv\//,
  // The object store's ballast, probe file and disposable copy.
  /^osd\/store\/(?:disk-space|disk-probe|offline-store)\.ts$/,
  // Bulk-loaded tables, which are appended to in place.
  /^osd\/blob\/bulk-(?:table|writer)\.ts$/,
  // The salvaging of a partition's logs, and the renaming of a cleaned copy.
  /^osd\/blob\/(?:partition-recovery|partitioned-blob-store)\.ts$/,
  // keepalived's disposable configuration, and a sysctl.
  /^agent\/address\/keeper\.ts$/,
  // The temporary map that Ceph's tools read.
  /^bench\/placement\/ceph-tool\.ts$/,
  // Logs.
  /^(?:agent\/supervisor\/(?:supervisor|log-rotation)|gateway\/daemon\/log-writer)\.ts$/,
  // The output of commands.
  /^admin\/backup\/extract\/destination\.ts$/,
  /^cli\/(?:main|args\/map-file|args\/output-file)\.ts$/,
  /^cli\/commands\/(?:bench\/|object\/object-io|s3\/copy-plan|volume\/files|znode\/migrate)/,
];

/** The files that reach the file system only through cluster/kv/vfs.ts. */
const VFS_USERS =
  /^(?:osd\/blob\/|cluster\/kv\/durable-|osd\/store\/(?:journal|level-object-store|disk-space|meta-compactor))/;

/** The commands that may use a daemon's internals: `run` commands, setup and offline tools. */
const DAEMON_COMMANDS = [
  /-run\.ts$/,
  /\/cluster\/(?:cluster|controller|recover)\.ts$/,
  /\/host\/(?:agent|setup)\.ts$/,
  /\/monitor\/(?:backup|quorum)\.ts$/,
  /\/osd\/osd-directory\.ts$/,
];

/** What other commands may import from the daemons: formats, constants and read-only code. */
const DAEMON_DEFINITIONS = [
  /[/-](?:config|zoo-cfg|record|protocol|port|format|health-codes|service-error|byte-source)\.ts$/,
  /^gateway\/(?:s3\/(?:protocol|auth)\/|store\/notification-rules|webhooks\/webhook\.ts|service\/object-lock)/,
  /^block\/(?:transfer\/(?:export|transfer)|volume\/(?:usage|initiators)|nbd\/negotiation|initiator\/initiator)\.ts$/,
  /^controller\/edit\/crush-/,
];

/** Real clocks, sockets, random numbers and facts about the host. Other code gets them from its `Machine`. */
const REAL_IO = [
  /Date\.now|new Date\(\)|performance\.now|\bset(?:Timeout|Interval|Immediate)\(|AbortSignal\.timeout/,
  /^import (?!type)[^;]{0,200}"node:(?:timers|https?|dns|tls|dgram)[/"]/m,
  /\b(?:connect|createServer)\b[^;]{0,200}from "node:net"/,
  /Math\.random|\b(?:random[A-Z]|generateKeyPair)[^;]{0,200}from "node:crypto"/,
  /realClock|tcpNetwork|REAL_MACHINE|process\.env|\bhostname\(\)/,
];

/** The shells, which may use them. */
const SHELLS = [
  // HTTP, mail, DNS and sockets.
  /^admin\/(?:api\/|alerts\/send|cluster\/(?:probes|hosts)\.ts|s3\/buckets)/,
  /^gateway\/(?:http\/(?:server|https|access-log|rgw-admin)|swift\/bulk-report|webhooks\/webhook-client)\.ts$/,
  /^cluster\/net\/(?:tcp|local-socket|channel-server|floating-ip|bounded-fetch)\.ts$/,
  /^(?:client\/s3\/transport|fs\/rpc\/rpcbind|monitor\/daemon\/peer-network)\.ts$/,
  // TLS and certificates.
  /^cluster\/auth\/(?:authority|certificate-files|https-certificate|keyring|reloading-file|tls-policy)\.ts$/,
  /^(?:cluster\/net\/(?:tls|peer-certificate)|monitor\/daemon\/secure-port)\.ts$/,
  // Files and LevelDB.
  /^cluster\/(?:auth\/key-file|kv\/(?:level-repair|level-store|sync-read-gate|vfs))\.ts$/,
  /^osd\/(?:daemon\/data-directory|store\/(?:disk-probe|store-platform))\.ts$/,
  // Processes and offline tools.
  /^cluster\/runtime\/(?:real-|gc-tuning|http-port|kubernetes|machine-load|pino-log|standard-(?:error|input))/,
  /^admin\/(?:daemon\/(?:admin-port|backup-main|main)|doctor\/bundle|recovery\/recover)\.ts$/,
  /^(?:block\/initiator\/|fs\/daemon\/nfs-process)/,
  // The journal, Kubernetes, and the host's name and addresses.
  /^admin\/(?:alerts\/(?:journal|quorum-alerts)|daemon\/disruption-budgets)\.ts$/,
  /^(?:cluster\/coordination\/metrics-targets|gateway\/daemon\/local-osds|monitor\/daemon\/process-info)\.ts$/,
];

/** The start-up code that also runs in a browser. */
const PORTABLE_ROOTS = [
  "monitor/daemon/start-monitor.ts",
  "controller/daemon/start-controller.ts",
  "osd/daemon/start-osd.ts",
  "client/cluster-client.ts",
  "agent/testing/in-process-cluster.ts",
];

/** What that code may load. None of these reaches files or sockets, or is a native module. */
const PORTABLE_PACKAGES = ["node:crypto", "node:util", "ipaddr.js", "xxhash-wasm"];

/** Modules that are loaded on demand, by features that the simulated year does not use. */
const UNUSED_IN_THE_YEAR = [
  "admin/daemon/disruption-budgets.ts",
  "admin/security/key-distribution.ts",
  "cluster/auth/authority.ts",
  "jose",
  "nodemailer",
];

/** Ways to change the coordinator or the cluster map without an operation. */
const DIRECT_CHANGE =
  /\b(?:CredentialStore|setCentralConfig|removeCentral|createToken|storeToken|revokeToken|(?:context|controller)\.(?:execute|audit))\b/;

function writesFiles(source: string): boolean {
  const imports = source.match(/^import [^;]*"node:fs(?:\/promises)?";/gm)?.join() ?? "";
  const writers =
    /\b(?:(?:write|append|copy)File|createWriteStream|cp|link|mkdir|rename)|import [^{t]/;
  if (
    /[vV]fs\.(?:(?:write|copy)File|link|mkdir|rename)\(|[vV]fs\.open\([^\n]{0,99}"wx"/.test(source)
  )
    return true;
  return writers.test(imports) || (imports !== "" && /O_CREAT|, "[wa]x?\+?"/.test(source));
}

describe("the repository", () => {
  const tree = readTree();
  const graph = buildImportGraph(new Map([...tree].filter(([path]) => !ASSEMBLYSCRIPT.test(path))));
  const select = (pattern: RegExp) => new Map([...graph].filter(([path]) => pattern.test(path)));
  const product = select(/^(?!test\/|deploy\/|playground\/|bench\/(?!placement\/|s3-load\/)).*\//);

  test("respects the layers", () => {
    expect(findLayerViolations(product, LAYERS)).toEqual([]);
  });

  test("respects the layers within admin/", () => {
    const { admin: outside = [], ...others } = LAYERS;
    const folders = ADMIN_ROWS.flatMap((row, index) =>
      row.map((folder) => [folder, [...outside, ...ADMIN_ROWS.slice(0, index).flat()]]),
    );
    const layers = { ...others, ...Object.fromEntries(folders) };
    expect(findLayerViolations(select(/^admin\//), layers)).toEqual([]);
  });

  test("has no import cycles between folders outside test/", () => {
    expect(findFolderCycles(select(/^(?!test\/)/))).toEqual([]);
  });

  test("keeps cli/ and dashboard/ out of the benchmarks, and of the test code that they use", () => {
    const unused = new Set(findUnreachableFiles(graph, [...select(/^bench\//).keys()]));
    const isFrontEnd = (path: string) => /^(?:cli|dashboard)\//.test(path);
    const violations = [...graph]
      .filter(([path]) => !unused.has(path) && !isFrontEnd(path))
      .flatMap(([path, imports]) =>
        imports.filter(isFrontEnd).map((to) => `${path} imports ${to}`),
      );
    expect(violations).toEqual([]);
  });

  test("lets only the bench command load a user's scheme or run Ceph's tools", () => {
    const command = "cli/commands/bench/bench.ts";
    const guarded = ["bench/placement/ceph-tool.ts", "cli/commands/bench/custom-scheme.ts"];
    const unreachable = findUnreachableFiles(
      new Map(product).set(command, []),
      PRODUCT_ENTRY_POINTS,
    );
    expect(unreachable).toEqual(expect.arrayContaining(guarded));
    const outsideCli = [...product.keys()].filter((path) => !path.startsWith("cli/"));
    expect(findUnreachableFiles(product, outsideCli)).toContain(command);
  });

  test("has no product file that only tests use", () => {
    expect(findUnreachableFiles(product, PRODUCT_ENTRY_POINTS)).toEqual([]);
  });

  test("tests every layer in npm test, except the dashboard, which needs a browser", () => {
    const slowFiles = readFileList(SLOW_FILES);
    const unitTests = [...select(/^test\/[^.]+\.test\.ts$/)].filter(
      ([path]) => !slowFiles.includes(path),
    );
    const isTested = (layer: string) =>
      unitTests.some(
        ([path, imports]) =>
          path.startsWith(`test/${layer}/`) && imports.some((each) => each.startsWith(`${layer}/`)),
      );
    expect(Object.keys(LAYERS).filter((layer) => !isTested(layer))).toEqual(["dashboard"]);
  });

  test("has no unused test or benchmark file", () => {
    const roots = [...select(/\.test\.ts$/).keys(), ...PRODUCT_ENTRY_POINTS, ...OTHER_ENTRY_POINTS];
    expect(findUnreachableFiles(graph, roots)).toEqual([]);
  });

  test("writes state files only through writeDurableFile", () => {
    const writers = [...product.keys()].filter((path) => writesFiles(tree.get(path) ?? ""));
    expect(writers).toContain("cluster/kv/durable-file.ts");
    expect(writers.filter((path) => !FILE_WRITERS.some((each) => each.test(path)))).toEqual([]);
  });

  test("gives the simulated parts of the store no direct access to files, time or randomness", () => {
    const paths = [...select(VFS_USERS).keys()];
    const direct =
      /"(?:node:)?(?:fs|fs\/promises|crypto)"|\b(?:setTimeout|realClock|Date\.now|Math\.random)\b/;
    expect(paths).toContain("osd/blob/bulk-writer.ts");
    expect(paths.filter((path) => direct.test(tree.get(path) ?? ""))).toEqual([]);
  });

  test("keeps the daemons' stores out of commands, which use operations", () => {
    const isInternal = (path: string) =>
      DAEMONS.some((daemon) => path.startsWith(`${daemon}/`)) &&
      !DAEMON_DEFINITIONS.some((each) => each.test(path));
    const violations = [...select(/^cli\/commands\//)]
      .filter(([path]) => !DAEMON_COMMANDS.some((each) => each.test(path)))
      .flatMap(([path, imports]) =>
        [...[...imports].filter(isInternal), ...(tree.get(path)?.match(DIRECT_CHANGE) ?? [])].map(
          (used) => `${path} uses ${used}`,
        ),
      );
    expect(violations).toEqual([]);
  });

  test("keeps real clocks, sockets and random numbers in the shells", () => {
    const paths = [
      ...select(/^(?:admin|monitor|controller|osd|gateway|block|fs|client|cluster)\//).keys(),
    ];
    const users = paths.filter((path) => REAL_IO.some((each) => each.test(tree.get(path) ?? "")));
    expect(users).toContain("cluster/runtime/real-machine.ts");
    expect(users.filter((path) => !SHELLS.some((each) => each.test(path)))).toEqual([]);
  });

  test("keeps the simulator's seeded machine and the playground out of the programs", () => {
    const unreachable = findUnreachableFiles(graph, PRODUCT_ENTRY_POINTS);
    expect(unreachable).toContain("test/sim/engine/process.ts");
    expect(unreachable).toEqual(expect.arrayContaining([...select(/^playground\//).keys()]));
    const createsSource = (path: string) =>
      /\brandomBytes\([\w.]*prng\b/i.test(tree.get(path) ?? "");
    expect(createsSource("test/sim/engine/process.ts")).toBe(true);
    expect([...product.keys()].filter(createsSource)).toEqual(["cluster/base/prng.ts"]);
  });

  test("loads the monitor, the controller, the OSD and the client without files or sockets", () => {
    const { packages } = listLoadedModules(tree, PORTABLE_ROOTS);
    expect([...packages].filter(([name]) => !PORTABLE_PACKAGES.includes(name))).toEqual([]);
    const onDisk = listLoadedModules(tree, ["osd/daemon/directory-disk.ts"]);
    expect(onDisk.packages.has("level")).toBe(true);
  });

  test("loads the modules of the simulated year before it starts", () => {
    const { files } = listLoadedModules(tree, ["test/sim/year/scenarios.ts"]);
    const loadedLater = listDynamicImports(tree, files).filter((path) => !files.has(path));
    expect(new Set(loadedLater)).toEqual(new Set(UNUSED_IN_THE_YEAR));
  });

  test("locates installed files in one module, because bundles move the others", () => {
    const locates = (path: string) =>
      /new URL\([^()]*import\.meta|import\.meta\.dirname/.test(tree.get(path) ?? "");
    const modules = [...product.keys()].filter((path) => !path.startsWith("dashboard/"));
    expect(modules.filter(locates)).toEqual(["cluster/runtime/installation.ts"]);
  });

  test("has no broken Markdown links", () => {
    expect(findBrokenLinks(tree)).toEqual([]);
  });

  test("includes every product folder in the container image's build context", () => {
    const patterns = new Set(
      [...product.keys()].map((path) => `!${/^(?:bench\/)?[^/]+/.exec(path)}`),
    );
    expect(tree.get(".dockerignore")?.split("\n")).toEqual(expect.arrayContaining([...patterns]));
  });

  test.each(["", "deploy/site/"])("does not pin a package registry in ./%s", (folder) => {
    expect(tree.get(`${folder}package-lock.json`)).not.toContain('"resolved"');
    expect(tree.get(`${folder}.npmrc`)).not.toMatch(/registry\s*=/);
  });
});

describe("the checks", () => {
  const tree = new Map([
    ["a/one.ts", 'import type { Two } from "../b/two.ts";'],
    ["a/three.ts", '// import "./unused.ts";'],
    ["a/unused.ts", ""],
    ["b/two.ts", 'export const load = () => import("../a/three.ts");'],
    ["README.md", "# `kelp up`\n[1](#kelp-up) [2](a/) [3](#down) [4](b/one.ts)"],
  ]);
  const graph = buildImportGraph(tree);

  test("detect an upward import and a folder without a layer", () => {
    expect(findLayerViolations(graph, { a: ["b"], b: [] })).toEqual([
      "b/two.ts must not import a/three.ts",
    ]);
    expect(findLayerViolations(graph, { a: [] })).toContain("b/two.ts is not in any layer");
  });

  test("detect a folder cycle that is not a file cycle", () => {
    expect(findFolderCycles(graph)).toEqual(["a/ -> b/ -> a/"]);
  });

  test("detect a cycle that passes through different subfolders", () => {
    const imports = (from: string) =>
      new Map([
        ["a/b/high/one.ts", [from]],
        [from, ["a/b/low/three.ts"]],
      ]);
    expect(findFolderCycles(imports("a/c/two.ts"))).toEqual(["a/b/ -> a/c/ -> a/b/"]);
    expect(findFolderCycles(imports("a/two.ts"))).toEqual(["a/b/ -> a/*.ts -> a/b/"]);
    expect(findFolderCycles(imports("a/b/two.ts"))).toEqual([]);
  });

  test("detect an unreachable file", () => {
    expect(findUnreachableFiles(graph, ["a/one.ts"])).toEqual(["a/unused.ts"]);
  });

  test("detect links to a missing heading and a missing file", () => {
    expect(findBrokenLinks(tree)).toEqual(["README.md: #down", "README.md: b/one.ts"]);
  });
});
