/**
 * Reads the revocation list and the wrapped keys from the monitor's own tree. The monitor cannot
 * use a session for this: it must check the certificates of the connections that sessions run on.
 */
import { decodeRevocations, type Revocations } from "../../cluster/auth/revocations.ts";
import type { WrappedKey } from "../../cluster/auth/secrets.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import {
  credentialRecord,
  MAX_ADMINS,
  wrappedKeysOf,
} from "../../cluster/coordination/credential-store.ts";
import { CREDENTIALS_PATH } from "../../cluster/coordination/paths.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import type { Tree } from "../tree/state.ts";
import { type PackedBytes, unpackBytes } from "../tree/znode.ts";

/**
 * Returns a function that reads the current revocation list. Its result is undefined if the list is
 * missing or corrupt, and every credential is then rejected.
 */
export function followRevocations(tree: () => Tree, chroot: string): () => Revocations | undefined {
  let cached: { readonly data: PackedBytes; readonly list: Revocations | undefined } | undefined;
  return () => {
    const { znodes } = tree();
    const id = znodes.find(chroot + CREDENTIALS_PATH);
    if (id === undefined) return undefined;
    const data = znodes.data(id);
    if (cached === undefined || cached.data !== data) cached = { data, list: tryDecodeList(data) };
    return cached.list;
  };
}

function tryDecodeList(data: PackedBytes): Revocations | undefined {
  try {
    return decodeRevocations(unpackBytes(data) ?? EMPTY_BYTES);
  } catch (error) {
    if (error instanceof CodecError) return undefined;
    throw error;
  }
}

/** Returns the wrapped keys that let the current admin credentials decrypt a snapshot. */
export function readAdminWrappedKeys({ znodes }: Tree, chroot: string): WrappedKey[] {
  const parent = znodes.find(chroot + CREDENTIALS_PATH);
  if (parent === undefined) return [];
  return [...znodes.children(parent)]
    .flatMap((id) => tryDecode(credentialRecord, unpackBytes(znodes.data(id)) ?? EMPTY_BYTES) ?? [])
    .filter(({ role }) => role === "admin")
    .flatMap(wrappedKeysOf)
    .slice(0, MAX_ADMINS);
}
