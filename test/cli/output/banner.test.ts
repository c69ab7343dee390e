import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { formatBanner } from "../../../cli/output/banner.ts";
import { plain } from "../../../cli/output/text.ts";
import { shellQuote } from "../../../cluster/base/format.ts";

const READY = {
  s3: {
    endpoint: "http://127.0.0.1:65000",
    accessKey: "A".repeat(20),
    secretKey: "s".repeat(40),
  },
  swift: { authUrl: "http://127.0.0.1:65000/auth/v1.0", user: "A".repeat(20), key: "s".repeat(40) },
  dashboard: `http://127.0.0.1:65002/#/sign-in/${"t".repeat(32)}`,
  nbd: "nbd://127.0.0.1:10809",
  nfs: "127.0.0.1:2049",
  zookeeper: "127.0.0.1:62181,127.0.0.1:62182,127.0.0.1:62183",
  admin: "http://127.0.0.1:65001",
  dir: "/srv/.kelp",
};

test("the banner fits an 80x24 terminal", () => {
  const lines = formatBanner(READY, {
    paint: plain,
    tookMs: 5_210,
    kelp: "npx kelp",
    osd: 2,
    isDetached: false,
  });
  expect(lines.filter((line) => line.length > 81)).toEqual([]);
  expect(lines.length).toBeLessThan(24);
  const text = lines.join("");
  expect(text).toMatch(/^Ready after 5\.2 s\. Press Ctrl-C to stop/);
  for (const part of [
    READY.s3.endpoint,
    READY.s3.secretKey,
    READY.swift.authUrl,
    READY.nbd,
    READY.nfs,
    READY.zookeeper,
    READY.dashboard,
    "kelp watch",
  ]) {
    expect(text).toContain(part);
  }
});

test("example commands set KELP_DIR for a non-default directory", () => {
  const text = formatBanner(READY, {
    paint: plain,
    tookMs: 1,
    kelp: "KELP_DIR=/elsewhere npx kelp",
    osd: 1,
    isDetached: true,
  }).join("");
  expect(text).toContain("KELP_DIR=/elsewhere npx kelp watch");
  expect(text).toContain("KELP_DIR=/elsewhere npx kelp osd kill 1\n");
  expect(text).toContain("Stop with KELP_DIR=/elsewhere npx kelp down");
});

test.each(["/srv/.kelp", "/my files/$HOME", "/it's"])("quotes %s as one shell word", (text) => {
  expect(execFileSync("sh", ["-c", `printf %s ${shellQuote(text)}`], { encoding: "utf8" })).toBe(
    text,
  );
});
