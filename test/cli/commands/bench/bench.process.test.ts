/** Runs `kelp bench placement` as a process. */

import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { printText } from "../../../../crush/format/text-printer.ts";
import { generateMap } from "../../../bench/placement/topology-fixture.ts";
import { type RunResult, runKelp } from "../../../harness/run-kelp.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { unwrap } from "../../kelp-command.ts";

const TINY = ["--racks", "2", "--hosts", "2", "--osds", "2", "--pgs", "64", "--replicas", "2"];

const placement = (...args: readonly string[]): RunResult =>
  runKelp(["bench", "placement", ...args]);

describe("kelp bench placement", () => {
  const directory = useTemporaryDirectory(beforeAll);

  function mapFile(): string {
    const file = join(directory, "map.txt");
    writeFileSync(file, printText(generateMap({ racks: 1, hosts: 3 })));
    return file;
  }

  test("prints tables on stdout and plain progress lines on stderr", () => {
    const { status, out, err } = placement(...TINY);
    expect(status).toBe(0);
    expect(out).toContain("2 racks x 2 hosts x 2 OSDs, equal weights");
    expect(out).toMatch(/^ +host removed /m);
    expect(out.split("\n").filter((line) => line.length > 80)).toEqual([]);
    expect(err).toMatch(/^placement +0 % {2}CRUSH: mapping$/m);
    expect(err).not.toContain("\r");
  });

  test("fits on one screen by default, with the command and the next prompt", () => {
    const lines = placement().out.trimEnd().split("\n");
    expect(lines[2]?.trim().split(/ +/)).toEqual(["CRUSH", "Kelp", "rendezvous", "ring", "jump"]);
    expect(lines.filter((line) => / –(?: |$)/.test(line))).toEqual([]);
    expect(lines.length).toBeLessThanOrEqual(22);
    expect(lines.filter((line) => line.length > 80 || line.includes("…"))).toEqual([]);
  });

  test("prints JSON and writes an HTML report", () => {
    const html = join(directory, "report.html");
    const { status, out } = placement(
      ...TINY,
      "--all",
      "--erasure",
      "2+2",
      "--json",
      "--html",
      html,
    );
    expect(status).toBe(0);
    const report = JSON.parse(out);
    expect(report).toMatchObject({ deviceCount: 8, pgCount: 64, replicas: 2, domain: "host" });
    expect(report.erasure).toBe("2+2");
    expect(report.schemes.length).toBeGreaterThanOrEqual(8);
    expect(readFileSync(html, "utf8")).toMatch(/^<!doctype html>/);
  });

  test("measures a map file with a rule given by name or ID", () => {
    const args = ["--map", mapFile(), "--pgs", "64", "--json"];
    const report = JSON.parse(placement(...args, "--rule", "placement").out);
    expect(report).toMatchObject({ deviceCount: 6, pgCount: 64, replicas: 3 });
    expect(report.cluster).toContain("map.txt, rule placement");
    const byId = JSON.parse(placement(...args, "--rule", "0").out);
    expect(byId.changes).toEqual(report.changes);
  });

  test.each([
    [["--racks", "0"], 2, "'0'"],
    [["--pgs", "1e6"], 2, "'1e6'"],
    [["--weights", "odd"], 2, "Allowed choices are equal, uneven"],
    [["--map", "x", "--hosts", "4"], 2, "cannot be used with"],
    [["--scheme", "/nowhere.mjs"], 1, "/nowhere.mjs: ENOENT"],
    [["--rule", "data"], 2, "--rule requires --map"],
    [["--racks", "1000", "--hosts", "1000"], 2, "too many"],
    [["--map", "/nowhere/at/all"], 1, "/nowhere/at/all: ENOENT"],
    [[...TINY, "--html", "/nowhere/at/all"], 1, "/nowhere/at/all: ENOENT"],
  ])("%j exits with %d", (args, expected, message) => {
    const { status, out, err } = placement(...args);
    expect({ status, out }).toEqual({ status: expected, out: "" });
    expect(unwrap(err)).toContain(message);
  });

  test("defaults to the first supported rule and explains an unsupported one", () => {
    const file = join(directory, "two-rules.txt");
    const rule = (name: string, id: number, steps: string) =>
      `rule ${name} { id ${id} type replicated min_size 1 max_size 10 ${steps} }`;
    const take = "step take a step choose firstn 1 type osd step emit";
    const text = [
      "device 0 osd.0\ndevice 1 osd.1\ntype 0 osd\ntype 1 root",
      "root a { id -1 alg straw2 hash 0 item osd.0 weight 1.0 item osd.1 weight 1.0 }",
      rule("twice", 0, `${take} ${take}`),
      rule("once", 1, "step take a step choose firstn 0 type osd step emit"),
    ].join("\n");
    writeFileSync(file, `${text}\n`);
    const args = ["--map", file, "--pgs", "16", "--replicas", "1", "--json"];
    const { status, out } = placement(...args);
    expect(status).toBe(0);
    expect(JSON.parse(out).cluster).toBe(`${file}, rule once`);
    const rejected = placement(...args, "--rule", "twice");
    expect(rejected.status).toBe(1);
    expect(unwrap(rejected.err)).toMatch(
      /rule "twice" cannot be measured.*rules are twice, once\n$/,
    );
  });

  test("adds a column for each --scheme, unless its name is taken", () => {
    const source = `export const create = ({ osds, replicas }) => ({
      place: () => osds.filter((osd) => osd.weight).slice(0, replicas).map((osd) => osd.id) });`;
    const run = (...names: string[]) => {
      const files = names.map((name) => join(directory, `${name}.mjs`));
      for (const file of files) writeFileSync(file, source);
      return placement(...TINY, "--domain", "osd", ...files.map((file) => `--scheme=${file}`));
    };
    expect(run("one", "two").out).toMatch(/jump +one +two$/m);
    expect(run("one", "one")).toMatchObject({ status: 2, out: "" });
    expect(run("kelp")).toMatchObject({ status: 2, out: "" });
  });

  test.each([
    ["is missing", undefined, "ceph-base"],
    ["fails", "echo bad map >&2; exit 3", "bad map"],
    ["prints nothing", "true", "no map"],
  ])("reports that osdmaptool %s, and leaves no files", (_, script, message) => {
    const env = {
      PATH: mkdtempSync(join(directory, "bin")),
      TMPDIR: mkdtempSync(join(directory, "tmp")),
    };
    if (script)
      writeFileSync(join(env.PATH, "osdmaptool"), `#!/bin/sh\n${script}`, { mode: 0o755 });
    const { status, out, err } = runKelp(["bench", "placement", ...TINY, "--peer"], { env });
    expect({ status, out }).toEqual({ status: 1, out: "" });
    expect(unwrap(err)).toContain(message);
    expect(readdirSync(env.TMPDIR).filter((name) => name.startsWith("kelp"))).toEqual([]);
  });

  test("lists the map's rules if --rule is unknown", () => {
    const { status, err } = placement("--map", mapFile(), "--rule", "other");
    expect(status).toBe(2);
    expect(err).toContain('no rule "other"; rules: placement');
  });
});
