/** Runs the example commands that `kelp up` prints. */

import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type Daemon, spawnKelp } from "../../../support/cluster/daemon.ts";
import { interopTool } from "../../../support/interop.ts";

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

  /** Runs the block of lines under `heading` in a shell with a clean environment. */
  async function paste(heading: RegExp): Promise<string> {
    const lines = up?.stdout.split("\n") ?? [];
    const first = lines.findIndex((line) => heading.test(line)) + 1;
    const script = lines.slice(first, lines.indexOf("", first)).join("\n");
    const { PATH } = process.env;
    const env = { PATH, HOME: directory, LANG: "C.UTF-8" };
    const options = { cwd: directory, env };
    return (await promisify(execFile)("sh", ["-eux", "-c", script], options)).stdout;
  }

  interopTool({ command: "aws", debianPackage: "awscli" })("with the aws CLI", () => {
    test("upload a file", async () => {
      expect(await paste(/With the AWS CLI:$/)).toMatch(/upload: .* s3:\/\/photos\/README/);
    });
  });

  interopTool({ command: "curl", debianPackage: "curl" })("with curl", () => {
    test("upload and download a file", async () => {
      expect(await paste(/^With curl:$/)).toBe(README);
    });
  });
});
