/** The Cluster page on a small laptop's screen, with as many OSDs as it shows individually. */
import { expect, test } from "vitest";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { describeInBrowser, useBrowser } from "./browser.ts";

const VIEWPORT = { width: 1280, height: 800 };

describeInBrowser("the Cluster page", () => {
  const cluster = useLocalCluster("--monitors", "1", "--osds", "8", "--no-nbd", "--no-nfs");
  const open = useBrowser(cluster);

  test("follows a failure under the demo load without scrolling", async () => {
    await cluster.kelp("config", "set", "controller", "down-out-interval", "10m");
    await cluster.kelp("config", "set", "controller", "balancer", "off");
    const page = await open("#/cluster");
    await page.setViewportSize(VIEWPORT);
    const click = (name: string) => page.getByRole("button", { name, exact: true }).click();
    const card = (name: string) =>
      page.locator(".card", { has: page.getByRole("heading", { name, exact: true }) });
    const expectShown = async (text: RegExp) => {
      await card("Recovery").getByText(text).waitFor();
      for (const name of ["OSDs", "Placement groups", "Recovery"]) {
        const box = await card(name)
          .locator("article, canvas, .recovery-load")
          .last()
          .boundingBox();
        expect(box && box.y + box.height, name).toBeLessThanOrEqual(VIEWPORT.height);
      }
    };
    await click("Start demo load");
    await expectShown(/\d{3} requests/);
    await click("Kill osd.7");
    await expectShown(/osd\.7 .* in \d+m/);
    await click("Rebuild now");
    await click("Rebuild");
    await expectShown(/osd\.7 marked out.*: finished/);
    await click("Stop demo load");
    await expectShown(/finished: .* 0 failed/);
    expect(await cluster.kelp("s3", "ls")).not.toContain("kelp-demo");
  });

  test("groups a ninth OSD by host, and can still restart one", async () => {
    await cluster.kelp("disk", "add", "h0");
    const page = await open("#/cluster");
    await page.getByRole("article", { name: "h0" }).waitFor();
    await page.getByLabel("OSD to manage").selectOption("7");
    await page.getByRole("button", { name: "Restart osd.7" }).click();
    await page.getByRole("article", { name: "osd.7" }).getByText("up", { exact: true }).waitFor();
  });
});
