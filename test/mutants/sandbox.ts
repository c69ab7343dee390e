/** A temporary copy of the checkout. Mutants are applied here, never to the working tree. */
import { execFile, execFileSync } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { type Mutant, mutateSource } from "./mutant.ts";

const COMMAND_TIMEOUT_MS = 15 * 60_000;
const MAX_OUTPUT_BYTES = 256 * 2 ** 20;
/** Removing a check often leaves a name unused, which is not an error in a mutant. */
const COMPILER_FLAGS = ["--noUnusedLocals", "false", "--noUnusedParameters", "false"];

/** File contents by path, relative to the root of the checkout. */
export type Overlay = Readonly<Record<string, string>>;

export interface CommandResult {
  readonly succeeded: boolean;
  readonly output: string;
}

export class Sandbox {
  readonly #root = fs.mkdtempSync(join(tmpdir(), "kelp-mutants-"));

  /** Copies the files of `checkout` that git does not ignore. */
  static fromCheckout(checkout: string): Sandbox {
    const sandbox = new Sandbox();
    const listing = execFileSync(
      "git",
      ["-c", "safe.directory=*", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
      { cwd: checkout, encoding: "utf8" },
    );
    for (const path of listing.split("\0").filter(Boolean)) {
      const source = join(checkout, path);
      if (fs.existsSync(source)) fs.cpSync(source, join(sandbox.#root, path));
    }
    fs.symlinkSync(resolve(checkout, "node_modules"), join(sandbox.#root, "node_modules"));
    return sandbox;
  }

  clone(): Sandbox {
    const copy = new Sandbox();
    fs.cpSync(this.#root, copy.#root, { recursive: true });
    return copy;
  }

  /**
   * Returns the source and compiled file of each mutant, and leaves an unmutated build behind.
   * Throws if a mutant does not apply or has a type error. Mutants in different files share one
   * compiler run: with `isolatedModules`, a file's output depends on that file only.
   */
  async compile(mutants: readonly Mutant[]): Promise<Map<Mutant, Overlay>> {
    const overlays = new Map<Mutant, Overlay>();
    while (overlays.size < mutants.length) {
      const pending = mutants.filter((mutant) => !overlays.has(mutant));
      const batch = [...new Map(pending.map((mutant) => [mutant.file, mutant])).values()];
      const sources = batch.map((each) => [each.file, mutateSource(this.read(each.file), each)]);
      await this.withOverlay(Object.fromEntries(sources), async () => {
        await this.#build(batch);
        for (const mutant of batch) {
          const paths = [mutant.file, join("dist", mutant.file.replace(/\.ts$/, ".js"))];
          overlays.set(mutant, Object.fromEntries(paths.map((path) => [path, this.read(path)])));
        }
      });
    }
    await this.#build([]);
    return overlays;
  }

  /** Replaces files for the duration of `action`. */
  async withOverlay<T>(overlay: Overlay, action: () => Promise<T>): Promise<T> {
    const originals = Object.keys(overlay).map((path) => [path, this.read(path)]);
    this.write(overlay);
    try {
      return await action();
    } finally {
      this.write(Object.fromEntries(originals));
    }
  }

  run(command: string, args: readonly string[]): Promise<CommandResult> {
    const options = {
      cwd: this.#root,
      env: { ...process.env, KELP_PROPERTY_SEED: "1" },
      timeout: COMMAND_TIMEOUT_MS,
      maxBuffer: MAX_OUTPUT_BYTES,
    };
    return new Promise((settle) => {
      execFile(command, args, options, (error, stdout, stderr) => {
        settle({ succeeded: error === null, output: stdout + stderr });
      });
    });
  }

  read(path: string): string {
    return fs.readFileSync(join(this.#root, path), "utf8");
  }

  write(files: Overlay): void {
    for (const [path, text] of Object.entries(files)) {
      fs.writeFileSync(join(this.#root, path), text);
    }
  }

  remove(): void {
    fs.rmSync(this.#root, { recursive: true, force: true });
  }

  async #build(applied: readonly Mutant[]): Promise<void> {
    const { succeeded, output } = await this.run("node_modules/.bin/tsc", COMPILER_FLAGS);
    if (succeeded) return;
    const names = applied.filter(({ file }) => output.includes(file)).map(({ name }) => name);
    throw new Error(`${names.join(", ") || "the checkout"} failed to compile:\n${output}`);
  }
}
