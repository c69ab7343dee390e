/** Runs ZooKeeper's and Curator's published tests, unchanged, with monitors as their servers. */
import { execFile } from "node:child_process";
import { mkdtemp, readdir } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { SUPER_DIGEST } from "../../harness/cluster/server-kind.ts";
import { libraryPath } from "../../harness/java-libraries.ts";
import { sourcePath } from "../../harness/kelp-script.ts";
import { MonitorHost } from "./monitor-host.ts";

const run = promisify(execFile);

export const CLASS_TIMEOUT_MS = 900_000;
const LIBRARIES = libraryPath("curator", "*");
const JVM_OPTIONS = [
  ...["-ea", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"],
  // Lets Mockito run on a JVM that is newer than its Byte Buddy.
  "-Dnet.bytebuddy.experimental=true",
  "-Dorg.slf4j.simpleLogger.defaultLogLevel=off",
  `-Dzookeeper.DigestAuthenticationProvider.superDigest=${SUPER_DIGEST}`,
];
/** ZooKeeper's tests divide their ports into this many ranges. */
const PORT_RANGES = 64;

export interface CaseResult {
  readonly method: string;
  readonly outcome: string;
  readonly error: string;
}

export interface ClassRun {
  /** The directory that `compileAdapters` has filled. */
  readonly directory: string;
  readonly className: string;
  readonly omittedMethods: readonly string[];
  /** Must differ between classes that run concurrently. */
  readonly index: number;
}

export async function compileAdapters(directory: string): Promise<void> {
  const folder = sourcePath("test/interop/java/curator/src");
  const sources = (await readdir(folder)).map((name) => join(folder, name));
  await run("javac", ["-proc:none", "-nowarn", "-cp", LIBRARIES, "-d", directory, ...sources]);
}

/** Returns one result per case. A parameterized method has several. */
export async function runClass(options: ClassRun): Promise<CaseResult[]> {
  const { directory, className, omittedMethods, index } = options;
  const cwd = await mkdtemp(join(directory, "run-"));
  await using host = new MonitorHost(cwd);
  const properties = Object.entries({
    "kelp.hostPort": await host.listen(),
    "java.io.tmpdir": cwd,
    "build.test.dir": cwd,
    "test.junit.threads": PORT_RANGES,
    "zookeeper.junit.threadid": (index % PORT_RANGES) + 1,
  }).map(([name, value]) => `-D${name}=${value}`);
  // The adapters come first, because two of them hide classes of the libraries.
  const classPath = ["-cp", `${directory}:${LIBRARIES}`];
  const { stdout } = await run(
    "java",
    [...JVM_OPTIONS, ...properties, ...classPath, "kelp.SuiteRunner", className, ...omittedMethods],
    { cwd, timeout: CLASS_TIMEOUT_MS, killSignal: "SIGKILL", maxBuffer: 64 << 20 },
  );
  if (host.fatalErrors.length > 0) throw new AggregateError(host.fatalErrors, "a monitor failed");
  const lines = stdout.split("\n").filter((line) => line.startsWith("RESULT\t"));
  return lines.map((line) => {
    const [, method = "", outcome = "", error = ""] = line.split("\t");
    return { method, outcome, error };
  });
}
