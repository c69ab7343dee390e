/** The hosts and disks for which a plan is made, and their syntax in commands and forms. */
import { formatCount } from "../base/format.ts";
import { usageError } from "../base/operation-error.ts";
import { parseSize } from "../base/units.ts";

export interface Disk {
  /** "osd.3", or a description of a disk that the cluster does not have. */
  readonly name: string;
  readonly bytes: number;
}

export interface Host {
  readonly name: string;
  readonly disks: readonly Disk[];
}

export type Inventory = readonly Host[];

export interface HardwareChange {
  /** Hosts in the syntax of `parseHost`. Those with a known name gain the disks. */
  readonly add: readonly string[];
  /** Names of hosts or disks. */
  readonly remove: readonly string[];
}

export const HOST_SYNTAX = "[NAME:]DISKS, such as 4x8TB or nas:2x8TB,4TB";
const MAX_ADDED_DISKS = 1_000;
const MIN_DISK_BYTES = 1 << 20;

export function sumBy<T>(items: readonly T[], measure: (item: T, index: number) => number): number {
  return items.reduce((sum, item, index) => sum + measure(item, index), 0);
}

export const listDisks = (inventory: Inventory): Disk[] => inventory.flatMap(({ disks }) => disks);
export const countDisks = (inventory: Inventory) => inventory.map(({ disks }) => disks.length);
export const measureHost = ({ disks }: Host): number => sumBy(disks, ({ bytes }) => bytes);

/** Throws a usage error if the change is invalid, or leaves no disk. */
export function changeHardware(inventory: Inventory, { add, remove }: HardwareChange): Inventory {
  let result = inventory;
  for (const name of remove) {
    const isKnown = [...inventory, ...listDisks(inventory)].some((each) => each.name === name);
    if (!isKnown)
      throw usageError(`no host or OSD that stores data is named ${JSON.stringify(name)}`);
    result = withoutItem(result, name);
  }
  const added = add.map(parseHost);
  if (sumBy(added, ({ sizes }) => sizes.length) > MAX_ADDED_DISKS) throw tooManyDisks();
  const reserved = [...inventory, ...added].map(({ name }) => name);
  for (const { name, sizes } of added)
    result = withDisks(result, name ?? findFreeName(result, reserved), sizes);
  if (result.length === 0) throw usageError(`no disk is left; describe a host as ${HOST_SYNTAX}`);
  return result;
}

/** Removes a host or a disk, and any host that has no disk left. */
export function withoutItem(inventory: Inventory, name: string): Inventory {
  return inventory
    .map((host) => ({ ...host, disks: host.disks.filter((disk) => disk.name !== name) }))
    .filter((host) => host.name !== name && host.disks.length > 0);
}

/** Adds disks to a host, which is created if necessary. */
export function withDisks(inventory: Inventory, name: string, sizes: readonly number[]): Inventory {
  const at = inventory.findIndex((host) => host.name === name);
  const disks = [...(inventory[at]?.disks ?? [])];
  const taken = new Set(disks.map((disk) => disk.name));
  let number = disks.length;
  for (const bytes of sizes) {
    while (taken.has(`disk ${++number} of ${name}`));
    disks.push({ name: `disk ${number} of ${name}`, bytes });
  }
  return at < 0 ? [...inventory, { name, disks }] : inventory.with(at, { name, disks });
}

export function findFreeName(inventory: Inventory, reserved: readonly (string | undefined)[] = []) {
  const names = new Set([...inventory.map(({ name }) => name), ...reserved]);
  let number = inventory.length + 1;
  while (names.has(`host${number}`)) number += 1;
  return `host${number}`;
}

function parseHost(text: string): { name: string | undefined; sizes: number[] } {
  const [, name, groups = ""] = /^(?:([\w.-]{1,255}):)?(.*)$/.exec(text) ?? [];
  const sizes: number[] = [];
  for (const group of groups.split(",")) {
    const [, count = "1", size = ""] = /^(?:([1-9]\d*)x)?(.*)$/.exec(group) ?? [];
    const bytes = parseSize(size);
    if (bytes === undefined || bytes < MIN_DISK_BYTES)
      throw usageError(`invalid disk size "${size}" in "${text}"; use ${HOST_SYNTAX}`);
    if (sizes.length + Number(count) > MAX_ADDED_DISKS) throw tooManyDisks();
    sizes.push(...new Array<number>(Number(count)).fill(bytes));
  }
  return { name, sizes };
}

function tooManyDisks() {
  return usageError(`too many disks; a plan can add at most ${formatCount(MAX_ADDED_DISKS)}`);
}
