/** Runs the example commands that `kelp up` prints. */

import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type Daemon, spawnKelp } from "../../../harness/cluster/daemon.ts";
import { interopTool } from "../../../harness/interop.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";

const README = "what is stored\n";
const START_TIMEOUT_MS = 60_000;

describe("the examples printed by kelp up", () => {
  let directory: string;
  let up: Daemon | undefined;
  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), "kelp-pasted-"));
    await writeFile(join(directory, "README.md"), README);
    const args = ["--port", "0", "--monitors", "1", "--osds", "1"];
    up = spawnKelp(["up", "--dir", join(directory, "cluster"), ...args]);
    await up.waitForLine(/kelp watch/);
  }, START_TIMEOUT_MS);
  afterAll(async () => {
    await up?.kill("SIGINT");
    await rm(directory, { recursive: true });
  }, START_TIMEOUT_MS);

  /** Runs the lines under `heading`, and then `check`, in a shell with a clean environment. */
  async function paste(heading: RegExp, check = ""): Promise<string> {
    const lines = up?.stdout.split("\n") ?? [];
    const first = lines.findIndex((line) => heading.test(line)) + 1;
    const script = [...lines.slice(first, lines.indexOf("", first)), check].join("\n");
    // Outside the repository, the real npx would look for kelp in the registry.
    const npx = 'npx() { shift; "$NODE" "$KELP" "$@"; }';
    const { PATH } = process.env;
    const env = {
      PATH,
      HOME: directory,
      LANG: "C.UTF-8",
      NODE: process.execPath,
      KELP: KELP_SCRIPT,
    };
    const options = { cwd: directory, env };
    return (await promisify(execFile)("sh", ["-eux", "-c", `${npx}\n${script}`], options)).stdout;
  }

  interopTool({ command: "aws", debianPackage: "awscli" })("with the aws CLI", () => {
    test("upload a file with kelp s3 and list its bucket", async () => {
      const list = `KELP_DIR=${join(directory, "cluster")} npx kelp s3 ls s3://photos`;
      expect(await paste(/from another terminal/, list)).toMatch(/README\.md\n$/);
      expect(await paste(/^Use the AWS CLI/)).toMatch(/ photos\n$/);
    });
  });
});
