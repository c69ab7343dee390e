import { onTestFinished } from "vitest";
import type { Operation } from "../../../fs/nfs4/protocol.ts";
import type { Handle } from "../nfs/nfs-client.ts";
import { startNfsServer } from "../nfs/server-fixture.ts";
import { Nfs4Client, type Nfs4Options, op } from "./nfs4-client.ts";

/** Serves /home and /work until the test ends, and mounts /home as root over both versions. */
export async function startNfs4Server(clientOptions?: Nfs4Options) {
  const fixture = await startNfsServer();
  const mount = async (options?: Nfs4Options, path = "/home"): Promise<Nfs4Client> => {
    const client = await Nfs4Client.mount(fixture.address, path, options);
    onTestFinished(() => client.close());
    return client;
  };
  const client = await mount(clientOptions);
  const statusOf = async (handle: Handle, ...operations: Operation[]) =>
    (await client.tryCall([op.putfh({ handle }), ...operations])).status;
  const files = await fixture.home.opened;
  return { ...fixture, version3: fixture.client, files, mount, client, statusOf };
}

export function codeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => "OK",
    (error) => error.code ?? error.message,
  );
}
