import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { readyLines, shellWord } from "../../../cli/local-cluster/ready-report.ts";
import { plain } from "../../../cli/output/color.ts";

const READY = {
  s3: {
    endpoint: "http://127.0.0.1:65000",
    accessKey: "A".repeat(20),
    secretKey: "s".repeat(40),
  },
  zookeeper: "127.0.0.1:62181,127.0.0.1:62182,127.0.0.1:62183",
  admin: "http://127.0.0.1:65001",
  dir: "/work/.kelp",
};

test("all that is needed fits into 80 columns, and 24 lines with that of the cursor", () => {
  const lines = readyLines(READY, {
    paint: plain,
    tookMs: 5_210,
    prefix: "",
    osd: 2,
    isDetached: false,
  });
  expect(lines.filter((line) => line.length > 81)).toEqual([]);
  expect(lines.length).toBeLessThan(24);
  const text = lines.join("");
  expect(text).toMatch(/^Ready after 5\.2 s\. Ctrl-C ends it/);
  for (const part of [READY.s3.endpoint, READY.s3.secretKey, READY.zookeeper, "kelp watch"]) {
    expect(text).toContain(part);
  }
});

test("commands say where the cluster is if they would not find it", () => {
  const prefix = "KELP_DIR=/elsewhere ";
  const text = readyLines(READY, {
    paint: plain,
    tookMs: 1,
    prefix,
    osd: 1,
    isDetached: true,
  }).join("");
  expect(text).toContain("KELP_DIR=/elsewhere npx kelp watch");
  expect(text).toContain("KELP_DIR=/elsewhere npx kelp osd kill 1\n");
  expect(text).toContain("KELP_DIR=/elsewhere npx kelp down ends it");
});

test.each(["/work/.kelp", "/my files/$HOME", "/it's"])("a shell takes %s as one word", (text) => {
  expect(execFileSync("sh", ["-c", `printf %s ${shellWord(text)}`], { encoding: "utf8" })).toBe(
    text,
  );
});
