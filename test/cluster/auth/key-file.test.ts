import { chmod, readdir, readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { createKeyFile, isPrivate, readKeyring } from "../../../cluster/auth/key-file.ts";
import { CLUSTER_KEY_SIZE } from "../../../cluster/wire/handshake.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const readClusterKey = async (path: string) => (await readKeyring(path)).clusterKey;

test.each([
  ["640", 0, 1000, true],
  ["660", 0, 1000, false],
  ["644", 0, 1000, false],
  ["640", 0, 0, false],
  ["640", 1000, 1000, false],
])("mode %s with owner %i is private for user %i: %s", (mode, uid, processUid, expected) => {
  expect(isPrivate({ mode: Number.parseInt(mode, 8), uid }, processUid)).toBe(expected);
});

describe("the key file", () => {
  const DIGITS = "0123456789abcdef".repeat(4);

  let directory: string;
  let path: string;
  beforeEach(() => {
    directory = temporaryDirectory();
    path = join(directory, "key");
  });

  describe("reading", () => {
    test("accepts 64 hexadecimal digits, ignoring surrounding whitespace", async () => {
      await writeFile(path, `\n${DIGITS.toUpperCase()} \n`, { mode: 0o600 });
      const key = await readClusterKey(path);
      expect(Buffer.from(key).toString("hex")).toBe(DIGITS);
      expect(key.byteLength).toBe(CLUSTER_KEY_SIZE);
    });

    test.each([
      ["is too short", DIGITS.slice(1)],
      ["is too long", `${DIGITS}0`],
      ["is not hexadecimal", "g".repeat(64)],
      ["is empty", ""],
    ])("rejects a file that %s, and says how to create a key", async (_, text) => {
      await writeFile(path, text, { mode: 0o600 });
      await expectRejection(readClusterKey(path), "CONFIG_INVALID", "openssl rand -hex 32");
    });

    test.each([0o640, 0o604, 0o660])(
      "rejects a file accessible to others (mode %o)",
      async (mode) => {
        await writeFile(path, DIGITS, { mode: 0o600 });
        await chmod(path, mode);
        await expectRejection(readClusterKey(path), "CONFIG_INVALID", `chmod 600 ${path}`);
      },
    );

    test("reports a missing file", async () => {
      await expectRejection(readClusterKey(path), "CONFIG_INVALID", "ENOENT");
    });
  });

  describe("createKeyFile", () => {
    test("writes 64 digits and a newline with mode 600", async () => {
      const key = await createKeyFile(path);
      expect(await readFile(path, "utf8")).toMatch(/^[0-9a-f]{64}\n$/);
      expect((await stat(path)).mode & 0o777).toBe(0o600);
      expect(Buffer.from(await readClusterKey(path)).equals(key)).toBe(true);
      expect(await readdir(directory)).toEqual(["key"]);
    });

    test("generates a different key each time", async () => {
      const keys = await Promise.all([createKeyFile(path), createKeyFile(`${path}2`)]);
      expect(Buffer.from(keys[0]).equals(keys[1])).toBe(false);
    });

    test("does not overwrite an existing file", async () => {
      await writeFile(path, "precious");
      await expect(createKeyFile(path)).rejects.toMatchObject({
        code: "CONFIG_INVALID",
        cause: { code: "EEXIST" },
      });
      expect(await readFile(path, "utf8")).toBe("precious");
      expect(await readdir(directory)).toEqual(["key"]);
    });

    test("has one winner when run concurrently", async () => {
      const attempts = await Promise.allSettled([createKeyFile(path), createKeyFile(path)]);
      expect(attempts.map(({ status }) => status).toSorted()).toEqual(["fulfilled", "rejected"]);
      const winningKey = attempts.find((attempt) => attempt.status === "fulfilled")?.value;
      expect(Buffer.from(winningKey ?? []).equals(await readClusterKey(path))).toBe(true);
    });

    test("reports why the file cannot be written", async () => {
      const result = createKeyFile(join(directory, "none", "key"));
      await expectRejection(result, "CONFIG_INVALID", "ENOENT");
    });
  });
});
