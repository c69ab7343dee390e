/** A temporary copy of the checkout. Mutants are applied here, never to the working tree. */
import { type ChildProcess, execFile, execFileSync, fork } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import type { JsonTestResults } from "vitest/node";
import { compiledPath } from "../../harness/kelp-script.ts";
import { type Mutant, mutateSource } from "./mutant.ts";
import type { TestRequest } from "./vitest-server.ts";

const VITEST_SERVER = compiledPath("test/campaigns/mutants/vitest-server.js");
const COMMAND_TIMEOUT_MS = 15 * 60_000;
const MAX_OUTPUT_BYTES = 256 * 2 ** 20;
/** Removing a check often leaves a name unused, which is not an error in a mutant. */
const COMPILER_FLAGS = ["--noUnusedLocals", "false", "--noUnusedParameters", "false"];
const BUILD_SCRIPT = "deploy/build/main.mjs";
const MOVED_BUILD_SCRIPT = "deploy/build/sandbox.mjs";

/** File contents by path, relative to the root of the checkout. */
export type Overlay = Readonly<Record<string, string>>;

export interface CommandResult {
  readonly succeeded: boolean;
  readonly output: string;
}

export class Sandbox {
  readonly #root = fs.mkdtempSync(join(tmpdir(), "kelp-mutants-"));
  readonly #changedFiles = new Set<string>();
  #vitest: ChildProcess | undefined;

  /** Copies the files of `checkout` that git does not ignore. */
  static fromCheckout(checkout: string): Sandbox {
    const sandbox = new Sandbox();
    const git = (...args: string[]) =>
      execFileSync("git", args, { cwd: sandbox.#root, encoding: "utf8" });
    // An empty repository lists the files, because the checkout may be an unpacked archive.
    git("init", "--quiet");
    const workTree = `--work-tree=${resolve(checkout)}`;
    const listing = git(workTree, "ls-files", "-z", "--others", "--exclude-standard");
    for (const path of listing.split("\0").filter(Boolean)) {
      fs.cpSync(join(checkout, path), join(sandbox.#root, path));
    }
    fs.symlinkSync(resolve(checkout, "node_modules"), join(sandbox.#root, "node_modules"));
    // Bundling each mutant would take longer than its test, so daemons run from single modules.
    fs.symlinkSync("build", join(sandbox.#root, "dist"));
    const dashboard = join(checkout, "dist/dashboard");
    if (fs.existsSync(dashboard))
      fs.cpSync(dashboard, join(sandbox.#root, "build/dashboard"), { recursive: true });
    // Vitest's global setup must not write bundles over the modules.
    sandbox.#write({ [MOVED_BUILD_SCRIPT]: sandbox.read(BUILD_SCRIPT), [BUILD_SCRIPT]: "" });
    return sandbox;
  }

  clone(): Sandbox {
    const copy = new Sandbox();
    fs.cpSync(this.#root, copy.#root, { recursive: true, verbatimSymlinks: true });
    return copy;
  }

  /**
   * Returns the source and compiled file of each mutant, and leaves an unmutated build behind.
   * Throws if a mutant does not apply or has a syntax error.
   */
  async compile(mutants: readonly Mutant[]): Promise<Map<Mutant, Overlay>> {
    const copies = await this.#runCompiler(mutants, process.execPath, [
      MOVED_BUILD_SCRIPT,
      "modules",
    ]);
    return new Map(
      copies.map(({ mutant, path, source }) => {
        const compiled = this.read(outputPath(path));
        return [mutant, { [mutant.file]: source, [outputPath(mutant.file)]: compiled }];
      }),
    );
  }

  /** Throws if a mutant has a type error, which could fail its killer for the wrong reason. */
  async checkTypes(mutants: readonly Mutant[]): Promise<void> {
    await this.#runCompiler(mutants, "node_modules/.bin/tsc", COMPILER_FLAGS);
  }

  /** Each mutant is compiled as a copy next to its original, so one run covers them all. */
  async #runCompiler(mutants: readonly Mutant[], command: string, args: readonly string[]) {
    const copies = mutants.map((mutant, index) => ({
      mutant,
      path: mutant.file.replace(/\.ts$/, `.mutant-${index}.ts`),
      source: mutateSource(this.read(mutant.file), mutant),
    }));
    this.#write(Object.fromEntries(copies.map(({ path, source }) => [path, source])));
    const { succeeded, output } = await this.run(command, args);
    for (const { path } of copies) fs.rmSync(join(this.#root, path));
    if (!succeeded) {
      const broken = copies.filter(({ path }) => output.includes(path));
      const names = broken.map(({ mutant }) => mutant.name).join(", ");
      throw new Error(`${names || "the checkout"} failed to compile:\n${output}`);
    }
    return copies;
  }

  /** Replaces files for the duration of `action`. */
  async withOverlay<T>(overlay: Overlay, action: () => Promise<T>): Promise<T> {
    const originals = Object.keys(overlay).map((path) => [path, this.read(path)]);
    this.#write(overlay);
    try {
      return await action();
    } finally {
      this.#write(Object.fromEntries(originals));
    }
  }

  run(command: string, args: readonly string[]): Promise<CommandResult> {
    const options = { cwd: this.#root, timeout: COMMAND_TIMEOUT_MS, maxBuffer: MAX_OUTPUT_BYTES };
    return new Promise((settle) => {
      execFile(command, args, options, (error, stdout, stderr) => {
        settle({ succeeded: error === null, output: stdout + stderr });
      });
    });
  }

  /** Runs tests up to the first failure. Returns no results if Vitest crashes or hangs. */
  runTests(path: string, namePattern: string): Promise<JsonTestResults["testResults"]> {
    const vitest = this.#vitest?.connected ? this.#vitest : this.#startVitest();
    const request: TestRequest = { path, namePattern, changedFiles: [...this.#changedFiles] };
    this.#changedFiles.clear();
    return new Promise((settle) => {
      const timer = setTimeout(() => vitest.kill(), COMMAND_TIMEOUT_MS);
      const finish = (report?: JsonTestResults) => {
        clearTimeout(timer);
        vitest.off("message", finish).off("disconnect", finish);
        settle(report?.testResults ?? []);
      };
      vitest.on("message", finish).on("disconnect", finish).send(request);
    });
  }

  #startVitest(): ChildProcess {
    // The vitest command sets the first three variables, but createVitest does not.
    const env = { TEST: "true", VITEST: "true", NODE_ENV: "test", KELP_PROPERTY_SEED: "1" };
    const vitest = fork(VITEST_SERVER, {
      cwd: this.#root,
      env: { ...process.env, ...env },
      execArgv: [],
      stdio: "ignore",
    });
    this.#vitest = vitest;
    return vitest.on("error", () => vitest.kill());
  }

  read(path: string): string {
    return fs.readFileSync(join(this.#root, path), "utf8");
  }

  #write(files: Overlay): void {
    for (const [path, text] of Object.entries(files)) {
      fs.writeFileSync(join(this.#root, path), text);
      this.#changedFiles.add(path);
    }
  }

  remove(): void {
    if (this.#vitest?.connected) this.#vitest.disconnect();
    fs.rmSync(this.#root, { recursive: true, force: true });
  }
}

function outputPath(source: string): string {
  return join("build", source.replace(/\.ts$/, ".js"));
}
