/** Builds the documentation site, serves it under a sub-path, and opens it in Chromium. */
import { execFile } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import { resolve } from "node:path";
import { promisify } from "node:util";
import fastifyStatic from "@fastify/static";
import fastify from "fastify";
import { chromium } from "playwright-core";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { CHROMIUM, describeInBrowser } from "../dashboard/browser.ts";
import { listAnchors } from "../harness/structure.ts";

const BASE = "/kelp/";
const SITE = resolve("build/site");
const TIMEOUT_MS = 60_000;

/** Returns the HTML of the page at a URL's path. */
function readPage(path: string): string {
  return readFileSync(`${SITE}/${path.slice(BASE.length)}`.replace(/\/$/, "/index.html"), "utf8");
}

describeInBrowser("the documentation site", () => {
  beforeAll(async () => {
    await promisify(execFile)("npm", ["run", "site", "--", "--base", BASE]);
  }, 600_000);

  test("has every page, with GitHub's anchors and no dead link", () => {
    for (const source of globSync(["*.md", "docs/**/*.md"])) {
      const path = BASE + source.replace("README.md", "").replace(/\.md$/, ".html");
      const html = readPage(path);
      expect(html.match(/(?<=<h\d id=")[^"]+/g), source).toEqual(
        expect.arrayContaining(listAnchors(readFileSync(source, "utf8"))),
      );
      for (const [, href = ""] of html.matchAll(/<a [^>]*href="([^":]+)"/g)) {
        const { pathname, hash } = new URL(href, `file://${path}`);
        const isAlive =
          pathname.startsWith(BASE) &&
          readPage(pathname).includes(hash === "" ? "<html" : `id="${hash.slice(1)}"`);
        expect(isAlive, `${source}: ${href}`).toBe(true);
      }
    }
  });

  test("finds a phrase and opens the playground, without a request to another host", async () => {
    const server = fastify({ forceCloseConnections: true });
    server.register(fastifyStatic, { root: SITE, prefix: BASE });
    onTestFinished(() => server.close());
    const home = (await server.listen({ host: "127.0.0.1", port: 0 })) + BASE;
    const browser = await chromium.launch({ executablePath: CHROMIUM });
    onTestFinished(() => browser.close());
    const page = await browser.newPage();
    page.setDefaultTimeout(TIMEOUT_MS);
    const problems: string[] = [];
    page.on("pageerror", (error) => problems.push(`${error.stack}`));
    page.on("console", (message) => message.type() === "error" && problems.push(message.text()));
    page.on("request", (request) => {
      const url = request.url();
      if (!url.startsWith(home) && !/^(?:blob|data):/.test(url)) problems.push(url);
    });

    await page.goto(home, { waitUntil: "networkidle" });
    expect(await page.locator(`aside a[href="${BASE}docs/glossary.html"]`).count()).toBe(1);
    await page.getByRole("button", { name: "Search" }).click();
    await page.getByRole("searchbox").fill("recover lost monitors");
    await page.getByRole("listbox").locator('a[href$="#recover-lost-monitors"]').click();
    await page.waitForURL(`${home}docs/**/*.html#recover-lost-monitors`);
    await page.getByRole("heading", { name: "Recover lost monitors" }).waitFor();

    await page.getByRole("banner").getByRole("link", { name: "Playground" }).click();
    await page.getByRole("button", { name: "Kill osd.0", exact: true }).waitFor();
    expect(problems).toEqual([]);
  });
});
