/** Hands an existing volume or file system to a provisioner, for example after a restore. */

import { checkComplete } from "../../block/volume/record.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { json, text } from "../view/json-schema.ts";
import { openFileSystems } from "./file-systems.ts";
import { defineOperation } from "./operation.ts";
import { openUsers } from "./users.ts";
import { openVolumes } from "./volumes.ts";

export const assignToProvisioner = defineOperation({
  name: "user.provisioner.assign",
  summary: "Let a provisioner manage a volume or a file system",
  allow: [],
  input: { user: text, kind: json.enum(["volume", "fs"]), name: text },
  async run(context, { user, kind, name }) {
    const { id: owner, role } = await openUsers(context).get(user);
    if (role !== "provisioner") throw usageError(`user ${user} is not a provisioner`);
    if (kind === "fs") {
      const { catalog } = (await openFileSystems(context)).fileSystems;
      await catalog.update({ name }, (record) => ({ ...record, provisioner: owner }));
      return { name, owner };
    }
    await (await openVolumes(context)).volumes.catalog.update({ name }, (volume) => {
      if (volume.owner === owner) return volume;
      checkComplete(volume);
      // A provisioner must be able to read the records of all ancestors of its volumes.
      if (volume.parent !== undefined || volume.snapshots.some(({ cloneCount }) => cloneCount > 0))
        throw new OperationError(
          "BUSY",
          `volume ${name} is a clone or has clones; flatten them first`,
        );
      return { ...volume, owner };
    });
    return { name, owner };
  },
  audit: ({ kind, name }, { owner }) => `assigned ${kind} ${name} to provisioner ${owner}`,
});
