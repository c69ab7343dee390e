/** Connects a command to the file system library. */

import type { FileSystemEntry } from "../../../admin/view/file-system-schemas.ts";
import { describeFileSystem } from "../../../admin/view/file-systems.ts";
import { readRegistrations } from "../../../cluster/coordination/registration.ts";
import type { FileSystems } from "../../../fs/catalog/file-systems.ts";
import type { FileSystemRecord } from "../../../fs/catalog/record.ts";
import { FileSystemConnection } from "../../../fs/connect/connect.ts";
import type { MapFlags } from "../../connect/latest-map.ts";
import { type ServiceSession, withService } from "../../connect/service.ts";

interface FileSystemSession extends ServiceSession<FileSystemConnection> {
  readonly fileSystems: FileSystems;
  describe(record: FileSystemRecord): Promise<FileSystemEntry>;
}

export function withFileSystems<T>(
  flags: MapFlags,
  body: (session: FileSystemSession) => Promise<T>,
): Promise<T> {
  return withService(flags, "kelp fs", FileSystemConnection, async (session) => {
    const { connection, cluster } = session;
    const daemons = await readRegistrations(cluster.client, "nfs");
    const describe = (record: FileSystemRecord) => describeFileSystem(connection, daemons, record);
    return await body({ ...session, fileSystems: connection.fileSystems, describe });
  });
}
