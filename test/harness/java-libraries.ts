/** Locates the jars that .ci/install.sh downloads from Maven Central. */
import { join } from "node:path";
import type { InteropTool } from "./interop.ts";

/** A folder of test/interop/java, whose pom.xml lists the libraries of one class path. */
export type MavenProject = "curator" | "hadoop" | "kafka" | "sdk" | "zookeeper";

const { KELP_JAVA_LIBRARIES = "/usr/local/share/java" } = process.env;

export function libraryPath(project: MavenProject, name = ""): string {
  return join(KELP_JAVA_LIBRARIES, project, name);
}

/** For `interopTool`. */
export function librariesOf(project: MavenProject): InteropTool {
  return { command: libraryPath(project), mavenProject: `test/interop/java/${project}` };
}
