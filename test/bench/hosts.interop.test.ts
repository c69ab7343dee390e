/** Runs the benchmarks with BENCH_PROFILE=hosts at a tiny scale. */
import { spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { dirname } from "node:path";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { filesBench } from "../../bench/cluster/files.ts";
import { s3Bench } from "../../bench/cluster/s3.ts";
import { volumesBench } from "../../bench/cluster/volumes.ts";
import { processesWith } from "../../bench/load/processes.ts";
import { type Bench, withDirectory } from "../../bench/support/bench.ts";
import { Daemon } from "../harness/cluster/daemon.ts";
import { checkNamespaceSupport } from "../harness/cluster/net-hosts.ts";
import { condaToolPath, interopTool } from "../harness/interop.ts";
import { compiledPath } from "../harness/kelp-script.ts";

const { PATH } = process.env;
const MINIO = condaToolPath("minio");

async function measure(bench: Bench): Promise<Record<string, number>> {
  const measurements = await bench.run("tiny", () => {});
  for (const { what, value } of measurements) expect(Number.isFinite(value), what).toBe(true);
  return Object.fromEntries(measurements.map(({ what, value }) => [what, value]));
}

describe.skipIf(checkNamespaceSupport())("the hosts profile", { timeout: 300_000 }, () => {
  beforeEach(() => void vi.stubEnv("BENCH_PROFILE", "hosts"));
  afterEach(() => void vi.unstubAllEnvs());

  interopTool({ command: MINIO, condaPackage: "minio-server" })("s3", () => {
    test("limits the links and counts their bytes", async () => {
      vi.stubEnv("PATH", `${PATH}:${dirname(MINIO)}`);
      vi.stubEnv("BENCH_WORKLOADS", "get-4k,get-4m:1gbit,put-4m:200mbit");
      const values = await measure(s3Bench);
      for (const side of ["Kelp", "MinIO cluster"]) {
        expect(values[`GET 4 MiB, 1000 Mbit/s, ${side}, sent`]).toBeGreaterThan(1);
        expect(values[`PUT 4 MiB, 200 Mbit/s, ${side}`]).toBeLessThan(200e6 / 8 / (4 << 20));
        expect(values[`PUT 4 MiB, 200 Mbit/s, ${side}, CPU`]).toBeGreaterThan(0);
      }
      expect(values["PUT 4 MiB, 200 Mbit/s, Kelp, sent"]).toBeGreaterThan(2);
    });
  });

  interopTool({ command: "fio", debianPackage: "fio" })("volumes", () => {
    test("verifies writes and reads over TLS", async () => {
      expect((await measure(volumesBench))["4 KiB random read, Kelp"]).toBeGreaterThan(0);
    });
  });

  interopTool({ command: "cc", debianPackage: "gcc" })("files", () => {
    test("runs on modelled hard disks", async () => {
      vi.stubEnv("BENCH_CLUSTER", "hard-disk");
      expect((await measure(filesBench))["1 MiB read, Kelp"]).toBeGreaterThan(0);
    });
  });

  test("leaves nothing behind after Ctrl-C", () =>
    withDirectory("kelp-interrupt-", async (TMPDIR) => {
      const command = [process.execPath, compiledPath("bench/run.js"), "s3"];
      const bench = new Daemon(command, { env: { TMPDIR } });
      onTestFinished(() => bench.kill("SIGINT"));
      const listOwn = (path: string) =>
        readdirSync(path).filter((name) => name.startsWith(`kelp${bench.pid}a`));
      const listOsds = () =>
        processesWith("osd\0run").filter((pid) => isOnHost(pid, `kelp${bench.pid}a-1`));
      const osd = await bench.until("an OSD runs", () => listOsds()[0], { intervalMs: 250 });
      await bench.kill("SIGINT");
      expect(processesWith("osd\0run")).not.toContain(osd);
      expect(["/run/netns", "/sys/class/net"].flatMap(listOwn)).toEqual([]);
      expect(readdirSync(TMPDIR)).toEqual([]);
    }));
});

function isOnHost(pid: number, namespace: string): boolean {
  return `${spawnSync("ip", ["netns", "identify", `${pid}`]).stdout}`.trim() === namespace;
}
