/** Operations that give iSCSI initiators access to volumes, and fence them. */
import { describeAccess, parseInitiatorName } from "../../block/volume/initiators.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import { listPortals, readRegistrations } from "../../cluster/coordination/registration.ts";
import { defineOperation } from "../core/operation.ts";
import { json, text } from "../view/json-schema.ts";
import { iscsiAccess } from "../view/volume-schemas.ts";
import { DATA_ROLES, openVolumes } from "./volumes.ts";

/** Encodes to 16 characters, the longest CHAP secret that some initiators accept. */
const SECRET_BYTES = 12;

const volume = json.string({ minLength: 1, maxLength: 128 });

/**
 * Returns the initiator's CHAP secret in plaintext. API admins may therefore not call this: they
 * have no access to the data of volumes.
 */
export const grantInitiator = defineOperation({
  name: "volume.initiator.grant",
  summary: "Let an iSCSI initiator use a volume",
  allow: ["apiProvisioner", ...DATA_ROLES],
  input: {
    volume,
    initiator: text,
    access: json.optional(json.enum(["read", "write"], { description: "The default is write." })),
    isExclusive: json.optional(
      json.boolean({ description: "Fail if another initiator has access to the volume." }),
    ),
  },
  output: iscsiAccess,
  async run(context, { volume, initiator: name, access = "write", isExclusive }) {
    const initiator = parseInitiatorName(name);
    const { volumes, createSeal } = await openVolumes(context);
    const seal = createSeal();
    // Report a missing volume before a missing server.
    await volumes.catalog.require({ name: volume });
    const portals = listPortals(await readRegistrations(context.session.client, "nbd"));
    if (portals.length === 0)
      throw errorWithHint(
        "REJECTED",
        "no iSCSI server is running",
        "Give a host the role nbd, or run kelp nbd run --iscsi ADDRESS.",
      );
    const request = {
      access,
      newSecret: seal.seal(context.session.machine.randomBytes(SECRET_BYTES).toString("base64")),
      isExclusive,
    };
    const record = await volumes.grantInitiator(volume, initiator, request, context.caller.signal);
    // Read the secret from the record, because an existing grant keeps its old one.
    const secret = seal.open(record.initiators?.get(initiator)?.secret);
    if (secret === undefined) {
      const hint = "Use a credential of the current cluster key, or revoke the grant first.";
      throw errorWithHint("FAILED", `cannot decrypt the CHAP secret of ${initiator}`, hint);
    }
    return describeAccess(record, { initiator, secret }, portals);
  },
  audit: ({ volume, initiator, access = "write" }) =>
    `gave ${initiator} ${access} access to volume ${volume}`,
});

/** Returns whether the initiator had access. */
export const revokeInitiator = defineOperation({
  name: "volume.initiator.revoke",
  summary: "Revoke an iSCSI initiator's access, and wait until it can no longer write",
  allow: ["apiAdmin", "apiProvisioner", ...DATA_ROLES],
  input: { volume, initiator: text },
  output: "internal",
  async run(context, { volume, initiator: name }) {
    const initiator = parseInitiatorName(name);
    const { volumes } = await openVolumes(context);
    const { initiators } = await volumes.catalog.require({ name: volume });
    await volumes.revokeInitiator(volume, initiator, context.caller.signal);
    return initiators?.has(initiator) === true;
  },
  audit: ({ volume, initiator }, hadAccess) =>
    hadAccess ? `revoked the access of ${initiator} to volume ${volume}` : undefined,
});
