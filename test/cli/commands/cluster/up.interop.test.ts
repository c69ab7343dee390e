/** The lines that `kelp up` prints to paste, as it prints them. */
import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Daemon } from "../../../monitor/cluster/daemon.ts";
import { interopTool } from "../../../support/interop.ts";
import { KELP_SCRIPT } from "../../../support/kelp-script.ts";

const README = "what is stored\n";
const START_MS_MAX = 60_000;

describe("what kelp up prints works", () => {
  let directory: string;
  let up: Daemon | undefined;
  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), "kelp-pasted-"));
    await writeFile(join(directory, "README.md"), README);
    const words = ["--port", "0", "--monitors", "1", "--osds", "1"];
    up = new Daemon(KELP_SCRIPT, ["up", "--dir", join(directory, "cluster"), ...words]);
    await up.line(/kelp watch/);
  }, START_MS_MAX);
  afterAll(async () => {
    await up?.end("SIGINT");
    await rm(directory, { recursive: true });
  }, START_MS_MAX);

  /** Pastes what stands below that line, up to an empty one, into a shell without any settings. */
  async function paste(heading: RegExp): Promise<string> {
    const { lines = [] } = up ?? {};
    const first = lines.findIndex((line) => heading.test(line)) + 1;
    const script = lines.slice(first, lines.indexOf("", first)).join("\n");
    const { PATH } = process.env;
    const env = { PATH, HOME: directory, LANG: "C.UTF-8" };
    const options = { cwd: directory, env };
    return (await promisify(execFile)("sh", ["-eux", "-c", script], options)).stdout;
  }

  interopTool({ command: "aws", debianPackage: "awscli" })("with the aws CLI", () => {
    test("a bucket gets a file", async () => {
      expect(await paste(/^Lines to paste.*aws CLI:$/)).toMatch(/upload: .* s3:\/\/photos\/README/);
    });
  });

  interopTool({ command: "curl", debianPackage: "curl" })("with curl", () => {
    test("a bucket gets a file, which comes back", async () => {
      expect(await paste(/^With curl:$/)).toBe(README);
    });
  });
});
