/** Compiles and runs JUnit tests against an application cluster. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { SaxesParser } from "saxes";
import { interopTool, type Suite } from "../../harness/interop.ts";
import { librariesOf, libraryPath, type MavenProject } from "../../harness/java-libraries.ts";
import type { ApplicationCluster } from "../applications/application-cluster.ts";

/** The tests are too short to gain from the optimizing compiler. */
const QUICK_START = "-XX:TieredStopAtLevel=1";

interface Outcomes {
  passed: number;
  skipped: number;
  /** The stack trace of each failed test. */
  readonly failed: Record<string, string>;
}

export function withLibraries(project: MavenProject): Suite {
  return interopTool(librariesOf(project));
}

/** The home directory receives the classes, and may hold further sources and resources. */
function classPath({ home }: ApplicationCluster, project: MavenProject): string {
  return `${home}:${libraryPath(project, "*")}`;
}

export async function compile(
  site: ApplicationCluster,
  project: MavenProject,
  sources: readonly string[],
): Promise<void> {
  const paths = ["-cp", classPath(site, project), "-sourcepath", site.home, "-d", site.home];
  await site.run(["javac", `-J${QUICK_START}`, "-proc:none", ...paths, ...sources]);
}

export async function runJUnit(
  site: ApplicationCluster,
  project: MavenProject,
  className: string,
  properties: Readonly<Record<string, string>> = {},
): Promise<Outcomes> {
  const reports = join(site.home, "reports", className);
  const launcher = site.run([
    ...["java", QUICK_START, `-Djava.io.tmpdir=${site.home}`, "-cp", classPath(site, project)],
    ...Object.entries(properties).map(([name, value]) => `-D${name}=${value}`),
    ...["org.junit.platform.console.ConsoleLauncher", "execute", "--details=none"],
    ...[`--reports-dir=${reports}`, `--select-class=${className}`],
  ]);
  await launcher.catch((error) => {
    // The launcher prints this summary only if it ran to the end. The report has the failures.
    if (!/tests failed/.test(error.stdout)) throw error;
  });
  return parseReport(await readFile(join(reports, "TEST-junit-jupiter.xml"), "utf8"));
}

function parseReport(xml: string): Outcomes {
  const outcomes: Outcomes = { passed: 0, skipped: 0, failed: {} };
  const parser = new SaxesParser();
  let test = "";
  let isFailure = false;
  parser.on("opentag", (tag) => {
    isFailure = tag.name === "failure" || tag.name === "error";
    if (tag.name === "testcase") {
      const { name = "" } = tag.attributes;
      test = name;
      outcomes.passed++;
    }
    if (tag.name === "skipped") outcomes.skipped++;
    if (tag.name === "skipped" || isFailure) outcomes.passed--;
  });
  parser.on("cdata", (text) => {
    if (isFailure) outcomes.failed[test] = text;
  });
  parser.write(xml).close();
  return outcomes;
}
