/** Drives the dashboard of a real cluster with Debian's Chromium. */

import { join } from "node:path";
import axe from "axe-core";
import { type Browser, chromium, type Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished } from "vitest";
import type { SessionView } from "../../admin/view/schemas.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import type { LocalCluster } from "../harness/cluster/local-cluster.ts";
import { interopTool } from "../harness/interop.ts";

export const CHROMIUM = "/usr/bin/chromium";
const TIMEOUT_MS = 120_000;
const DESKTOP = { width: 1280, height: 800 };
const PHONE = { width: 390, height: 844 };
/** If set, `expectPresentable` saves its screenshots in this directory. */
const { KELP_SCREENSHOTS } = process.env;

export const describeInBrowser = interopTool({ command: CHROMIUM, debianPackage: "chromium" });

export interface TabOptions {
  /** The user to sign in as, by default the admin. Null stays signed out. */
  readonly user?: string | null;
  /** Matches the console errors that the test causes on purpose. Any other error fails the test. */
  readonly expectedErrors?: RegExp;
}

/** Returns a function that opens a route, such as "#/settings/pools", in a new browser profile. */
export function useBrowser(cluster: LocalCluster) {
  let browser: Browser | undefined;
  beforeAll(async () => {
    browser = await chromium.launch({ executablePath: CHROMIUM });
  }, TIMEOUT_MS);
  afterAll(() => browser?.close(), TIMEOUT_MS);
  return async (route: string, { user = "default", expectedErrors }: TabOptions = {}) => {
    const profile = await assertDefined(browser, "the browser").newContext({
      viewport: DESKTOP,
      // Chromium takes extra CAs only from the user's NSS database.
      ignoreHTTPSErrors: cluster.info.caFile !== undefined,
    });
    profile.setDefaultTimeout(TIMEOUT_MS);
    const errors: string[] = [];
    profile.on("weberror", (event) => errors.push(`${event.error().stack}`));
    profile.on("console", (message) => {
      const text = `${message.text()} (${message.location().url})`;
      if (message.type() === "error" && !expectedErrors?.test(text)) errors.push(text);
    });
    onTestFinished(async () => {
      const seen = [...errors];
      await profile.close();
      expect(seen, `console errors:\n${[...new Set(seen)].join("\n")}\n`).toEqual([]);
    });
    const page = await profile.newPage();
    const { origin } = new URL(cluster.info.dashboard);
    if (user !== null) {
      // The link may name another monitor, and a session belongs to the origin that started it.
      const { hash } = new URL(await cluster.kelp("dashboard", "--user", user));
      await page.goto(`${origin}/${hash}`);
      await page.getByRole("button", { name: "Sign out" }).waitFor();
    }
    await page.goto(`${origin}/${route}`);
    return page;
  };
}

/** Reloads the page with a changed session, to imitate a deployment other than `kelp up`. */
export async function rewriteSession(page: Page, change: (session: SessionView) => SessionView) {
  const session = await page.evaluate<SessionView>(`
    fetch("/v1/session", { headers: { "x-session-secret": localStorage["session-secret"] } })
      .then((response) => response.json())`);
  await page.route("**/v1/session", (route) => route.fulfill({ json: change(session) }));
  await page.reload();
}

/** Checks accessibility and the page width, in both themes and at both screen sizes. */
export async function expectPresentable(page: Page, name: string): Promise<void> {
  await page.evaluate(axe.source);
  const variants = [
    { viewport: PHONE, colorScheme: "dark" },
    { viewport: DESKTOP, colorScheme: "light" },
  ] as const;
  for (const { viewport, colorScheme } of variants) {
    await page.setViewportSize(viewport);
    await page.emulateMedia({ colorScheme });
    const { violations } = await page.evaluate<axe.AxeResults>(
      'axe.run({ resultTypes: ["violations"] })',
    );
    const label = `${name}-${colorScheme}`;
    if (KELP_SCREENSHOTS) {
      await page.screenshot({ path: join(KELP_SCREENSHOTS, `${label}.png`), fullPage: true });
    }
    const serious = violations
      .filter(({ impact }) => impact === "serious" || impact === "critical")
      .flatMap(({ id, nodes }) =>
        nodes.map(({ html, failureSummary }) => [id, html, failureSummary]),
      );
    expect(serious, label).toEqual([]);
    const width = await page.evaluate<number>("document.documentElement.scrollWidth");
    expect(width, `the width of ${label}`).toBeLessThanOrEqual(viewport.width);
  }
}
