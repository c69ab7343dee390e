/** The device arguments of `kelp bootstrap` and `kelp join`. Repeating a finished setup formats nothing. */
import { existsSync } from "node:fs";
import { inspectDevice, isDevicePath } from "../../../agent/devices/block-device.ts";
import { type KeySource, keySourceOf } from "../../../agent/devices/prepare.ts";
import { requestDiskKeys } from "../../../agent/host/disk-key-exchange.ts";
import {
  checkNewHost,
  type FirstHostOptions,
  type SetupOptions,
} from "../../../agent/host/setup.ts";
import { readJoinedLayout } from "../../../agent/layout/data-directory.ts";
import { keyPath } from "../../../agent/layout/layout.ts";
import { readKeyring } from "../../../cluster/auth/key-file.ts";
import { isRotatedKey } from "../../../cluster/auth/secrets.ts";
import { toUsageError, usageError } from "../../../cluster/base/operation-error.ts";
import type { JoinToken } from "../../../cluster/coordination/join-tokens.ts";
import { type ConfirmFlags, requireExactConfirmation } from "../../args/subcommand.ts";
import { hasDevices, mountHostDisks } from "./devices.ts";

type BootstrapOptions = FirstHostOptions & ConfirmFlags & { readonly encrypt?: string };

export async function mountFirstDisks(options: BootstrapOptions) {
  const keyring = await readSavedKey(options).catch((error) => Promise.reject(toUsageError(error)));
  if (!hasDevices(options) || readJoinedLayout(options.directory))
    return await mountHostDisks(options, {});
  const host = await checkNewHost(options);
  const disks = await mountHostDisks(options, {
    confirm: (text) => requireExactConfirmation(options, text),
    // The random key of a cluster without --encrypt opens no existing disk.
    keys: keyring ? keySourceOf(keyring) : { recipients: [], recover: async () => [] },
    encryptFor: keyring && host,
  });
  return { ...disks, clusterKey: keyring?.clusterKey };
}

async function readSavedKey({ encrypt, directory, disk = [], metadataDisk }: BootstrapOptions) {
  if (encrypt === undefined) return undefined;
  const plain = [disk, metadataDisk ?? []]
    .flat()
    .find((path) => !isDevicePath(path) || inspectDevice(path).signatures[0]?.type === "ext4");
  if (plain) throw usageError(`--encrypt needs blank devices, and ${plain} is not one`);
  const keyring = await readKeyring(encrypt);
  if (!keyring.hasClusterKey || keyring.isRotating || isRotatedKey(keyring.clusterKey))
    throw usageError(`${encrypt} is not a new cluster key; create one with kelp auth create-key`);
  const own = existsSync(keyPath(directory)) ? await readKeyring(keyPath(directory)) : keyring;
  if (own.exportClusterKeys() === keyring.exportClusterKeys()) return keyring;
  throw usageError(`${keyPath(directory)} already holds another key; pass a copy of that one`);
}

export async function mountJoiningDisks(token: JoinToken, options: SetupOptions & ConfirmFlags) {
  if (!hasDevices(options) || (!token.host && readJoinedLayout(options.directory)))
    return await mountHostDisks(options, {});
  const host = token.host?.name ?? (await checkNewHost({ ...options, token }));
  if ((options.name ?? host) !== host) throw usageError(`the token is for ${host}; omit --name`);
  const { encrypts, isSpent, recipients } = await requestDiskKeys(token, []);
  const recover: KeySource["recover"] = async (all) => {
    const seals = all.map(({ recipient, ephemeral }) => ({
      generation: recipients.indexOf(recipient),
      ephemeral: Buffer.from(ephemeral, "hex"),
    }));
    return (await requestDiskKeys(token, seals)).keys;
  };
  const confirm = (text: string) => {
    if (isSpent)
      throw usageError("the token is used up; get a new one with kelp host add or replace");
    requireExactConfirmation(options, text);
  };
  return await mountHostDisks(options, {
    confirm,
    keys: { recipients, recover },
    encryptFor: encrypts ? host : undefined,
  });
}
