/** Serves NFS versions 3 and 4, and MOUNT, on one TCP port. */

import type { RandomSource } from "../../cluster/runtime/machine.ts";
import { allowsHost, mergeAccessRules } from "../nfs/access.ts";
import type { ExportTable } from "../nfs/exports.ts";
import { createMountService } from "../nfs/mount.ts";
import { createNfsService } from "../nfs/procedures.ts";
import { MOUNT, NFS } from "../nfs/protocol.ts";
import { NFS4 } from "../nfs4/protocol.ts";
import { createNfs4Service } from "../nfs4/service.ts";
import { registerPrograms } from "../rpc/rpcbind.ts";
import { RpcServer, type RpcServerOptions } from "../rpc/server.ts";

export interface NfsServerOptions
  extends RandomSource,
    Pick<RpcServerOptions, "clock" | "log" | "observe" | "observeAdmission"> {
  readonly exports: ExportTable;
  readonly serverOwner: string;
}

export class NfsServer extends RpcServer {
  constructor({ exports, serverOwner, randomBytes, ...options }: NfsServerOptions) {
    super({
      services: [
        createNfsService(exports),
        createNfs4Service({ exports, serverOwner, clock: options.clock, randomBytes }),
        createMountService(exports),
      ],
      isAuthorized(host) {
        const known = mergeAccessRules(exports.list());
        // After a failover, clients can reconnect before the exports are known.
        return known.length === 0 || known.some((options) => allowsHost(options, host));
      },
      ...options,
    });
  }
}

/** Resolves with a function that removes the registration. Rejects with CANNOT_LISTEN. */
export function registerWithRpcbind(boundAddress: string): Promise<() => Promise<void>> {
  return registerPrograms([NFS, NFS4, MOUNT], boundAddress);
}
