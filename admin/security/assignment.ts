/**
 * Hands an existing volume or file system to a provisioner, for example after a restore. A
 * *provisioner* is the user of a CSI or Cinder driver, and sees only the records that it owns. A
 * *grant* lets a client host attach the volume or mount the file system.
 */

import { checkComplete } from "../../block/volume/record.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { LEASE_WAIT_MS } from "../../fs/catalog/record.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { openFileSystems } from "../files/file-systems.ts";
import { openUsers } from "../s3/users.ts";
import { json, text } from "../view/json-schema.ts";
import { openVolumes } from "../volumes/volumes.ts";

export const assignToProvisioner = defineOperation({
  name: "user.provisioner.assign",
  summary: "Let a provisioner manage a volume or a file system",
  allow: [],
  input: { user: text, kind: json.enum(["volume", "fs"]), name: text },
  output: "internal",
  async run(context, { user, kind, name }) {
    const { id: owner, role } = await openUsers(context).get(user);
    if (role !== "provisioner") throw usageError(`user ${user} is not a provisioner`);
    if (kind === "fs") await assignFileSystem(context, name, owner);
    else await assignVolume(context, name, owner);
    return { name, owner };
  },
  audit: ({ kind, name }, { owner }) => `assigned ${kind} ${name} to provisioner ${owner}`,
});

async function assignFileSystem(context: OperationContext, name: string, owner: string) {
  const { catalog } = (await openFileSystems(context)).fileSystems;
  const seen = await catalog.require({ name });
  if (seen.provisioner === owner) return;
  if (seen.provisioner && seen.grants) {
    if (seen.grants.size > 0) throw attachedError("fs", name);
    // The last grant may have been revoked just now. An NFS server can honour it until its lease
    // expires, so wait for that. The update below fails if the record changes meanwhile.
    await sleep(context.clock, LEASE_WAIT_MS);
  }
  await catalog.update(seen, (record) => {
    if (record.provisioner && record.revision !== seen.revision)
      throw new OperationError("BUSY", `file system ${name} changed meanwhile; try again`);
    return { ...record, provisioner: owner };
  });
}

async function assignVolume(context: OperationContext, name: string, owner: string) {
  const { catalog } = (await openVolumes(context)).volumes;
  await catalog.update({ name }, (volume) => {
    if (volume.owner === owner) return volume;
    checkComplete(volume);
    if (volume.owner && volume.initiators?.size) throw attachedError("volume", name);
    // A provisioner must be able to read the records of all ancestors of its volumes.
    const isClone = volume.parent !== undefined;
    const hasClones = volume.snapshots.some(({ cloneCount }) => cloneCount > 0);
    if (isClone || hasClones) {
      const problem = `volume ${name} is a clone or has clones; flatten them first`;
      throw new OperationError("BUSY", problem);
    }
    return { ...volume, owner };
  });
}

/**
 * A record with grants must not change its provisioner. The old provisioner could no longer see it,
 * so its detach would report success without revoking anything (invariant K2).
 */
function attachedError(kind: string, name: string): OperationError {
  const hint = `detach it through its current provisioner, or run kelp ${kind} revoke`;
  return new OperationError("BUSY", `${name} still has grants; ${hint}`);
}
