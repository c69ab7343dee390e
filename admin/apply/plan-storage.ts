/** Decides the changes of volumes and file systems (invariant A23). */
import {
  checkComplete,
  checkName,
  checkSize,
  DEFAULT_OBJECT_SIZE,
  MAX_GRANTS,
  type VolumeRecord,
} from "../../block/volume/record.ts";
import { formatBytes } from "../../cluster/base/format.ts";
import { isBroad, parseIpRange } from "../../cluster/net/ip-range.ts";
import {
  checkNotRemoving,
  checkSettings,
  DEFAULT_SETTINGS,
  type FileSystemRecord,
  type Settings,
} from "../../fs/catalog/record.ts";
import { createFileSystem, updateFileSystem } from "../files/file-systems.ts";
import {
  createVolume,
  resizeVolume,
  setVolumeGrant,
  setVolumeRateLimit,
} from "../volumes/volumes.ts";
import {
  call,
  describeField,
  describeSet,
  differs,
  formatLimit,
  formatSizeLimit,
  planHistory,
  type Subject,
} from "./change-list.ts";
import type { DeclaredFileSystem, DeclaredVolume } from "./schema.ts";

export function planVolume(
  subject: Subject,
  name: string,
  declared: DeclaredVolume,
  current: VolumeRecord | undefined,
): void {
  const { size, history: historyMs, requestRate, bandwidth } = declared;
  const sizeField = subject.at("size");
  subject.check(() => checkName("volume", name));
  if (size !== undefined)
    sizeField.check(() => checkSize(size, current?.objectSize ?? DEFAULT_OBJECT_SIZE));
  if (current === undefined) {
    if (size === undefined) subject.refuse("the volume does not exist; add its size");
    else {
      const run = call(createVolume, { name, size }, { historyMs });
      subject.change(`create with ${formatBytes(size)}`, run);
    }
  } else {
    subject.check(() => checkComplete(current));
    if (current.owner !== undefined) refuseProvisioned(subject, current.owner);
    if (size !== undefined && size < current.size)
      sizeField.refuse(`the volume has ${current.size} bytes, and is never shrunk; raise the size`);
    else if (differs(size, current.size)) {
      const action = `size ${formatBytes(current.size)} -> ${formatBytes(size)}`;
      sizeField.change(action, call(resizeVolume, { volume: name, size }));
    }
  }
  planHistory(subject, `volume:${name}`, historyMs, current && (current.historyMs ?? 0));
  const { requestsPerSecond = 0, bytesPerSecond = 0 } = current?.rateLimit ?? {};
  const differences = [
    ...describeField("requestRate", requestRate, requestsPerSecond, formatLimit),
    ...describeField("bandwidth", bandwidth, bytesPerSecond, formatSizeLimit),
  ];
  const rates = { volume: name, requestsPerSecond: requestRate, bytesPerSecond: bandwidth };
  if (differences.length > 0)
    subject.change(differences.join(", "), call(setVolumeRateLimit, rates));
  if (declared.clients) planNbdClients(subject.at("clients"), name, declared.clients, current);
}

function refuseProvisioned(subject: Subject, owner: string): void {
  subject.refuse(`it belongs to provisioner ${owner}; choose another name`);
}

function planNbdClients(
  subject: Subject,
  name: string,
  clients: NonNullable<DeclaredVolume["clients"]>,
  current: VolumeRecord | undefined,
): void {
  if (Object.keys(clients).length > MAX_GRANTS)
    subject.refuse(`list at most ${MAX_GRANTS} clients`);
  for (const client of current?.grants.keys() ?? [])
    if (!Object.hasOwn(clients, client))
      subject.change(`revoke ${client}`, call(setVolumeGrant, { name, client, access: "none" }));
  for (const [client, access] of Object.entries(clients)) {
    subject.at(client).check(() => checkName("client", client));
    if (current?.grants.get(client) !== access)
      subject.change(
        `grant ${access} to ${client}`,
        call(setVolumeGrant, { name, client, access }),
      );
  }
  for (const initiator of current?.initiators?.keys() ?? [])
    subject.listUndeclared(`iSCSI initiator ${initiator}`);
}

export function planFileSystem(
  subject: Subject,
  name: string,
  declared: DeclaredFileSystem,
  current: FileSystemRecord | undefined,
): void {
  const { clients, history: historyMs } = declared;
  const old = current?.settings ?? DEFAULT_SETTINGS;
  const input = {
    name,
    clients,
    maxBytes: declared.quota,
    maxFiles: declared.maxFiles,
    isReadOnly: declared.readOnly,
    squashesRoot: declared.squashRoot,
    requiresPrivilegedPort: declared.privilegedPort,
    trustsLoopback: declared.trustLoopback,
  };
  subject.check(() => checkName("file system", name));
  if (clients) subject.at("clients").check(() => checkSettings({ ...old, clients }));
  const differences = describeSettings(declared, old);
  const isOpened = clients?.some((client) => !old.clients.includes(client) && isBroadRange(client));
  if (current === undefined) {
    const run = call(createFileSystem, input, { historyMs });
    const action = clients ? `create for [${clients.join(", ")}]` : "create";
    subject.change(action, run, { lowersProtection: isOpened });
  } else {
    subject.check(() => checkNotRemoving(current));
    if (current.provisioner !== undefined) refuseProvisioned(subject, current.provisioner);
    const lowersProtection = isOpened || liftsRestriction(declared, old);
    if (differences.length > 0)
      subject.change(differences.join(", "), call(updateFileSystem, input), { lowersProtection });
    for (const host of (clients && current.grants?.keys()) ?? [])
      subject.listUndeclared(`host ${host}`);
  }
  planHistory(subject, `fs:${name}`, historyMs, current && (current.historyMs ?? 0));
}

function describeSettings(declared: DeclaredFileSystem, old: Settings): string[] {
  const { requiresPrivilegedPort = false, trustsLoopback = false } = old;
  return [
    ...describeSet("clients", declared.clients, old.clients),
    ...describeField("quota", declared.quota, old.maxBytes, formatSizeLimit),
    ...describeField("maxFiles", declared.maxFiles, old.maxFiles, formatLimit),
    ...describeField("readOnly", declared.readOnly, old.isReadOnly),
    ...describeField("squashRoot", declared.squashRoot, old.squashesRoot),
    ...describeField("privilegedPort", declared.privilegedPort, requiresPrivilegedPort),
    ...describeField("trustLoopback", declared.trustLoopback, trustsLoopback),
  ];
}

function isBroadRange(client: string): boolean {
  const range = parseIpRange(client);
  return range !== undefined && isBroad(range);
}

function liftsRestriction(declared: DeclaredFileSystem, old: Settings): boolean {
  return (
    (old.isReadOnly && declared.readOnly === false) ||
    (old.squashesRoot && declared.squashRoot === false) ||
    (old.requiresPrivilegedPort === true && declared.privilegedPort === false) ||
    (!old.trustsLoopback && declared.trustLoopback === true)
  );
}
