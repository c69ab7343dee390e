import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { Mutant } from "./mutant.ts";
import { Sandbox } from "./sandbox.ts";
import { runKiller } from "./verdict.ts";

describe("the mutant runner", () => {
  const PROJECT = {
    ".gitignore": "node_modules",
    "package.json": '{ "type": "module" }',
    "tsconfig.json": JSON.stringify({
      compilerOptions: { noEmit: true, lib: ["es2023"], types: [] },
      include: ["src"],
      exclude: [],
    }),
    "src/quorum.ts": "export const quorum = (size: number): number => (size >> 1) + 1;",
    "test/quorum.test.ts": `
      import { expect, test } from "vitest";
      import { quorum } from "../src/quorum.ts";
      test("exact (3)", () => expect(quorum(3)).toBe(2));
      test("weak", () => expect(quorum(3)).toBeLessThan(4));
      test("broken", () => expect(quorum(3)).toBe(7));
      test("kills its worker", () => process.kill(process.pid, "SIGKILL"));
      test("kills Vitest", () => [process.ppid, process.pid].map((pid) => process.kill(pid, 9)));
      test("is isolated", () => expect(globalThis.seen ??= quorum(3)).toBe(2));
      test("hangs", () => new Promise((done) => quorum(3) === 2 && done()), 100);`,
  };
  const MINORITY: Mutant = {
    name: "minority",
    invariant: "A quorum is a majority.",
    file: "src/quorum.ts",
    find: " + 1",
    replace: "",
    killedBy: { test: "test/quorum.test.ts", title: "exact" },
  };
  let checkout: string;
  let sandbox: Sandbox;

  beforeAll(() => {
    checkout = fs.mkdtempSync(join(tmpdir(), "kelp-mutants-test-"));
    for (const [path, text] of Object.entries(PROJECT)) {
      fs.mkdirSync(dirname(join(checkout, path)), { recursive: true });
      fs.writeFileSync(join(checkout, path), text);
    }
    fs.symlinkSync(resolve("node_modules"), join(checkout, "node_modules"));
    fs.cpSync("deploy/build", join(checkout, "deploy/build"), { recursive: true });
    sandbox = Sandbox.fromCheckout(checkout);
  });

  afterAll(() => {
    sandbox.remove();
    fs.rmSync(checkout, { recursive: true });
  });

  test.each([
    ["exact (3)", "killed", "test/quorum.test.ts: exact (3)"],
    ["kills its worker", "invalid", "no test"],
    ["kills Vitest", "invalid", "no test"],
    ["is isolated", "killed", "is isolated"],
    ["weak", "survived", "1 tests passed"],
    ["broken", "invalid", "also fails without the mutant"],
    ["hangs", "invalid", "timed out"],
    ["renamed", "invalid", "no test"],
  ])("with the killer %j, reports the mutant as %s", async (title, status, detail) => {
    const overlay = assertDefined((await sandbox.compile([MINORITY])).get(MINORITY), "overlay");
    const verdict = await runKiller(sandbox, overlay, { test: "test/quorum.test.ts", title });
    expect(verdict).toEqual({ status, detail: expect.stringContaining(detail) });
  });

  test.each([
    [{ find: " + 2" }, "found 0"],
    [{ find: "size" }, "found 2"],
    [{ replace: " +" }, "minority failed to compile"],
  ])("rejects a mutant with %j", async (change, message) => {
    await expect(sandbox.compile([{ ...MINORITY, ...change }])).rejects.toThrow(message);
  });

  test("checks the types of mutants", async () => {
    await sandbox.checkTypes([MINORITY]);
    const mistyped = { ...MINORITY, replace: ' + "1"' };
    await expect(sandbox.checkTypes([mistyped])).rejects.toThrow("minority failed to compile");
  });
});
