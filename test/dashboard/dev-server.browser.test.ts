/** Runs `npm run dev`. */
import { utimes } from "node:fs/promises";
import { resolve } from "node:path";
import { chromium } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { Daemon } from "../harness/cluster/daemon.ts";
import { temporaryDirectory } from "../harness/temporary-directory.ts";
import { CHROMIUM, describeInBrowser } from "./browser.ts";

const TIMEOUT_MS = 120_000;

describeInBrowser("the development server", () => {
  test("signs in, reloads on a change, serves only sources, and stops with its cluster", async () => {
    const options = ["--single", "--port", "0", "--dir", temporaryDirectory()];
    const dev = new Daemon([process.execPath, "deploy/build/dev.mjs", ...options]);
    onTestFinished(() => dev.kill("SIGTERM"));
    const findUrls = () => dev.stdout.match(/http:\S+/g) ?? undefined;
    const [link, s3 = ""] = await dev.until("it is ready", findUrls, { timeoutMs: TIMEOUT_MS });

    const browser = await chromium.launch({ executablePath: CHROMIUM });
    onTestFinished(() => browser.close());
    const page = await browser.newPage();
    page.setDefaultTimeout(TIMEOUT_MS);
    await page.goto(link);
    const signOut = page.getByRole("button", { name: "Sign out" });
    await signOut.waitFor();
    const now = new Date();
    await Promise.all([page.waitForEvent("load"), utimes("dashboard/shell/app.tsx", now, now)]);
    await signOut.waitFor();
    await browser.close();

    expect((await fetch(new URL(`/@fs${resolve("README.md")}`, link))).status).toBe(403);
    await dev.kill("SIGTERM");
    await dev.waitForExit();
    await expect(fetch(s3)).rejects.toThrow();
  });
});
