/** The first visit after `kelp bootstrap`, in a browser that does not trust the cluster's CA. */
import { spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { buffer } from "node:stream/consumers";
import { chromium, type Page } from "playwright-core";
import { beforeEach, expect, test } from "vitest";
import { Machine } from "../agent/host/machine.ts";
import { useCleanup } from "../harness/cleanup.ts";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";
import { CHROMIUM, describeInBrowser, expectPresentable } from "./browser.ts";

const OPTIONS = { timeout: 600_000, skip: spawnSync("unshare", ["-mu", "true"]).status !== 0 };
/** Hosts use fixed ports, so this one gets a loopback address that no other test has. */
const ADDRESS = `127.96.${process.pid % 250}.1`;
const SCRIPT = 'localStorage.ran = "yes"';
const HOSTILE_FILES = [
  ["a.js", "text/javascript", `if (self.document) ${SCRIPT}; else postMessage(1)`],
  ["a.html", "text/html", `<script>${SCRIPT}</script>`],
  [
    "a.svg",
    "image/svg+xml",
    `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9"><script>${SCRIPT}</script></svg>`,
  ],
  [
    "a.pdf",
    "application/pdf",
    "%PDF-1.4\n1 0 obj<</OpenAction<</S/JavaScript/JS(app.alert(1))>>>>",
  ],
].map(([name = "", mimeType = "", text = ""]) => ({ name, mimeType, buffer: Buffer.from(text) }));

const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

/** Returns a relay URL that asks the gateway to serve the object inline. */
function requestUrl(page: Page, secret: string, key: string, type: string): Promise<string> {
  const query = { "response-content-type": type, "response-content-disposition": "inline" };
  const body = JSON.stringify({ method: "GET", bucket: "photos", key, query });
  const init = JSON.stringify({ method: "POST", headers: { "x-session-secret": secret }, body });
  return page.evaluate(
    `fetch("/v1/s3/presigned-urls", ${init}).then((r) => r.json()).then((r) => r.url)`,
  );
}

async function expectInert(page: Page, url: string, content: Buffer): Promise<void> {
  const outcomes = await page.evaluate(`Promise.all([
    import("${url}").then(() => "load", () => "error"),
    ...[
      document.head.appendChild(Object.assign(document.createElement("script"), { src: "${url}" })),
      new Worker("${url}"),
    ].map((target) => new Promise((resolve) => {
      target.onload = target.onmessage = target.onerror = ({ type }) => resolve(type);
    })),
  ])`);
  expect(outcomes).toEqual(["error", "error", "error"]);
  expect(await download(page, () => page.evaluate(`location.assign("${url}")`))).toEqual(content);
  expect(await page.evaluate("localStorage.ran")).toBeUndefined();
}

async function download(page: Page, start: () => Promise<unknown>): Promise<Buffer> {
  const [file] = await Promise.all([page.waitForEvent("download"), start()]);
  return await buffer(await file.createReadStream());
}

describeInBrowser("a bootstrapped host", () => {
  test("A21: one certificate warning is enough, and no stored object runs", OPTIONS, async () => {
    const script = "/mnt/kelp/dist/cli/main.js";
    const host = new Machine({ name: "a", root, script, mounts: { "/mnt/kelp": process.cwd() } });
    onCleanup(async () => host.kill());
    const banner = await host.run(
      `kelp bootstrap --address ${ADDRESS} --no-nbd --no-nfs --disk /mnt/disk1`,
    );
    const browser = await chromium.launch({
      executablePath: CHROMIUM,
      args: ["--no-proxy-server"],
    });
    onCleanup(() => browser.close());
    const page = await browser.newPage();
    page.setDefaultTimeout(60_000);
    const button = (name: string) => page.getByRole("button", { name, exact: true }).first();
    const link = (name: string) => page.getByRole("link", { name, exact: true }).first();
    const signInLink = banner.split(/\s/).find((word) => word.includes(":9080/")) ?? "";
    await expect(page.goto(signInLink)).rejects.toThrow("ERR_CERT_AUTHORITY_INVALID");
    await page.locator("#details-button").click();
    await page.locator("#proceed-link").click();
    await button("Sign out").waitFor();
    const { out: diagnosis } = await host.try("kelp doctor");
    for (const command of ["kelp auth check-key", "kelp alert create", "kelp backup enable"]) {
      for (const output of [banner, diagnosis]) expect(output).toContain(command);
      await page.getByText(command).waitFor();
    }
    await button("Add API key").waitFor();
    await expectPresentable(page, "overview-reminders");

    // An API key replaces the one-time link.
    await button("Add API key").click();
    await button("Copy secret key").waitFor();
    const keyPair = await page.getByRole("dialog").locator("code").allTextContents();
    await expectPresentable(page, "overview-api-key");
    await button("Done").click();
    await button("Add API key").waitFor({ state: "hidden" });
    await button("Sign out").click();
    await page.getByRole("heading", { name: "Sign in to Kelp" }).waitFor();
    await page.getByLabel("Access key").fill(keyPair[0] ?? "");
    await page.getByLabel("Secret key").fill(keyPair[1] ?? "");
    await button("Sign in").click();
    await link("Open Alerts").waitFor();

    const origins = new Set<string>();
    let secret = "";
    page.on("request", (request) => {
      origins.add(new URL(request.url()).origin);
      secret ||= request.headers()["x-session-secret"] ?? "";
    });

    await link("Buckets").click();
    await button("Create bucket").click();
    await page.getByRole("dialog").getByLabel("Name").fill("photos");
    await button("Create").click();
    await page.getByText("This bucket is empty").waitFor();
    const large = randomBytes(17 << 20);
    writeFileSync(host.pathOf("large"), large);
    await page.getByLabel("Upload files").setInputFiles(HOSTILE_FILES);
    await page.getByLabel("Upload files").setInputFiles(host.pathOf("large"));
    await button("Clear uploads").click();
    await link("large").click();
    expect((await download(page, () => button("Download").click())).equals(large)).toBe(true);
    await page.goBack();
    await link("a.svg").click();
    const readWidth = () => page.evaluate('document.querySelector("main img")?.naturalWidth');
    await expect.poll(readWidth, { timeout: 60_000 }).toBe(9);
    for (const { name, mimeType, buffer: content } of HOSTILE_FILES)
      await expectInert(page, await requestUrl(page, secret, name, mimeType), content);
    expect([...origins]).toEqual([`https://${ADDRESS}:9080`]);

    await button("Share").click();
    const shared = await page.getByText("X-Amz-Signature").innerText();
    expect(new URL(shared).origin).toBe(`https://${ADDRESS}:9000`);
    await expect(page.goto(shared)).rejects.toThrow("ERR_CERT_AUTHORITY_INVALID");
  });
});
