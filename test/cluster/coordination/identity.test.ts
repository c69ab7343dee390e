import { chmod, readdir, readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { inspect } from "node:util";
import { beforeEach, describe, expect, test } from "vitest";
import { toHex } from "../../../cluster/base/bytes.ts";
import { deriveCoordinatorIdentity } from "../../../cluster/coordination/identity.ts";
import { createKeyFile, readClusterKey } from "../../../cluster/coordination/key-file.ts";
import { CLUSTER_KEY_SIZE } from "../../../cluster/wire/handshake.ts";
import { digestId } from "../../../cluster/zookeeper/protocol/acl.ts";
import { expectRejection } from "../../support/expect-rejection.ts";
import { temporaryDirectory } from "../../support/temporary-directory.ts";
import { KEY, MapFixture } from "./map-fixture.ts";

const credentialsOf = (key: Uint8Array): string =>
  deriveCoordinatorIdentity(key).credentials.reveal();

test("the identity is derived from the key without containing it", () => {
  const credentials = credentialsOf(KEY);
  expect(credentials).toMatch(/^kelp:[0-9a-f]{64}$/);
  expect(credentialsOf(Uint8Array.from(KEY))).toBe(credentials);
  expect(credentials).not.toContain(toHex(KEY));
  expect(credentialsOf(new Uint8Array(32).fill(8))).not.toBe(credentials);
});

test("the derivation is stable, because existing ACLs depend on it", () => {
  // HKDF-SHA-256 of the all-zero key, computed independently.
  const password = "8a86b3b000ccef986ba09d631781534fb0a8278af65dfa26f6ab2f122dd01b1d";
  expect(credentialsOf(new Uint8Array(32))).toBe(`kelp:${password}`);
});

test("the ACL grants all permissions to this identity only", () => {
  const { acl, credentials } = deriveCoordinatorIdentity(KEY);
  expect(acl).toEqual([
    { perms: 31, id: { scheme: "digest", id: digestId(credentials.reveal()) } },
  ]);
});

test("the password is masked in inspect and JSON output", () => {
  const identity = deriveCoordinatorIdentity(KEY);
  const [, password = ""] = identity.credentials.reveal().split(":");
  expect(inspect(identity, { depth: 5, showHidden: true })).not.toContain(password);
  expect(JSON.stringify(identity)).not.toContain(password);
});

test("a session authenticates before any request, on every connection", async () => {
  const fixture = await MapFixture.start();
  const requests: string[] = [];
  fixture.server.losesRequest = ({ op }) => {
    if (op !== "ping") requests.push(op);
    return false;
  };
  const client = fixture.connect();
  await fixture.until(client.exists("/kelp"));
  fixture.server.dropConnections();
  await fixture.untilTrue(() => client.status === "disconnected");
  await fixture.until(client.exists("/kelp"));
  const { sessionId } = client;
  fixture.server.expire(sessionId);
  await fixture.untilTrue(() => client.status === "connected" && client.sessionId !== sessionId);
  await fixture.until(client.exists("/kelp"));
  expect(requests).toEqual(["auth", "exists", "auth", "exists", "auth", "exists"]);
});

test("a session creates znodes with the private ACL", async () => {
  const fixture = await MapFixture.start();
  const client = fixture.connect();
  await fixture.until(client.create("/kelp/x"));
  await fixture.until(client.transaction().create("/kelp/y").commit());
  const { acl } = deriveCoordinatorIdentity(KEY);
  expect(fixture.server.nodes.get("/kelp/x")?.acl).toEqual(acl);
  expect(fixture.server.nodes.get("/kelp/y")?.acl).toEqual(acl);
});

describe("the key file", () => {
  const DIGITS = "0123456789abcdef".repeat(4);

  let directory: string;
  let path: string;
  beforeEach(() => {
    directory = temporaryDirectory();
    path = join(directory, "key");
  });

  describe("readClusterKey", () => {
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
      await expectRejection(createKeyFile(path), "CONFIG_INVALID", "will not be overwritten");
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
