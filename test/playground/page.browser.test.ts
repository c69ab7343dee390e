/** Opens the built playground from file:// in Chromium. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { type Browser, chromium, type Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { CHROMIUM, describeInBrowser, expectPresentable } from "../dashboard/browser.ts";
import { openPlayer } from "./play.ts";

const TIMEOUT_MS = 120_000;
const SCENES = ["A disk dies", "A disk is added", "A monitor dies", "Replicas or erasure coding"];

let browser: Browser;
let path = "";

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });

/** Any error in the console, and any request besides that for the page, fails the test. */
async function open(fragment = ""): Promise<Page> {
  const profile = await browser.newContext({ viewport: { width: 1280, height: 800 } });
  profile.setDefaultTimeout(TIMEOUT_MS);
  const { href } = pathToFileURL(path);
  const problems: string[] = [];
  profile.on("weberror", (event) => problems.push(`${event.error().stack}`));
  profile.on("console", (message) => message.type() === "error" && problems.push(message.text()));
  profile.on("request", (request) => {
    if (request.url() !== href && !/^(?:blob|data):/.test(request.url()))
      problems.push(request.url());
  });
  onTestFinished(async () => {
    await profile.close();
    expect(problems).toEqual([]);
  });
  const page = await profile.newPage();
  await page.goto(href + fragment);
  return page;
}

describeInBrowser("the playground", () => {
  beforeAll(async () => {
    const { stdout } = await promisify(execFile)("npm", ["run", "--silent", "playground"]);
    path = stdout.trim();
    browser = await chromium.launch({ executablePath: CHROMIUM });
  });
  afterAll(() => browser?.close());

  test("is at most 3 MB", async () => {
    expect((await stat(path)).size).toBeLessThanOrEqual(3e6);
  });

  test("plays each scene by keyboard, and ends it with a passed check", async () => {
    const page = await open();
    await button(page, "16×").press("Enter");
    for (const [index, scene] of SCENES.entries()) {
      await button(page, scene).press("Enter");
      await page.waitForURL((url) => url.hash.endsWith(`scene.${index}`));
      await page.locator(".notice", { hasText: "Afterwards" }).waitFor();
      expect(await page.locator(".notice.good", { hasText: "Afterwards" }).count()).toBe(1);
    }
    await button(page, "Pause").press("Enter");
    await button(page, "Write with erasure coding").press("Enter");
    await page.getByRole("list", { name: "Messages" }).getByText("done").waitFor();
    await expectPresentable(page, "playground");
  });

  test("returns a file without its primary OSD, and its link replays as in Node", async () => {
    const page = await open();
    const file = { name: "secret.jpg", mimeType: "image/jpeg", buffer: randomBytes(300_000) };
    const input = page.getByLabel("Drop a file here");
    await input.setInputFiles({ ...file, buffer: Buffer.alloc(9 << 20) });
    await page.getByRole("alert").waitFor();
    await input.setInputFiles(file);
    await page
      .getByRole("listitem")
      .filter({ hasText: /secret.jpg.*stored/ })
      .waitFor();
    const pieces = await page.getByRole("region", { name: "Pieces" }).innerText();
    await button(page, `Kill ${/osd\.\d+/.exec(pieces)?.[0]}`).click();
    const downloading = page.waitForEvent("download");
    await button(page, "Download secret.jpg").click();
    expect(file.buffer.equals(await readFile(await (await downloading).path()))).toBe(true);

    await page.waitForURL(/fetch/);
    const link = page.url();
    expect(link).not.toContain("secret");
    const query = new URLSearchParams(link.split("?")[1]);
    const lastTick = Number(/(\d+)\.fetch/.exec(link)?.[1]);
    await button(page, "4×").click();
    await button(page, "Share this run").click();
    const digest = page.locator("[data-tick]");
    const readTick = async () => Number(await digest.getAttribute("data-tick"));
    await expect.poll(readTick).toBeGreaterThan(lastTick + 40);
    const [tick, value] = await digest.evaluate((code) => [code.dataset.tick, code.textContent]);
    await page.goto("about:blank");
    const { playUntil } = await openPlayer(`${query}`);
    expect((await playUntil((frame) => `${frame.tick}` === tick)).digest.value).toBe(value);
  });

  test("explains a bad link, compares placements, and starts a planned cluster", async () => {
    const page = await open("#/?hosts=<img src=x>");
    await page.getByRole("alert").waitFor();
    await page.getByRole("link", { name: "Compare placements" }).click();
    await page
      .getByRole("row", { name: /rendezvous.*\d/i })
      .first()
      .waitFor();
    await page.getByRole("link", { name: "Plan your servers" }).click();
    await page.getByLabel("Servers and their disks").fill("2x4TB 8TB 8TB");
    await expectPresentable(page, "playground-plan");
    await button(page, "Start with 3 replicas").click();
    await button(page, "Kill osd.3").waitFor();
    expect(await page.getByRole("article").count()).toBe(4);
    await button(page, "A disk dies").click();
    await button(page, "Kill osd.6").waitFor();
    await page.goBack();
    await page.getByText("4 of 4 up").waitFor();
    await page.evaluate('location.hash = "#/?seed=x"');
    await page.getByRole("alert").waitFor();
    await page.goBack();
    await page.getByText("4 of 4 up").waitFor();
  });
});
