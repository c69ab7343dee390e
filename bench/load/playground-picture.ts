/** `npm run pictures`: saves the README's screenshot of the playground. Needs Chromium. */
import { pathToFileURL } from "node:url";
import { chromium } from "playwright-core";

/** The first scene is rebuilding at this time. */
const TIME = "0:07.00";
const BELOW_HEADER = { x: 0, y: 104, width: 1280, height: 880 };

// Text without colored edges compresses better.
const args = ["--disable-lcd-text"];
const browser = await chromium.launch({ executablePath: "/usr/bin/chromium", args });
try {
  const page = await browser.newPage({
    viewport: { width: 1280, height: 1036 },
    reducedMotion: "reduce",
  });
  await page.goto(`${pathToFileURL("dist/playground.html")}#/?do=0.scene.0`);
  await page.getByRole("button", { name: "Pause" }).click();
  const timer = page.getByRole("timer");
  for (let time = await timer.innerText(); time < TIME; time = await timer.innerText()) {
    await page.getByRole("button", { name: "Step by" }).press("Enter");
    await timer.filter({ hasNotText: time }).waitFor();
  }
  await page.getByRole("heading", { level: 1 }).click();
  await page.screenshot({ path: "docs/playground.png", clip: BELOW_HEADER });
} finally {
  await browser.close();
}
