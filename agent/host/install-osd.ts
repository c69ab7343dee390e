/** Prepares a joined host's disk for an OSD that the cluster has enrolled. */
import type { EnrolledOsd } from "../../cluster/coordination/host-osds.ts";
import { attachMetadataDevice, claimDirectory } from "../../osd/daemon/data-directory.ts";
import { type JoinedLayout, osdPorts, withDaemon } from "../layout/layout.ts";
import { findOsdPort } from "../layout/preflight.ts";
import type { OsdDisks } from "./disk-replacement.ts";

/** Initializes the disk. The caller saves the OSD's credential and the returned layout. */
export async function installOsd(
  layout: JoinedLayout,
  { disk, metadataDisk }: OsdDisks,
  { osd, uuid }: EnrolledOsd,
): Promise<JoinedLayout> {
  const name = `osd.${osd}`;
  const port = await findOsdPort(layout);
  const identity = await claimDirectory(disk, layout.cluster, uuid);
  let metadata: string | undefined;
  if (metadataDisk) metadata = await attachMetadataDevice(disk, identity, metadataDisk);
  return withDaemon(
    layout,
    { name, host: layout.member.name, disk, metadata },
    osdPorts(osd, port),
  );
}
