import { execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import {
  digestDeclaration,
  loadDeclaration,
  MAX_APPLY_ALIASES,
  MAX_APPLY_FILE_BYTES,
} from "../../../admin/apply/file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { generateNextKey } from "../../../cluster/auth/secrets.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeAll);
const SECRET = "do-not-show-this";

function load(text: string, env: Record<string, string> = {}) {
  writeFileSync(join(directory, "kelp.yaml"), text);
  return loadDeclaration(join(directory, "kelp.yaml"), env);
}

function rejectionOf(text: string): string {
  try {
    load(text);
  } catch (error) {
    expect(error).toMatchObject({ code: "INVALID" });
    return (error as Error).message;
  }
  return expect.unreachable("the file was accepted");
}

const withSecret = (value: string) => `alerts:\n  chat:\n    url: ${value}\n`;

test("reports every mistake with its line", () => {
  const message = rejectionOf(`users:
  ann:
    role: king
    qouta: 1G
buckets:
  photos:
    history: 7
    grants:
      - { user: ann, access: read }
      - { user: ann }
    lifecycle:
volumes:
  disk: { size: large }
`);
  const lines = [...message.matchAll(/kelp\.yaml:(\d+):/g)].map(([, line]) => Number(line));
  expect(lines.toSorted((left, right) => left - right)).toEqual([3, 4, 6, 7, 10, 11, 13]);
});

test.each(["off", "false"])("reads the duration %s as 0", (value) => {
  const { declaration } = load(`volumes: { disk: { history: ${value} } }`);
  expect(declaration).toEqual({ volumes: { disk: { history: 0 } } });
});

test("reads secrets from the environment, and from files next to the file", () => {
  writeFileSync(join(directory, "url"), `${SECRET}\n`);
  for (const reference of ["{ file: url }", "{ env: URL }"]) {
    const { declaration } = load(withSecret(reference), { URL: SECRET });
    expect(Object.values(declaration.alerts ?? {})[0]?.url?.reveal()).toBe(SECRET);
    expect(JSON.stringify(declaration)).not.toContain(SECRET);
  }
});

test.each([
  SECRET,
  `*${SECRET}`,
  `!${SECRET}`,
  `"${SECRET}`,
  `|${SECRET}`,
  `{ ${SECRET} }`,
  "{}",
  "{ env: UNSET }",
  "{ env: toString }",
  "{ file: missing }",
  "{ file: /dev/null }",
  "{ file: /dev/zero }",
  "{ file: url, env: URL }",
])("rejects the secret %s without quoting it", (value) => {
  const message = rejectionOf(withSecret(value));
  expect(message).toMatch(/kelp\.yaml:[34]:/);
  expect(message).not.toContain(SECRET);
});

test.each([":", " ", "="])("does not quote a secret that %j joins to its field", (separator) => {
  const message = rejectionOf(`alerts: { chat: { password${separator}${SECRET} } }`);
  expect(message).not.toContain(SECRET);
});

const repeat = (name: string, count: number) => `[${Array(count).fill(`*${name}`).join()}]`;

test.each(
  Object.entries({
    "is empty": "",
    "has two documents": "users: {}\n---\nusers: {}",
    "repeats a key": "users: { ann: {}, ann: {} }",
    "is too large": `users: {}\n${"#".repeat(MAX_APPLY_FILE_BYTES)}`,
    "has too many aliases": `users: { a: { email: &a a, groups: ${repeat("a", MAX_APPLY_ALIASES + 1)} } }`,
    "nests aliases": `users: { a: { policy: { a: &a [1], b: &b ${repeat("a", 30)}, c: &c ${repeat("b", 30)}, d: ${repeat("c", 30)} } } }`,
    "has a circular alias": "users: { a: { policy: &a { b: *a } } }",
    "nests 100 lists": `users: { a: { policy: { b: ${"[".repeat(100)}${"]".repeat(100)} } } }`,
    "nests too deeply": `users: { a: { policy: { b: ${"[".repeat(5_000)}${"]".repeat(5_000)} } } }`,
  }),
)("rejects a file that %s", (_, text) => void rejectionOf(text));

test("the digest follows the values and secrets, and survives a rotation of the cluster key", () => {
  const key = randomBytes(32);
  const digest = (text: string, url: string, clusterKey: Uint8Array = key) =>
    digestDeclaration(new Keyring(clusterKey), load(text, { URL: url }));
  const text = withSecret("{ env: URL }");
  const original = digest(text, "one");
  expect(digest(`# A comment\n${text}`, "one")).toBe(original);
  expect(digest(text, "one", generateNextKey(key, REAL_MACHINE))).toBe(original);
  expect(digest(text, "two")).not.toBe(original);
  expect(digest(`${text}users: { ann: {} }`, "one")).not.toBe(original);
  expect(digest(text, "one", randomBytes(32))).not.toBe(original);
});

test("the examples in docs/reference/apply.md are valid", () => {
  const blocks = readFileSync("docs/reference/apply.md", "utf8").split("```yaml\n").slice(1);
  const text = blocks.map((block) => block.slice(0, block.indexOf("```"))).join("");
  writeFileSync(join(directory, "chat-url"), "a");
  const env = { APP_SECRET: "a", VAULT_ACCESS_KEY: "a", VAULT_SECRET_KEY: "a" };
  expect(load(text.replace("secrets/", ""), env).declaration).not.toEqual({});
});

test("a server refuses a pipe as the file or as a secret, but follows links", () => {
  const pathOf = (name: string) => join(directory, name);
  const loadAtStart = (name: string) =>
    loadDeclaration(pathOf(name), {}, { regularFilesOnly: true });
  execFileSync("mkfifo", [pathOf("pipe")]);
  writeFileSync(pathOf("piped.yaml"), withSecret("{ file: pipe }"));
  // With a writer, a missing check fails the test instead of blocking it.
  const writer = spawn("sh", ["-c", 'while :; do echo "{}" > pipe; done'], { cwd: directory });
  onTestFinished(() => void writer.kill());
  for (const name of ["pipe", "piped.yaml"])
    expect(() => loadAtStart(name)).toThrow(expect.objectContaining({ code: "INVALID" }));

  writeFileSync(pathOf("target"), SECRET);
  symlinkSync("target", pathOf("link"));
  writeFileSync(pathOf("linked.yaml"), withSecret("{ file: link }"));
  const [alert] = Object.values(loadAtStart("linked.yaml").declaration.alerts ?? {});
  expect(alert?.url?.reveal()).toBe(SECRET);
});
