import type { Page } from "playwright-core";
import { expect, test } from "vitest";
import { figure, percent } from "../../bench/placement/figure.ts";
import type { PlacementReport } from "../../bench/placement/report.ts";
import { formatBytes, formatPercent } from "../../cluster/base/format.ts";
import type { Plan } from "../../cluster/plan/plan.ts";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { describeInBrowser, expectPresentable, useBrowser } from "./browser.ts";

const POLL = { timeout: 60_000 };

/** Reads the PG count of each OSD that has one from the topology's tooltips. */
async function readPgCounts(page: Page): Promise<Record<string, number>> {
  const titles = await page.evaluate<string[]>(
    '[...document.querySelectorAll(".placement-osd")].map((cell) => cell.title)',
  );
  const matches = titles.map((title) => /^osd\.(\d+), [^:]*: (\d+) PG/.exec(title));
  return Object.fromEntries(
    matches.flatMap((match) => (match ? [[match[1], Number(match[2])]] : [])),
  );
}

function countPgs(upSets: readonly number[][]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const osd of upSets.flat()) counts[osd] = (counts[osd] ?? 0) + 1;
  return counts;
}

async function simulate(page: Page, item: string, action: string): Promise<void> {
  await page.getByLabel("OSD or bucket to change").selectOption(item);
  await page.getByRole("button", { name: action, exact: true }).click();
}

const finished = (page: Page) => page.getByText("Calculated in this browser").waitFor();
const rowOf = (page: Page, scheme: string) =>
  page.locator("tr", {
    has: page
      .getByText(scheme, { exact: true })
      .or(page.getByText(`CRUSH ${scheme}`, { exact: true })),
  });

describeInBrowser("the Placement page", () => {
  const cluster = useLocalCluster("--monitors", "1", "--osds", "4");
  const open = useBrowser(cluster);
  const readUpSets = async (): Promise<number[][]> => {
    const pgs: { up: number[] }[] = JSON.parse(
      await cluster.kelp("pg", "ls", "--pool", "lab", "--json"),
    );
    return pgs.map(({ up }) => up);
  };

  test("plans the same space as the CLI, also with other disks", async () => {
    const page = await open("#/placement/space");
    const readRows = () => page.locator("tbody tr td:nth-child(2)").allInnerTexts();
    const expectPlan = async (...args: string[]) => {
      const { options }: Plan = JSON.parse(await cluster.kelp("plan", "--json", ...args));
      const sizes = options.map(({ usableBytes }) => formatBytes(usableBytes));
      await expect.poll(readRows, POLL).toEqual(sizes);
    };
    await expectPlan();
    await page.getByLabel("Add disks").fill("2x8TB 8TB,4TB 3x4TB");
    await page.getByLabel("Remove hosts or OSDs").fill("osd.3");
    await expectPlan("--add", "2x8TB", "8TB,4TB", "3x4TB", "--remove", "osd.3");
    await expectPresentable(page, "placement-space");
    await page.getByLabel("Add disks").fill("8");
    await expect.poll(readRows, POLL).toEqual([]);
  });

  test("predicts where the live cluster puts PGs, without changing it", async () => {
    await cluster.kelp("config", "set", "controller", "balancer", "off");
    await cluster.kelp("pool", "create", "lab", "24", "--size", "2");
    await cluster.kelp("osd", "set", "1", "--reweight", "0.5");
    const before = await readUpSets();
    const page = await open("#/placement/live");
    await page.getByLabel("Pool").selectOption({ label: "lab" });
    await page.getByRole("button", { name: "Reset" }).click();
    await expect.poll(() => readPgCounts(page), POLL).toEqual(countPgs(before));

    await page.locator('[data-name="osd.2"]').click();
    await page.getByRole("button", { name: "Mark out" }).click();
    await page.getByText("osd.2 marked out").waitFor();
    await finished(page);
    const predicted = await readPgCounts(page);
    const movement = await page.getByText(/, or \d+ PG replicas/).innerText();
    expect(await rowOf(page, "jump").innerText()).toContain("the OSDs have different weights");
    await expectPresentable(page, "placement-live");
    expect(await readUpSets()).toEqual(before);

    await cluster.kelp("osd", "out", "2");
    const after = await readUpSets();
    expect(predicted).toEqual(countPgs(after));
    const moved = after.flatMap((up, pg) => up.filter((osd) => !before[pg]?.includes(osd)));
    expect(movement).toContain(`or ${moved.length} PG replicas`);
    // The page follows the live map, on which the simulated change no longer moves anything.
    await page.getByText(", or 0 PG replicas").waitFor();
  });

  test("agrees with kelp bench placement on the default cluster", async () => {
    const report: PlacementReport = JSON.parse(await cluster.kelp("bench", "placement", "--json"));
    const page = await open("#/placement", { expectedErrors: /worker/ });
    await rowOf(page, "CRUSH").getByText("× minimum").waitFor();
    await page.getByRole("button", { name: "Reset" }).click();
    await finished(page);
    for (const { name, balance, safety, mapBytes = 0 } of report.schemes) {
      const cells = await rowOf(page, name).locator("td").allInnerTexts();
      expect([cells[2], cells[3]?.split("\n")[0], cells[5], cells[7]], name).toEqual([
        `${figure(balance?.stddev ?? 0)} PGs`,
        formatPercent(balance?.max ?? 0),
        percent(safety?.lossWithThree ?? 0),
        `${figure(mapBytes / 1024)} KiB`,
      ]);
      expect(cells[6], name).toMatch(/^\d/);
    }
    await page.getByText("Best balance, by the fullest OSD: Kelp (").waitFor();
    await expectPresentable(page, "placement-small");

    // Each of these steps cancels the calculation that the previous one started.
    await page.getByRole("button", { name: "1,000 OSDs" }).click();
    await simulate(page, "rack3", "Remove");
    await simulate(page, "host0", "Add a copy");
    await simulate(page, "host11", "Mark out");
    await page.getByText("host11 marked out").waitFor();
    await finished(page);
    const counts = Object.values(await readPgCounts(page));
    expect(counts).toHaveLength(900);
    expect(counts.reduce((sum, count) => sum + count)).toBe(3 * 32_768);
    await expectPresentable(page, "placement-large");

    await page.getByRole("button", { name: "24 OSDs" }).click();
    await page.getByText("skipped: rack3 is not in the topology").waitFor();
    await page.getByLabel("Racks").fill("1000");
    await page.getByText("24,000 OSDs exceed the limit of 4,096").waitFor();
    await simulate(page, "rack0", "Remove");
    await page.getByText("no OSD would be left to store data").waitFor();
    await page.route(/worker/, (route) => route.abort());
    await simulate(page, "host1", "Reweight");
    await page.getByRole("button", { name: "Simulate" }).click();
    await page.getByText("The simulation failed").waitFor();
    await expectPresentable(page, "placement-failing");
    await page.unrouteAll();
    await page.getByRole("button", { name: "Retry" }).click();
    await finished(page);
    await page.getByText("host1 reweighted to 50%").waitFor();
  });

  test("applies a layout, and pauses and resumes the conversion", async () => {
    const readState = async () =>
      JSON.parse(await cluster.kelp("map", "dump", "--json")).plan?.state;
    await cluster.kelp("osd", "in", "0", "1", "2", "3");
    const page = await open("#/placement/space");
    await page.getByRole("button", { name: "Apply 2+2" }).click();
    await expectPresentable(page, "plan-apply");
    await page.getByRole("button", { name: "Convert", exact: true }).click();
    await page.getByRole("button", { name: "Pause" }).click();
    await expect.poll(readState, POLL).toBe("paused");
    await page.getByRole("button", { name: "Resume" }).waitFor();
    await expectPresentable(page, "plan-paused");
    await page.getByRole("button", { name: "Resume" }).click();
    await expect.poll(readState, POLL).not.toBe("paused");
  });
});
