/** The launcher and the install script of the archive and the .deb, with a shell in place of Node. */
import { execFileSync, spawn } from "node:child_process";
import { cpSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeEach);
const prefix = join(directory, "a prefix");
const run = (file: string, ...args: string[]) => `${execFileSync(file, args)}`.trim();

function install(version: number, script = `[ "$1" ] && echo ${version} || echo "$0"`): void {
  const source = join(directory, `${version}`);
  mkdirSync(join(source, "dist/cli"), { recursive: true });
  writeFileSync(join(source, "dist/cli/main.js"), script);
  cpSync("/bin/sh", join(source, "libexec/node"), { dereference: true });
  cpSync("deploy/package/kelp", join(source, "bin/kelp"));
  cpSync("deploy/package/install", join(source, "install"));
  run(join(source, "install"), prefix);
}

describe.runIf(process.platform === "linux")("install", () => {
  test("keeps the current release, the previous one and those in use", () => {
    install(1);
    const daemon = spawn(join(prefix, "current/libexec/node"));
    onTestFinished(() => void daemon.kill());
    for (const version of [2, 3, 4]) install(version);
    const releases = readdirSync(join(prefix, "releases"))
      .join()
      .match(/kelp-\d/g);
    expect(releases).toEqual(["kelp-1", "kelp-3", "kelp-4"]);
  });

  test("refuses a release that cannot run, and launches through the link `current`", () => {
    install(1);
    expect(() => install(2, "exit 1")).toThrow();
    const command = join(directory, "kelp");
    symlinkSync("a prefix/current/bin/kelp", command);
    expect(run(command, "--version")).toBe("1");
    expect(run(command)).toBe(join(prefix, "current/dist/cli/main.js"));
  });
});
