/** The iSCSI identity of a volume, and the initiators that may use it. */
import type { TextSeal } from "../../cluster/auth/text-seal.ts";
import { concatBytes, toHex, utf8 } from "../../cluster/base/bytes.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { xxh64OfChunks } from "../../cluster/wire/checksum.ts";
import { encode, u64 } from "../../cluster/wire/codec.ts";
import type { Catalog } from "./catalog.ts";
import {
  checkComplete,
  findActivePath,
  type InitiatorGrant,
  MAX_GRANTS,
  type VolumeRecord,
  type VolumeRef,
} from "./record.ts";

export const DEFAULT_ISCSI_PORT = 3_260;
const TARGET_PREFIX = "iqn.2026-12.internal.kelp:";
/** RFC 7143, section 4.2.7.1. */
export const MAX_NAME_LENGTH = 223;
const INITIATOR_NAME = /^(?:iqn\.\d{4}-\d{2}\.[\w.:-]+|(?:eui|naa)\.[0-9a-f]{16,32})$/i;
/** NAA type 6 with a locally administered company ID. */
const NAA_PREFIX = Uint8Array.of(0x64, 0xe4, 0xc5, 0x00, ...utf8("kelp"));

/** The connection details with which an initiator attaches a volume. */
export interface IscsiAccess {
  readonly target: string;
  /** `host:port` of each server. The active server comes first. */
  readonly portals: readonly string[];
  readonly lun: number;
  /** The device's identifier, as udev and multipath print it. */
  readonly wwid: string;
  readonly username: string;
  readonly secret: string;
}

export interface GrantRequest {
  readonly access: InitiatorGrant["access"];
  /** Refuses the grant if another initiator has one, or if it would change an existing one. */
  readonly isExclusive?: boolean | undefined;
  /** Used unless the initiator has a grant. It must differ from all earlier secrets (invariant B17). */
  readonly newSecret: string;
}

/**
 * iSCSI names have neither capitals nor underscores, so a colon escapes them. The ID keeps an
 * initiator from reconnecting to a later volume of the same name.
 */
export function targetNameOf({ name, id }: VolumeRef): string {
  const escaped = name.replace(/[A-Z_]/g, (char) => `:${char === "_" ? "-" : char.toLowerCase()}`);
  return `${TARGET_PREFIX}${escaped}:${id}`;
}

export function parseTargetName(target: string): VolumeRef | undefined {
  const folded = target.toLowerCase();
  const end = folded.lastIndexOf(":");
  const name = folded
    .slice(TARGET_PREFIX.length, end)
    .replace(/:([a-z-])/g, (_, char: string) => (char === "-" ? "_" : char.toUpperCase()));
  const ref = { name, id: folded.slice(end + 1) };
  return /^[a-z0-9][\w.-]{0,127}$/i.test(name) && targetNameOf(ref) === folded ? ref : undefined;
}

/** Returns the volume's 16-byte NAA identifier, which is the same on every server. */
export function naaOf({ id }: VolumeRef): Uint8Array {
  return concatBytes(NAA_PREFIX, encode(u64, xxh64OfChunks([utf8(id)])));
}

export function isInitiatorName(name: string): boolean {
  return name.length <= MAX_NAME_LENGTH && INITIATOR_NAME.test(name);
}

/** Returns the name in lower case, which is how the record stores it. */
export function parseInitiatorName(name: string): string {
  if (isInitiatorName(name)) return name.toLowerCase();
  const shown = JSON.stringify(name.slice(0, MAX_NAME_LENGTH));
  throw usageError(
    `invalid initiator name ${shown}: use the IQN in /etc/iscsi/initiatorname.iscsi`,
  );
}

export function addInitiator(
  volume: VolumeRecord,
  initiator: string,
  request: GrantRequest,
): VolumeRecord {
  const { name } = volume;
  const initiators = new Map(volume.initiators);
  const current = initiators.get(initiator);
  const { access, isExclusive } = request;
  const secret = current?.secret ?? request.newSecret;
  checkComplete(volume);
  if (targetNameOf(volume).length > MAX_NAME_LENGTH)
    throw usageError(`the name of volume ${name} is too long for iSCSI; clone it to a shorter one`);
  const other = [...initiators.keys()].find((each) => each !== initiator);
  if (isExclusive && other !== undefined)
    throw new OperationError("BUSY", `${other} has access to volume ${name}; revoke it first`);
  if (current?.access === access) return volume;
  if (isExclusive && current !== undefined)
    throw new OperationError(
      "EXISTS",
      `${initiator} already has ${current.access} access to volume ${name}`,
    );
  if (initiators.set(initiator, { access, secret }).size > MAX_GRANTS)
    throw usageError(`volume ${name} already has ${MAX_GRANTS} initiators; revoke one first`);
  return { ...volume, initiators };
}

/** Encrypts all CHAP secrets with the current key. Sessions continue (invariant S21). */
export async function resealChapSecrets(catalog: Catalog, seal: TextSeal, signal?: AbortSignal) {
  for await (const listed of catalog.listVisible()) {
    if (!listed.initiators?.size) continue;
    await catalog.transact(async (transaction) => {
      const volume = await transaction.read(listed.name);
      if (volume?.initiators === undefined || signal?.aborted) return;
      const initiators = new Map(volume.initiators);
      let isChanged = false;
      for (const [name, grant] of volume.initiators) {
        const secret = seal.reseal(grant.secret);
        initiators.set(name, { ...grant, secret });
        isChanged ||= secret !== grant.secret;
      }
      if (isChanged) transaction.put({ ...volume, initiators });
    });
  }
}

export function removeInitiator(volume: VolumeRecord, initiator: string): VolumeRecord {
  const initiators = new Map(volume.initiators);
  return initiators.delete(initiator) ? { ...volume, initiators } : volume;
}

/**
 * Initiators log in to the first portal first, which makes it the active one. Without an active
 * path, the order depends on the volume, so that volumes spread across the servers.
 */
export function describeAccess(
  volume: VolumeRecord,
  { initiator, secret }: { readonly initiator: string; readonly secret: string },
  portals: readonly string[],
): IscsiAccess {
  const active = findActivePath(volume)?.portal;
  const rankOf = (portal: string) =>
    portal === active ? -1 : Number(xxh64OfChunks([utf8(`${volume.id} ${portal}`)]));
  return {
    target: targetNameOf(volume),
    portals: portals.toSorted((left, right) => rankOf(left) - rankOf(right)),
    lun: 0,
    wwid: `3${toHex(naaOf(volume))}`,
    username: initiator,
    secret,
  };
}
