import { expect, test } from "vitest";
import { createJsonPrinter, createTextPrinter } from "../../../cli/output/findings.ts";
import type { Finding } from "../../../client/damage.ts";

const SUMMARY = {
  damaged: 0,
  unavailable: 0,
  degraded: 0,
  dependent: 0,
  repairable: 0,
  isComplete: true,
  lostPgs: [],
  losses: [],
};
const FINDING: Finding = {
  subject: { kind: "bucket", name: "b" },
  location: { type: "key", key: `\x1b[2J\x9b\u202e\nbucket forged${"x".repeat(200)}` },
  state: "damaged",
  message: "stripe 0 is missing",
};

function render(create: typeof createTextPrinter, findings: readonly Finding[]): string {
  const chunks: string[] = [];
  const printer = create((text) => chunks.push(text), 80);
  for (const finding of findings) printer.print(finding);
  printer.end(SUMMARY, []);
  return chunks.join("");
}

test("text is bounded, fits the terminal and escapes hostile names", () => {
  const text = render(createTextPrinter, [
    ...Array(500).fill(FINDING),
    { ...FINDING, repair: "relink" },
  ]);
  for (const line of text.split("\n")) expect(line).toMatch(/^[ -~]{0,80}$/);
  expect(text.match(/^bucket/gm)).toHaveLength(1);
  expect(text).toContain("400 more");
  expect(text).toContain("relink");
});

test.each([0, 200])("JSON has all of %i findings, with exact names", (count) => {
  const findings = Array(count).fill(FINDING);
  expect(JSON.parse(render(createJsonPrinter, findings))).toEqual({ findings, summary: SUMMARY });
});

test.each([true, false])("advises --from-backup only with backups: %s", (hasBackups) => {
  const output: string[] = [];
  const printer = createTextPrinter((text) => output.push(text), 80, hasBackups);
  printer.print({ ...FINDING, subject: { kind: "volume", name: "v" } });
  printer.end({ ...SUMMARY, losses: [{ target: "volume:v", message: "", recordedMs: 0 }] }, []);
  expect(output.filter((line) => line.includes("--from-backup"))).toHaveLength(hasBackups ? 2 : 0);
});

test("prints the exact length of a byte range", () => {
  const output: string[] = [];
  const length = 1_500 << 20;
  createTextPrinter((text) => output.push(text), 80).print({
    subject: { kind: "volume", name: "v" },
    location: { type: "byte-range", offset: 0, length },
    state: "damaged",
    message: "the data is lost",
  });
  expect(output.join("")).toContain(String(length));
});

test("names the restore of each damaged volume and file system once", () => {
  const volume = { ...FINDING, subject: { kind: "volume", name: "v" } } as const;
  const files = { ...FINDING, subject: { kind: "file-system", name: "f" } } as const;
  const unknown = { ...volume, state: "unavailable" } as const;
  const text = render(createTextPrinter, [volume, volume, FINDING, files, unknown]);
  expect(text.match(/(?<=kelp restore )\S+/g)).toEqual(["volume:v", "fs:f/PATH"]);
});

test.each([
  { kind: "volume", location: { type: "byte-range", offset: 0, length: 1, snapshot: "s" } },
  { kind: "file-system", location: { type: "path", path: "/.snapshot/s/a" } },
] as const)("does not advise rolling back a $kind for a damaged snapshot", ({ kind, location }) => {
  const finding = { ...FINDING, subject: { kind, name: "a" }, location };
  expect(render(createTextPrinter, [finding])).not.toContain("kelp restore");
});
