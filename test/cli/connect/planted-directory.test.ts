/** Commands do not use a ./.kelp that another user has created (invariant N34). */
import { lchownSync, readdirSync, renameSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { findLayout, writeLayout } from "../../../agent/layout/data-directory.ts";
import { layoutPath } from "../../../agent/layout/layout.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { runInProcess } from "../kelp-command.ts";

const INVALID = 2;
const STRANGER = 65_534;

describe.runIf(process.getuid?.() === 0)("./.kelp", () => {
  let local: string;
  beforeEach(async () => {
    const cwd = temporaryDirectory();
    local = join(cwd, ".kelp");
    await writeLayout(local, newLayout("x", {}));
    vi.spyOn(process, "cwd").mockReturnValue(cwd);
    for (const name of ["KELP_DIR", "SUDO_UID"]) vi.stubEnv(name, undefined);
  });
  afterEach(() => {
    vi.restoreAllMocks();
    vi.unstubAllEnvs();
  });

  const giveAway = (path: string): void => lchownSync(path, STRANGER, STRANGER);
  const moveBehindLink = (): string => {
    renameSync(local, `${local}.real`);
    symlinkSync(`${local}.real`, local);
    return `${local}.real`;
  };

  test.each([
    ["directory", () => local],
    ["layout", () => layoutPath(local)],
    ["link", () => moveBehindLink() && local],
    ["link's target", moveBehindLink],
  ])("is ignored, with one notice, if another user owns the %s", (_, choosePath) => {
    const path = choosePath();
    expect(findLayout()?.directory).toBe(local);
    giveAway(path);
    const stderr = vi.spyOn(process.stderr, "write").mockReturnValue(true);
    expect([findLayout()?.directory, findLayout()?.directory]).not.toContain(local);
    expect(stderr.mock.calls).toEqual([[expect.stringContaining(local)]]);
  });

  test("of another user is used if it is named, or if that user ran sudo", () => {
    giveAway(local);
    expect(findLayout(".kelp")?.directory).toBe(local);
    vi.stubEnv("KELP_DIR", ".kelp");
    expect(findLayout()?.directory).toBe(local);
    vi.stubEnv("KELP_DIR", undefined).stubEnv("SUDO_UID", `${STRANGER}`);
    expect(findLayout()?.directory).toBe(local);
  });

  test.each(["up --fresh --yes --detach", "cluster recover", "s3 ls"])(
    "of another user makes this command fail: %s",
    async (command) => {
      giveAway(local);
      const before = readdirSync(local);
      const err = expect.stringContaining(`${STRANGER}`);
      expect(await runInProcess(command.split(" "))).toMatchObject({ exitCode: INVALID, err });
      expect(readdirSync(local)).toEqual(before);
    },
  );
});
