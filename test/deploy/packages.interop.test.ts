/** Installs what `npm run package` builds, and a Git URL. deb.interop.test.ts boots the .deb. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { readBuiltVersion } from "../../deploy/package/packages.ts";
import { NODE_VERSION } from "../../deploy/package/runtime.ts";
import { Daemon } from "../harness/cluster/daemon.ts";
import { checkNamespaceSupport } from "../harness/cluster/net-hosts.ts";
import { condaToolPath, interopTool } from "../harness/interop.ts";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";
import { Containers, run } from "./containers.ts";
import { TIMEOUT } from "./suites.ts";

const { KELP_LONG } = process.env;
const directory = useTemporaryDirectory(beforeAll);
const shell = async (script: string) =>
  (await run(["sh", "-ec", `cd ${directory}; ${script}`])).trim();

/** The year is fixed, so that the tests outlive the pinned Node. */
function packageIn(year: number, ...args: string[]): string[] {
  const clock = `--import=data:text/javascript,Date.now=()=>${Date.UTC(year)}`;
  const out = `--out=${directory}/out`;
  return [process.execPath, clock, "build/deploy/package/main.js", out, ...args];
}

async function checkServer(folder: string, kelp: string): Promise<void> {
  const script = `cd ${directory}/${folder}; exec ${kelp} up --single --json --port=0 --dir=data`;
  const up = new Daemon(["sh", "-ec", script]);
  try {
    const { dashboard } = JSON.parse(await up.waitForLine(/^\{/));
    expect(await (await fetch(dashboard)).text()).toContain("assets/");
  } finally {
    await shell(`cd ${folder}; ${kelp} down --dir=data`).finally(() => up.kill("SIGTERM"));
  }
}

describe.runIf(KELP_LONG)("the sources", TIMEOUT, () => {
  test("are not packaged with a Node past its end of life", async () => {
    await expect(run(packageIn(2100))).rejects.toThrow("deploy/package/node-version");
  });

  test("install from a Git URL", async () => {
    const commit = (await run(["git", "rev-parse", "HEAD"])).trim();
    const url = `git+file://${process.cwd()}#${commit}`;
    await run(["npm", "install", "--global", "--prefer-offline", `--prefix=${directory}/git`, url]);
    await checkServer("git", "bin/kelp");
  });
});

describe.runIf(KELP_LONG)("packaging a clone", TIMEOUT, () => {
  const clone = useTemporaryDirectory(beforeAll);
  const inClone = (script: string) => shell(`cd ${clone}; ${script}`);
  const { PATH } = process.env;

  /** Kills the build after the first call of tar that matches the shell pattern. */
  async function killAfterTar(pattern: string): Promise<string[]> {
    const script = `#!/bin/sh\n/bin/tar "$@"; case "$*" in ${pattern}) kill -9 $PPID; esac`;
    writeFileSync(join(clone, "tar"), script, { mode: 0o755 });
    const command = ["env", "-C", clone, ...packageIn(2026, "--out=out")];
    const building = run(command, { PATH: `${clone}:${PATH}`, TMPDIR: clone });
    await expect(building).rejects.toMatchObject({ signal: "SIGKILL" });
    return readdirSync(join(clone, "out")).filter((name) => !name.startsWith("."));
  }

  beforeAll(async () => {
    await inClone(`source='${process.cwd()}'; git clone --quiet --shared "$source" .
      ln -s "$source/node_modules" "$source/build" .; cp -R "$source/dist" .
      mkdir out deploy/.kelp; touch out/SHA256SUMS
      touch SECRET.md deploy/.kelp/SECRET "deploy/helm/kelp/my SECRET.yaml"`);
  }, TIMEOUT.timeout);

  test("leaves no unfinished package and no checksums if it is killed", async () => {
    expect(await killAfterTar("-czf*")).toEqual([]);
    expect(await killAfterTar("*/src?--strip*")).toEqual([expect.stringMatching(/\.tgz$/)]);
  });

  test("omits untracked and ignored files", async () => {
    const files = await inClone("tar -tzf out/*.tgz");
    expect(files).toContain("deploy/helm/kelp/values.yaml");
    expect(files).not.toContain("SECRET");
  });

  test("refuses a release without the repository", async () => {
    await inClone(`rm -rf .git; echo 'export const RELEASE = "1.0.0";' > dist/release.js`);
    const command = ["env", "-C", clone, ...packageIn(2026, "--out=out", "--release")];
    await expect(run(command)).rejects.toThrow("in a clone");
  });
});

describe.runIf(KELP_LONG && !checkNamespaceSupport())("as root", TIMEOUT, () => {
  interopTool({ command: "podman", debianPackage: "podman" })("the packages", () => {
    let containers: Containers;
    let version: string;
    beforeAll(async () => {
      mkdirSync(join(directory, "images"));
      containers = new Containers(join(directory, "images"));
      await containers.buildBase();
      // The tests' build omits this step of `npm run package`.
      await run(["npm", "run", "playground"]);
      version = readBuiltVersion();
      await containers.runWithStorage(packageIn(2026, "--base=localhost/base"));
      await shell("tar -xzf out/*.tar.gz; kelp-*/install opt; rm -r kelp-*/");
    }, TIMEOUT.timeout);
    afterAll(() => containers.close());

    test("have checksums", async () => {
      expect(readdirSync(join(directory, "out"))).toHaveLength(8);
      expect((await shell("cd out; sha256sum --check SHA256SUMS")).match(/OK$/gm)).toHaveLength(7);
    });

    test("give the .deb and the Cinder driver the version of the build", async () => {
      expect(await shell("dpkg-deb --field out/*.deb Version")).toBe(version.replace("-", "~"));
      const driver = await shell(`cd opt/current/deploy/cinder
        python3 -Bc 'import kelp_cinder; print(kelp_cinder.VERSION)'`);
      expect(driver).toMatch(/^[\d.]+(?:dev\d+\+[\w.]+)?$/);
      expect(driver.replace(/\W/g, "")).toBe(version.replace(/\W/g, ""));
    });

    test("list what they contain, with its license", checkNotices);
    test("contain a Node that is independent of the build", checkNode);

    test("the archive runs a server", async () => {
      expect(await shell("opt/current/bin/kelp --version")).toBe(version);
      await checkServer("opt", "current/bin/kelp");
    });

    test("the tarball provides npx kelp and kelp-storage/testing to an empty project", async () => {
      const script = `const cluster = await (await import("kelp-storage/testing")).startCluster();
        console.log((await fetch(cluster.endpoint + "/missing")).status);
        await cluster.stop();`;
      await shell(`mkdir project; cd project; echo {} > package.json
        npm install --engine-strict --no-audit --prefer-offline ../out/kelp-storage-${version}.tgz`);
      expect(await shell("cd project; npm ls")).toContain(`kelp-storage@${version}`);
      expect(await shell(`cd project; node --input-type=module -e '${script}'`)).toMatch(
        /^40[34]$/,
      );
      await checkServer("project", "npx --no kelp");
    });

    test("the image loads and runs a server", async () => {
      await containers.podman("rmi", `kelp:${version}`);
      await containers.podman("load", "-i", await shell("realpath out/kelp-image-*"));
      const server = { name: "server", host: containers.addHost(), args: [`kelp:${version}`] };
      await containers.start(server).waitForLine(/^Ready/);
      const versions = await containers.shellOf("server")("kelp --version; node --version");
      expect(versions).toBe(`${version}\nv${NODE_VERSION}\n`);
      expect((await fetch(`http://${server.host.address}:9080/`)).status).toBe(200);
    });

    interopTool({ command: condaToolPath("helm"), condaPackage: "kubernetes-helm" })("Helm", () => {
      test("renders the chart with the image's tag", async () => {
        const template = "template out/kelp-chart-* --set image.repository=kelp";
        expect(await shell(`${condaToolPath("helm")} ${template}`)).toContain(`"kelp:${version}"`);
      });
    });
  });
});

async function checkNotices(): Promise<void> {
  const read = (name: string) => readFileSync(join(directory, "out", name), "utf8");
  const { components } = JSON.parse(read("sbom.cdx.json"));
  const names: string[] = components.map(({ name }: { name: string }) => name);
  const installed = await shell("cd opt/current/node_modules; ls -d [a-z]* @*/*");
  expect(names).toEqual(expect.arrayContaining([...installed.split("\n"), "nodejs", "preact"]));
  expect(names).toContain("@noble/hashes");
  expect(await shell("ls opt/current/dist")).toContain("playground.html");
  expect(names).not.toContain("vitest");
  const licenses = read("THIRD-PARTY-LICENSES.txt");
  const expected = [...names.map((name) => `===== ${name} `), "LevelDB Authors", "Node.js contrib"];
  expect(licenses).toMatch(/^===== saxes .*\n\n[^=]/m);
  expect(expected.filter((text) => !licenses.includes(text))).toEqual([]);
}

async function checkNode(): Promise<void> {
  // The build ran in this temporary folder, which another user could create on a server.
  expect(await shell(`grep -rlF ${directory}/images opt/current/ || true`)).toBe("");
  const script = `net.createServer().listen(443, () => {
    console.log(process.versions.node, tls.getCACertificates().length > 100);
    process.exit();
  })`;
  const asService = "--reuid=65534 --inh-caps=+net_bind_service --ambient-caps=+net_bind_service";
  const output = await shell(`unshare --net --mount sh -ec 'mount --bind opt /mnt; cd /mnt
    setpriv ${asService} env -i current/libexec/node -e "${script}"'`);
  expect(output).toBe(`${NODE_VERSION} true`);
}
