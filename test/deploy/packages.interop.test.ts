/** Installs Kelp from the archive and from a Git URL, and starts a server with each. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { Daemon } from "../harness/cluster/daemon.ts";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";
import { run } from "./containers.ts";

const { KELP_LONG } = process.env;

describe.runIf(KELP_LONG)("a server runs from", { timeout: 600_000 }, () => {
  const directory = useTemporaryDirectory(beforeEach);

  async function checkServer(kelp: string): Promise<void> {
    const options = ["--single", "--json", "--port=0", `--dir=${directory}/data`];
    const up = new Daemon([join(directory, kelp), "up", ...options]);
    try {
      const { dashboard } = JSON.parse(await up.waitForLine(/^\{/));
      expect(await (await fetch(dashboard)).text()).toContain("assets/");
    } finally {
      await up.kill("SIGTERM");
    }
  }

  test("the archive", async () => {
    await run([process.execPath, "build/deploy/package/main.js", "--out", directory]);
    const shell = (script: string) => run(["sh", "-ec", `cd ${directory}; ${script}`]);
    expect(readdirSync(directory)).toHaveLength(4);
    expect((await shell("sha256sum --check SHA256SUMS")).match(/OK$/gm)).toHaveLength(3);
    await shell("tar -xzf *.tar.gz; kelp-*/install opt; rm -r kelp-*/");
    await checkServer("opt/current/bin/kelp");
  });

  test("a Git URL", async () => {
    const commit = (await run(["git", "rev-parse", "HEAD"])).trim();
    const url = `git+file://${process.cwd()}#${commit}`;
    await run(["npm", "install", "--global", "--prefer-offline", "--prefix", directory, url]);
    await checkServer("bin/kelp");
  });
});
