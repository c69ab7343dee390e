/** Rebuilds what a project runs, if its sources have changed. */
import { execFileSync } from "node:child_process";
import type { TestProject } from "vitest/node";

export function setup(project: TestProject): void {
  const targets = ["modules"];
  if (!["unit", "slow"].includes(project.name)) targets.push("bundles");
  if (project.name === "browser") targets.push("dashboard");
  const build = () => {
    execFileSync(process.execPath, ["deploy/build/main.mjs", ...targets], { stdio: "inherit" });
  };
  build();
  project.onTestsRerun(() => {
    try {
      build();
    } catch {
      // The error is on the screen, and watch mode must survive a half-written file.
    }
  });
}
