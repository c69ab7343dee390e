import { randomBytes } from "node:crypto";
import { expect, onTestFinished } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { NfsServer } from "../../../fs/daemon/nfs-server.ts";
import type { NfsArgs, NfsProcedure } from "../../../fs/nfs/protocol.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { MemoryExport, tableOf } from "./memory-exports.ts";
import { type MountOptions, NfsClient } from "./nfs-client.ts";

/** Serves /home and /work until the test ends, and mounts /home as root. */
export async function startNfsServer() {
  const home = new MemoryExport("home");
  const exports = [home, new MemoryExport("work")];
  const clock = new FakeClock();
  const table = tableOf(exports, clock);
  const server = new NfsServer({
    serverOwner: "test",
    exports: table,
    clock,
    randomBytes,
    log: SILENT_LOG,
  });
  const address = await server.listen("127.0.0.1:0");
  onTestFinished(async () => {
    await server.close();
    await table.closeState();
    expect(server.budget.used).toBe(0);
  });
  const mount = async (path: string, options?: MountOptions): Promise<NfsClient> => {
    const client = await NfsClient.mount(address, path, options);
    onTestFinished(() => client.close());
    return client;
  };
  const client = await mount("/home");
  const statusOf = async <N extends NfsProcedure>(name: N, args: NfsArgs<N>) =>
    ((await client.tryCall(name, args)) as { status: string }).status;
  return {
    table,
    clock,
    server,
    address,
    exports,
    home,
    mount,
    client,
    root: client.root,
    statusOf,
  };
}
