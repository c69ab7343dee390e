/** Hadoop's S3A contract tests. Hadoop publishes only their sources, so they are compiled here. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { libraryPath } from "../../harness/java-libraries.ts";
import { ApplicationCluster, BUCKET, REGION } from "../applications/application-cluster.ts";
import { compile, runJUnit, withLibraries } from "./junit.ts";

vi.setConfig({ testTimeout: 600_000 });

const CLASS_PREFIX = "org.apache.hadoop.fs.contract.s3a.ITestS3AContract";
const CONTRACTS = [
  { name: "AnalyticsStreamVectoredRead", passed: 44, skipped: 0 },
  { name: "BulkDelete", passed: 38, skipped: 4 },
  { name: "ContentSummary", passed: 3, skipped: 0 },
  { name: "Create", passed: 24, skipped: 8 },
  { name: "Delete", passed: 8, skipped: 0 },
  { name: "DistCp", passed: 12, skipped: 1 },
  { name: "Etag", passed: 3, skipped: 1 },
  { name: "GetFileStatus", passed: 20, skipped: 0 },
  { name: "Mkdir", passed: 8, skipped: 0 },
  { name: "MkdirWithCreatePerf", passed: 8, skipped: 0 },
  { name: "MultipartUploader", passed: 15, skipped: 2 },
  { name: "Open", passed: 29, skipped: 0 },
  { name: "Rename", passed: 10, skipped: 0 },
  { name: "RootDir", passed: 8, skipped: 1 },
  { name: "Seek", passed: 48, skipped: 24 },
  { name: "Unbuffer", passed: 6, skipped: 0 },
  { name: "VectoredRead", passed: 60, skipped: 0 },
];

withLibraries("hadoop")("Hadoop S3A", () => {
  const site = ApplicationCluster.use();
  // `site.run` works only inside a test, so the first test compiles all classes.
  let compiled: Promise<void> | undefined;

  // Each class needs its own JVM, because Hadoop caches a file system with its first settings.
  test.each(CONTRACTS)("passes the contract $name", async ({ name, passed, skipped }) => {
    compiled ??= compileContracts(site);
    await compiled;

    const outcomes = await runJUnit(site, "hadoop", CLASS_PREFIX + name);

    expect(outcomes).toEqual({ passed, skipped, failed: {} });
  });
});

async function compileContracts(site: ApplicationCluster): Promise<void> {
  await site.run(["jar", "xf", libraryPath("hadoop", "hadoop-aws-test-sources.jar")]);
  await configure(site);
  const sources = CONTRACTS.map(({ name }) => `${CLASS_PREFIX.replaceAll(".", "/")}${name}.java`);
  await compile(site, "hadoop", sources);
}

/** The suite's core-site.xml includes auth-keys.xml. The keys come from the environment. */
async function configure(site: ApplicationCluster): Promise<void> {
  const properties = Object.entries({
    "fs.contract.test.fs.s3a": `s3a://${BUCKET}/`,
    "test.fs.s3a.name": `s3a://${BUCKET}/`,
    "fs.s3a.endpoint": site.access.endpoint,
    "fs.s3a.endpoint.region": REGION,
    "fs.s3a.path.style.access": true,
    // The multipart uploader's tests are skipped without this.
    "fs.s3a.scale.test.enabled": true,
  }).map(([name, value]) => `<property><name>${name}</name><value>${value}</value></property>`);
  const xml = `<configuration>${properties.join("")}</configuration>`;
  await writeFile(join(site.home, "auth-keys.xml"), xml);
  // The suite's own file prints every request. A DistCp test captures messages of level INFO.
  await writeFile(join(site.home, "log4j.properties"), "log4j.rootLogger=INFO\n");
}
