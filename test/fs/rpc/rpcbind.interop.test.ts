import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished, test, vi } from "vitest";
import { MOUNT, NFS } from "../../../fs/nfs/protocol.ts";
import { registerPrograms } from "../../../fs/rpc/rpcbind.ts";
import { interopTool } from "../../harness/interop.ts";

/** The shell stays root, so its namespaces remain accessible after rpcbind drops its privileges. */
const SCRIPT = `mount -t tmpfs none /run; ip link set lo up; echo ready
  rpcbind -f & cat; kill $!`;

interopTool({ command: "rpcbind", debianPackage: "rpcbind" })("rpcbind", () => {
  test.skipIf(process.getuid?.() !== 0)(
    "lists the programs while they are registered",
    async () => {
      const shell = spawn("unshare", ["--mount", "--net", "sh", "-ec", SCRIPT]);
      onTestFinished(() => void shell.stdin.end());
      await once(shell.stdout, "data");
      const list = () =>
        execFileSync("nsenter", [`-t${shell.pid}`, "-m", "-n", "rpcinfo", "-p"], { stdio: "pipe" })
          .toString()
          .split("\n")
          .map((line) => line.trim().split(/ +/, 4).join(" "))
          .filter((line) => /^10000[35]/.test(line));
      await vi.waitFor(list, 20_000);
      const socket = `/proc/${shell.pid}/root/run/rpcbind.sock`;
      const register = (address: string) => registerPrograms([NFS, MOUNT], address, socket);

      await registerPrograms([MOUNT], "[::]:12049", socket);
      await expect(register("0.0.0.0:2049")).rejects.toThrow("rpcinfo -d 100005 3");
      expect(list()).toEqual(["100005 3 tcp 12049"]);
      const unregister = await register("[::]:12049");
      expect(list().sort()).toEqual(["100003 3 tcp 12049", "100005 3 tcp 12049"]);
      await unregister();
      expect(list()).toEqual([]);
      const unreachable = registerPrograms([NFS], "0.0.0.0:2049", `${socket}.missing`);
      await expect(unreachable).rejects.toMatchObject({
        code: "CANNOT_LISTEN",
        cause: { code: "ENOENT" },
      });
    },
  );
});
