import { join } from "node:path";
import { beforeAll, expect, vi } from "vitest";
import { defineDrill } from "../../admin/backup/intruder-drill.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { condaToolPath, interopTool } from "../../harness/interop.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const MINIO = condaToolPath("minio");

interopTool({ command: MINIO, condaPackage: "minio-server" })("backups on MinIO", () => {
  const home = useTemporaryDirectory(beforeAll);
  const access = { endpoint: "", accessKey: "minioadmin", secretKey: "minioadmin" };
  beforeAll(async () => {
    const address = `127.0.0.1:${(await freePorts(1))[0]}`;
    access.endpoint = `http://${address}`;
    const env = { HOME: home, MINIO_BROWSER: "off", MINIO_UPDATE: "off" };
    const server = new Daemon([MINIO, "server", "--address", address, join(home, "data")], { env });
    const checkReady = async () =>
      expect((await fetch(`${access.endpoint}/minio/health/cluster`)).ok).toBe(true);
    await vi.waitFor(checkReady, { timeout: 60_000, interval: 500 });
    return () => server.kill("SIGKILL");
  }, 90_000);
  // MinIO lets clients backdate objects.
  defineDrill(() => access, { riskCount: 1 });
});
