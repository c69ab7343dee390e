import { readFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { quorumIncident } from "../../admin/view/incidents.ts";
import type { ProbedMember } from "../../cluster/coordination/monitor-probe.ts";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { describeInBrowser, expectPresentable, rewriteSession, useBrowser } from "./browser.ts";

const MAX_FIRST_PAGE_BYTES = 250_000;

describeInBrowser("the dashboard's frame", () => {
  const cluster = useLocalCluster("--osds", "1");
  const open = useBrowser(cluster);

  test("signs in and out with the keyboard, and loads little and nothing external", async () => {
    const page = await open("", { user: null, expectedErrors: /403.*v1\/session/ });
    const { accessKey, secretKey } = JSON.parse(
      await cluster.kelp("user", "key", "create", "default", "--api", "--json"),
    );
    await page.getByLabel("Access key").fill(accessKey);
    await page.keyboard.press("Tab");
    await page.keyboard.type("wrong\n");
    await page.getByRole("alert").getByText("secret key is wrong").waitFor();
    expect(await page.getByLabel("Access key").inputValue()).toBe(accessKey);
    await expectPresentable(page, "sign-in");
    await page.getByLabel("Secret key").fill(secretKey);
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { name: "Overview" }).waitFor();
    const loaded = await page.evaluate<string[]>(
      'performance.getEntriesByType("resource").map(({ name }) => name)',
    );
    const urls = loaded.map((url) => new URL(url));
    expect(new Set(urls.map(({ origin }) => origin))).toEqual(
      new Set([new URL(page.url()).origin]),
    );
    const sizes = urls
      .filter(({ pathname }) => pathname.endsWith(".js"))
      .map(({ pathname }) => gzipSync(readFileSync(`dist/dashboard${pathname}`)).byteLength);
    expect(sizes.reduce((sum, size) => sum + size)).toBeLessThan(MAX_FIRST_PAGE_BYTES);
    await page.getByRole("button", { name: "Sign out" }).click();
    await page.getByRole("heading", { name: "Sign in to Kelp" }).waitFor();
  });

  test("only offers a monitor under another host name, which has no session", async () => {
    const page = await open("#/overview", { expectedErrors: /net::ERR_/ });
    const { origin, port } = new URL(page.url());
    await page.route(`${origin}/{healthz,v1/events}`, (route) => route.abort());
    // The page's policy lists only the real dashboards.
    const devTools = await page.context().newCDPSession(page);
    await devTools.send("Page.enable");
    await devTools.send("Page.setBypassCSP", { enabled: true });
    const dashboards = [{ name: "other", url: `http://localhost:${port}` }];
    await rewriteSession(page, (session) => ({ ...session, dashboards }));
    await page.getByRole("link", { name: "Switch to other" }).waitFor();
    await page.waitForRequest(`${origin}/healthz`);
    expect(new URL(page.url()).origin).toBe(origin);
  });

  test("names the missing monitors without a quorum, also after a reload", async () => {
    const page = await open("", { expectedErrors: /net::ERR_|status of 503/ });
    const health = page.getByRole("region", { name: "Health" });
    await health.waitFor();
    const { members } = JSON.parse(await cluster.kelp("monitor", "ls", "--json"));
    const [own = "", ...others] = members.map(({ address }: ProbedMember) => address);
    const advice = page
      .getByText(quorumIncident([]).nextStep)
      .filter({ hasText: others.sort().join(", "), hasNotText: own });
    const pids = [await cluster.pidOf("mon.2"), await cluster.pidOf("mon.3")];
    for (const pid of pids) process.kill(pid, "SIGSTOP");
    try {
      await advice.waitFor();
      await expectPresentable(page, "no-quorum");
      await page.reload();
      await advice.waitFor();
    } finally {
      for (const pid of pids) process.kill(pid, "SIGCONT");
    }
    await health.waitFor();
    await advice.waitFor({ state: "hidden" });
  });

  test("says that data is stale when its monitor dies, and recovers by itself", async () => {
    const page = await open("#/cluster/hosts", { expectedErrors: /net::ERR_|status of 503/ });
    await page.getByRole("heading", { name: "Monitors" }).waitFor();
    const banner = page.getByText("This data is stale");
    process.kill(await cluster.pidOf("mon.1"), "SIGKILL");
    await banner.waitFor();
    await banner.waitFor({ state: "hidden" });
    expect(page.url()).toMatch(/#\/cluster\/hosts$/);
  });

  test("moves to another monitor if its own stays down", async () => {
    const page = await open("#/settings/pools", { expectedErrors: /net::ERR_|status of 503/ });
    await page.getByRole("heading", { name: "Pools" }).waitFor();
    const { origin } = new URL(page.url());
    const [monitor, server] = [await cluster.pidOf("mon.1"), await cluster.pidOf("mon.1.admin")];
    process.kill(monitor, "SIGSTOP");
    process.kill(server, "SIGKILL");
    try {
      await page.getByText("This data is stale").waitFor();
      await page.waitForURL((url) => url.origin !== origin && url.hash === "#/settings/pools");
      await page.getByText("gateway.data").first().waitFor();
    } finally {
      process.kill(monitor, "SIGCONT");
    }
  });
});
