/** Serves NFS and MOUNT on one TCP port. */
import { registerPrograms } from "../rpc/rpcbind.ts";
import { RpcServer, type RpcServerOptions } from "../rpc/server.ts";
import { allowsHost } from "./access.ts";
import type { ExportTable } from "./exports.ts";
import { createMountService } from "./mount.ts";
import { createNfsService } from "./procedures.ts";
import { MOUNT, NFS } from "./protocol.ts";

export interface NfsServerOptions extends Pick<RpcServerOptions, "clock" | "log" | "observe"> {
  readonly exports: ExportTable;
}

export class NfsServer extends RpcServer {
  constructor({ exports, ...options }: NfsServerOptions) {
    super({
      services: [createNfsService(exports), createMountService(exports)],
      isAuthorized(host) {
        const known = exports.list();
        // After a failover, clients can reconnect before the exports are known.
        return known.length === 0 || known.some(({ options }) => allowsHost(options, host));
      },
      ...options,
    });
  }
}

/** Resolves with a function that removes the registration. Rejects with CANNOT_LISTEN. */
export function registerWithRpcbind(boundAddress: string): Promise<() => Promise<void>> {
  return registerPrograms([NFS, MOUNT], boundAddress);
}
