/** What a bundle may contain (invariant N15). Archives are read with the system's tar. */
import { execFileSync } from "node:child_process";
import { generateKeyPairSync, hash } from "node:crypto";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { formatBundle, redact } from "../../../admin/doctor/bundle.ts";
import { readHostFiles } from "../../../agent/doctor/host-inspector.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { formatPrivateKey } from "../../../cluster/auth/credential.ts";
import { DOCTOR_MESSAGES } from "../../../cluster/message/doctor.ts";
import { encode, tryDecode } from "../../../cluster/wire/codec.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeEach);

function write(name: string, text: string): void {
  mkdirSync(dirname(join(directory, name)), { recursive: true });
  writeFileSync(join(directory, name), text);
}

async function extract(documents = {}, member = "kelp-report", maxBytes?: number) {
  const files = await readHostFiles(directory, newLayout("id", {}), maxBytes);
  const input = formatBundle(documents, new Map([["h1", files]]));
  return execFileSync("tar", ["-xzOf", "-", member], { input, encoding: "utf8" });
}

test("includes only the layout and the daemons' logs", async () => {
  const others =
    "key tls/osd.0.pem keystone.json keystone.password log/gateway.1.access.log log/notes.log mon.1/kelp/1.log";
  for (const name of others.split(" ")) write(name, "excluded\n");
  symlinkSync("../keystone.password", join(directory, "log/osd.1.log"));
  for (const name of ["host.json", "log/osd.0.log", "log/osd.0.log.1"]) write(name, "included\n");
  expect((await extract()).match(/(?:in|ex)cluded/g)).toEqual(Array(3).fill("included"));
});

test("redacts every kind of secret in logs and in documents", async () => {
  const pem = formatPrivateKey(generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey);
  const generated = [
    hash("sha256", "cluster key", "hex"),
    hash("sha256", "SSE-C key", "base64"),
    hash("sha256", "sign-in link", "base64url"),
    `kelp1_${hash("sha512", "join token", "base64url")}`,
    `whsec_${hash("sha256", "webhook", "base64").slice(0, 32)}`,
    "abcdefghij234567".repeat(3).slice(0, 40),
  ];
  const lines = [
    ...generated.map((secret) => `failed with ${secret} again`),
    pem,
    '{"secretKey":"two \\"hunter2"}',
    "{ clientSecret: 'hunter2' }",
    "AWS_SECRET_ACCESS_KEY=hunter2",
    "Authorization: Basic hunter2",
    "sent Bearer hunter2",
    "X-Auth-Key: hunter2",
    "Cookie: a=1; kelp=hunter2",
    "GET /b/k?X-Amz-Signature=hunter2",
    "GET /v1/a/c/o?temp_url_sig=hunter2",
    "https://ann:hunter2@hooks.example/",
    "POST https://hooks.example/hunter2 failed",
    "https://hooks.example?code=hunter2",
    "KELP_SECRET_KEY=hunter2",
    "  secret key  hunter2",
    "kelp user create ann --secret-key hunter2",
  ];
  write("log/gateway.1.log", [...lines, ...lines.map((msg) => JSON.stringify({ msg }))].join("\n"));
  const text = await extract({ events: lines });
  const pemLines = pem.split("\n").slice(1, -2);
  for (const secret of [...generated, ...pemLines, "hunter2"])
    expect(text).not.toContain(secret.slice(-12));
  expect(text.match(/ again/g)).toHaveLength(3 * generated.length);
  expect(JSON.parse(await extract({ lines }, "kelp-report/lines.json"))).toHaveLength(lines.length);
});

test.each([
  "at async Journal.sync (file:///usr/lib/kelp/current/dist/osd/store/object-store.js:10:3)",
  "at async Journal.sync (osd/store/object-store.ts:10)",
  '{"name":"osd.3","cluster":"6b1d1a0e-93a5-4f0c-8f0e-2d9c3c1b7a55","msg":"10.0.0.1:6800 is down"}',
])("keeps %s", (line) => expect(redact(line)).toBe(line));

test("takes whole lines from the end of a large log", async () => {
  write("log/osd.0.log", `${"a line\n".repeat(10_000)}the end\n`);
  const text = await extract({}, "kelp-report/hosts/h1/osd.0.log", 10_000);
  expect(new Set(text.split("\n"))).toEqual(new Set(["a line", "the end", ""]));
  expect(text.length).toBeLessThan(10_000 / 4);
});

test("rejects a file name from an agent that would leave the archive's directory", () => {
  const { body } = DOCTOR_MESSAGES.hostFiles;
  const encoded = Buffer.from(encode(body, { files: [{ name: "aaaaaaaa", data: Buffer.of() }] }));
  encoded.write("a/../../", encoded.indexOf("aaaaaaaa"));
  expect(tryDecode(body, encoded)).toBeUndefined();
});
