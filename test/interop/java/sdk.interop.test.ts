/** The AWS SDK for Java, and Apache Iceberg's S3FileIO on top of it. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { ApplicationCluster, BUCKET } from "../applications/application-cluster.ts";
import { compile, runJUnit, withLibraries } from "./junit.ts";

vi.setConfig({ testTimeout: 600_000 });

const SDK_SCENARIOS = 31;

withLibraries("sdk")("Java", () => {
  const site = ApplicationCluster.use();

  async function expectPassed(name: string, passed: number, properties: Record<string, string>) {
    await compile(site, "sdk", [join(import.meta.dirname, `${name}.java`)]);
    const outcomes = await runJUnit(site, "sdk", name, properties);
    expect(outcomes).toEqual({ passed, skipped: 0, failed: {} });
  }

  test("the AWS SDK works over HTTP", async () => {
    await expectPassed("SdkScenarios", SDK_SCENARIOS, { endpoint: site.access.endpoint });
  });

  test("the AWS SDK works over HTTPS", async () => {
    const { url: endpoint } = await site.cluster.addGateway("--tls");
    const ca = join(site.home, "ca.pem");
    await writeFile(ca, await site.cluster.kelp("auth", "ca"));
    const store = join(site.home, "trust.p12");
    const password = "changeit";
    const options = ["-noprompt", "-file", ca, "-keystore", store, "-storepass", password];
    await site.run(["keytool", "-importcert", ...options]);

    await expectPassed("SdkScenarios", SDK_SCENARIOS, {
      endpoint,
      "javax.net.ssl.trustStore": store,
      "javax.net.ssl.trustStorePassword": password,
    });
  });

  test("Iceberg keeps every concurrent commit through two gateways", async () => {
    const { url } = await site.cluster.addGateway();
    const endpoints = `${site.access.endpoint},${url}`;
    await expectPassed("IcebergCommits", 3, { endpoints, bucket: BUCKET });
  });
});
