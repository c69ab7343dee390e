/** Tests the offline `kelp crush` commands through the command line. */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { encodeBinary } from "../../../../crush/format/binary.ts";
import { compileText } from "../../../../crush/format/text.ts";
import { printText } from "../../../../crush/format/text-printer.ts";
import { SAMPLE } from "../../../crush/map-texts.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { type Outcome, runInProcess, unwrap } from "../../kelp-command.ts";

const folder = useTemporaryDirectory(beforeEach);
beforeEach(() => {
  writeFileSync(join(folder, "map.txt"), SAMPLE);
  writeFileSync(join(folder, "map.bin"), encodeBinary(compileText(SAMPLE)));
  writeFileSync(join(folder, "bad.txt"), "device 0 osd.0\ndevice 0 osd.1\n");
  writeFileSync(join(folder, "bad.bin"), Uint8Array.of(0, 0, 1, 0, 9));
});

/** Arguments that end in .txt or .bin are resolved in the temporary directory. */
async function crush(...args: string[]): Promise<Outcome> {
  const paths = args.map((word) => (/\.(txt|bin)$/.test(word) ? join(folder, word) : word));
  const outcome = await runInProcess(["crush", ...paths]);
  return { ...outcome, err: outcome.err.replaceAll(`${folder}/`, "") };
}

const SUCCESS = { err: "", exitCode: 0 };

describe("kelp crush convert", () => {
  test("round-trip through files", async () => {
    expect(await crush("convert", "map.txt", "-o", "new.bin")).toEqual({ ...SUCCESS, out: "" });
    expect(readFileSync(join(folder, "new.bin"))).toEqual(readFileSync(join(folder, "map.bin")));
    await crush("convert", "new.bin", "--outfn", "new.txt", "--text");
    expect(readFileSync(join(folder, "new.txt"), "utf8")).toBe(printText(compileText(SAMPLE)));
  });

  test("prints text to stdout by default and accepts text input", async () => {
    const out = printText(compileText(SAMPLE));
    expect(await crush("convert", "map.bin")).toEqual({ ...SUCCESS, out });
    expect(await crush("convert", "map.txt")).toEqual({ ...SUCCESS, out });
  });

  test.each([
    [
      ["convert", "bad.txt", "-o", "x.bin"],
      1,
      "kelp: bad.txt: line 2, column 8: device 0 is already defined\n",
    ],
    [
      ["convert", "bad.bin"],
      1,
      "kelp: bad.bin: at byte 4: a number takes 4 bytes, but only 1 are left\n",
    ],
    [["convert", "none.bin"], 1, "kelp: none.bin: ENOENT: no such file or directory"],
    [["convert", "map.txt", "-o", "no/where/x.bin"], 1, "ENOENT"],
  ])("%j fails with the file name or position", async (args, exitCode, message) => {
    const outcome = await crush(...args);
    expect(outcome).toMatchObject({ exitCode, out: "" });
    expect(outcome.err).toContain(message);
  });
});

describe("kelp crush test", () => {
  const mapped = (out: string): string[] => [...out.matchAll(/ x (\d+) /g)].map(([, x]) => x ?? "");

  test("accepts crushtool's options", async () => {
    const args =
      "--test --show-mappings --rule 0 --num-rep 2 --min-x 5 --max-x 7 --weight 0 0 -w 2 0";
    const { out, err } = await crush("test", "-i", "map.bin", ...args.split(" "));
    expect(err).toBe("");
    expect(mapped(out)).toEqual(["5", "6", "7"]);
    expect(out).toMatch(/^(CRUSH rule 0 x \d \[[13],[13]\]\n){3}$/);
  });

  test.each([
    [["--x", "7"], 1],
    [["--min-x", "0", "--max-x", "9"], 10],
    [["--max-x", "9"], 1024],
    [["--min-x", "-5", "--max-x", "9"], 1024],
  ])("selects inputs with %j", async (args, count) => {
    const options = ["--show-mappings", "--rule", "0", "--num-rep", "1"];
    const { out } = await crush("test", "-i", "map.txt", ...options, ...args);
    expect(mapped(out)).toHaveLength(count);
  });

  test("prints weights on stderr, as crushtool does", async () => {
    const options = ["--show-utilization-all", "--x", "1", "--rule", "0", "--num-rep", "1"];
    const { out, err } = await crush("test", "-i", "map.txt", ...options, "--weight", "1", "0.5");
    expect(err).toBe("devices weights (hex): [10000,8000,10000,10000]\n");
    expect(out).toMatch(/^rule 0 \(all\), x = 1\.\.1, numrep = 1\.\.1\n/);
  });

  test.each([
    [["test", "--show-mappings"], "required option '-i, --infn <map>' not specified"],
    [["test", "-i", "map.txt"], "--show-*"],
    [["test", "-i", "map.txt", "--show-mappings", "--weight", "1"], "--weight 3 0.5"],
    [["test", "-i", "map.txt", "--show-mappings", "--weight", "1", "x"], "Expected a number."],
    [["test", "-i", "map.txt", "--num-rep", "2.5"], "Expected an integer."],
    [["test", "-i", "map.txt", "--num-rep", "1000000000"], "Expected at most 4096."],
  ])("%j is a usage error", async (args, message) => {
    const { err, exitCode } = await crush(...args);
    expect(exitCode).toBe(2);
    expect(unwrap(err)).toContain(message);
  });
});
