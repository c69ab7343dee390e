/** Runs minio-go's functional_tests.go over HTTPS, and compares the results with expected.tsv. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { interopTool } from "../../harness/interop.ts";
import { sourcePath } from "../../harness/kelp-script.ts";
import { ApplicationCluster } from "../applications/application-cluster.ts";
import { readTable } from "../s3-tests/outcomes.ts";

const { KELP_MINIO_GO_TESTS = "/usr/local/bin/minio-go-tests" } = process.env;
const withSuite = interopTool({ command: KELP_MINIO_GO_TESTS, stage: "miniogo" });

/** From best to worst. The suite reports NA if the server responds with NotImplemented. */
const STATUSES = ["PASS", "NA", "FAIL"];

interface LogEntry {
  /** Progress messages have no name. */
  readonly name?: string;
  readonly status: string;
  readonly message?: string;
  readonly error?: string;
}

/** A test can log several results. Returns the worst one of each test. */
function parseResults(output: string): Map<string, LogEntry> {
  const results = new Map<string, LogEntry>();
  for (const line of output.split("\n").filter((each) => each.startsWith("{"))) {
    const entry: LogEntry = JSON.parse(line);
    if (entry.name === undefined) continue;
    const name = entry.name.replace("minio-go: ", "");
    const earlier = results.get(name)?.status ?? "";
    if (STATUSES.indexOf(entry.status) > STATUSES.indexOf(earlier)) results.set(name, entry);
  }
  return results;
}

withSuite("minio-go", () => {
  const site = ApplicationCluster.use();

  test("its functional tests have the expected results", { timeout: 1_800_000 }, async () => {
    const { url } = await site.cluster.addGateway("--tls");
    const ca = join(site.home, "ca.pem");
    await writeFile(ca, await site.cluster.kelp("auth", "ca"));
    const output = await site.run([KELP_MINIO_GO_TESTS], {
      SERVER_ENDPOINT: new URL(url).host,
      ACCESS_KEY: site.access.accessKey,
      SECRET_KEY: site.access.secretKey,
      ENABLE_HTTPS: "1",
      SSL_CERT_FILE: ca,
      MINT_MODE: "full",
      RUN_ON_FAIL: "1",
    });

    const results = parseResults(output);
    const expected = readTable("expected.tsv", sourcePath("test/interop/minio-go"));
    for (const name of new Set([...expected.keys(), ...results.keys()])) {
      const { status, message = "", error = "" } = results.get(name) ?? {};
      const [expectedStatus] = expected.get(name)?.split("\t") ?? [];
      expect.soft(status, `${name}: ${message} ${error}`).toBe(expectedStatus);
    }
  });
});
