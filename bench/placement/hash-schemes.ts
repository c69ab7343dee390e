/** The schemes that CRUSH is compared with: rendezvous, ring and jump hashing. */
import { assert } from "../../cluster/base/assert.ts";
import type { Cluster, Device } from "./cluster.ts";
import type { Placement, Scheme } from "./scheme.ts";

/** A client needs the ID, weight and failure domain of each device, in 32 bits each. */
const DEVICE_BYTES = 12;

/**
 * The MurmurHash3 32-bit finalizer. The non-CRUSH schemes use it because it takes a nanosecond or
 * two; CRUSH's own hash would make them look ten times slower.
 */
export function mix(word: number): number {
  let mixed = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (mixed ^ (mixed >>> 16)) >>> 0;
}

export function mixPair(first: number, second: number): number {
  return mix(mix(first) ^ Math.imul(second + 1, 0x9e3779b1));
}

/** Maps a 32-bit value into (0, 1], so that the logarithm and the reciprocal are finite. */
export function unitInterval(word: number): number {
  return (word + 1) / 2 ** 32;
}

// Weighted rendezvous hashing (Thaler and Ravishankar, 1998). Each device draws the exponential
// variate -ln(u) / weight for x, and the smallest draws win. A draw depends only on x and the
// device, so a change moves only the data that the changed device gains or loses.
//
// Only the smallest draw in each failure domain competes, so no retries are needed. The cost per
// mapping is linear in the number of devices.

export const rendezvousScheme: Scheme = {
  name: "rendezvous",
  description: "Weighted rendezvous hashing. Time per mapping grows with the number of devices.",
  ignoresWeights: false,
  createPlacement: (cluster) => new Rendezvous(cluster),
};

class Rendezvous implements Placement {
  readonly #ids: Int32Array;
  readonly #keys: Int32Array;
  readonly #domains: Int32Array;
  readonly #weights: Float64Array;
  readonly #top: TopDraws;
  readonly mapBytes = () => DEVICE_BYTES * this.#ids.length;

  constructor({ devices, replicas }: Cluster) {
    // Shuffle the devices, so that several failure domains are seen early and the threshold drops
    // quickly. In ID order, a whole rack would come before the next.
    const weighted = devices
      .filter(({ weight }) => weight > 0)
      .sort((left, right) => mix(left.id + 1) - mix(right.id + 1));
    this.#ids = Int32Array.from(weighted, ({ id }) => id);
    this.#keys = Int32Array.from(weighted, ({ id }) => mix(id + 1));
    this.#domains = Int32Array.from(weighted, ({ domain }) => domain);
    this.#weights = Float64Array.from(weighted, ({ weight }) => weight);
    this.#top = new TopDraws(replicas);
  }

  mapInto(x: number, result: Int32Array, at: number): number {
    const top = this.#top;
    const weights = this.#weights;
    const keys = this.#keys;
    const start = mix(x);
    top.clear();
    for (let index = 0; index < keys.length; index++) {
      const drawn = unitInterval(mix(start ^ (keys[index] as number)));
      const weight = weights[index] as number;
      // -ln(u) >= 1 - u, which rejects most devices without computing a logarithm.
      if (1 - drawn >= top.threshold * weight) continue;
      const draw = -Math.log(drawn) / weight;
      if (draw < top.threshold) top.insert(index, this.#domains[index] as number, draw);
    }
    for (let rank = 0; rank < top.count; rank++) {
      result[at + rank] = this.#ids[top.indexes[rank] as number] as number;
    }
    return top.count;
  }

  withCluster(cluster: Cluster): Placement {
    return new Rendezvous(cluster);
  }
}

/** The smallest draws so far, in ascending order, at most one per failure domain. */
class TopDraws {
  readonly indexes: Int32Array;
  readonly #domains: Int32Array;
  readonly #draws: Float64Array;
  count = 0;
  /** A draw must be below this value to qualify. */
  threshold = Number.POSITIVE_INFINITY;

  constructor(size: number) {
    this.indexes = new Int32Array(size);
    this.#domains = new Int32Array(size);
    this.#draws = new Float64Array(size);
  }

  clear(): void {
    this.count = 0;
    this.threshold = Number.POSITIVE_INFINITY;
  }

  insert(index: number, domain: number, draw: number): void {
    let known = this.count - 1;
    while (known >= 0 && this.#domains[known] !== domain) known--;
    if (known >= 0 && (this.#draws[known] as number) <= draw) return;
    // Reuse the domain's own entry, or else append, or else evict the last entry.
    let rank = known >= 0 ? known : Math.min(this.count, this.indexes.length - 1);
    if (known < 0 && this.count < this.indexes.length) this.count += 1;
    for (; rank > 0 && (this.#draws[rank - 1] as number) > draw; rank--) {
      this.indexes[rank] = this.indexes[rank - 1] as number;
      this.#domains[rank] = this.#domains[rank - 1] as number;
      this.#draws[rank] = this.#draws[rank - 1] as number;
    }
    this.indexes[rank] = index;
    this.#domains[rank] = domain;
    this.#draws[rank] = draw;
    if (this.count === this.indexes.length) this.threshold = this.#draws[this.count - 1] as number;
  }
}

// A consistent hash ring (Karger et al., 1997). Each device has a number of points proportional to
// its weight, and x is placed at the first points clockwise from its hash.
//
// The walk skips points whose failure domain is already used. Adding or removing a device changes
// only its own points, so no data moves between other devices.

/**
 * Points for a device of average weight. More points improve balance but cost memory and sort time.
 */
const POINTS_PER_DEVICE = 128;

export const ringScheme: Scheme = {
  name: "ring",
  description: `Consistent hash ring with ${POINTS_PER_DEVICE} points per average device.`,
  ignoresWeights: false,
  createPlacement: (cluster) => new Ring(cluster, meanWeight(cluster.devices) / POINTS_PER_DEVICE),
};

class Ring implements Placement {
  readonly #replicas: number;
  /** Fixed across changes, so that changing one device does not affect the others' points. */
  readonly #weightPerPoint: number;
  /** Sorted. The point at `#positions[i]` belongs to the device with index `#owners[i]`. */
  readonly #positions: Uint32Array;
  readonly #owners: Int32Array;
  readonly #ids: Int32Array;
  readonly #domains: Int32Array;
  readonly #usedDomains: Int32Array;
  readonly mapBytes = () => DEVICE_BYTES * this.#ids.length;

  constructor({ devices, replicas }: Cluster, weightPerPoint: number) {
    this.#replicas = replicas;
    this.#weightPerPoint = weightPerPoint;
    const points = generatePoints(devices, weightPerPoint);
    this.#positions = new Uint32Array(points.map((point) => Math.floor(point / MAX_OWNERS)));
    this.#owners = new Int32Array(points.map((point) => point % MAX_OWNERS));
    this.#ids = Int32Array.from(devices, ({ id }) => id);
    this.#domains = Int32Array.from(devices, ({ domain }) => domain);
    this.#usedDomains = new Int32Array(replicas);
  }

  mapInto(x: number, result: Int32Array, at: number): number {
    const owners = this.#owners;
    const used = this.#usedDomains;
    let point = this.#firstFrom(mix(x));
    let count = 0;
    for (let seen = 0; seen < owners.length && count < this.#replicas; seen++, point++) {
      if (point >= owners.length) point = 0;
      const owner = owners[point] as number;
      const domain = this.#domains[owner] as number;
      let index = 0;
      while (index < count && used[index] !== domain) index++;
      if (index < count) continue;
      used[count] = domain;
      result[at + count++] = this.#ids[owner] as number;
    }
    return count;
  }

  withCluster(cluster: Cluster): Placement {
    return new Ring(cluster, this.#weightPerPoint);
  }

  #firstFrom(position: number): number {
    let low = 0;
    let high = this.#positions.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#positions[middle] as number) < position) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** A point packs a 32-bit position and a device index into one double, for a fast numeric sort. */
const MAX_OWNERS = 2 ** 20;

function generatePoints(devices: readonly Device[], weightPerPoint: number): Float64Array {
  const counts = devices.map(({ weight }) => Math.round(weight / weightPerPoint));
  const points = new Float64Array(counts.reduce((sum, count) => sum + count, 0));
  let used = 0;
  for (const [owner, { id }] of devices.entries()) {
    const count = counts[owner] ?? 0;
    for (let index = 0; index < count; index++) {
      points[used++] = mixPair(id, index) * MAX_OWNERS + owner;
    }
  }
  return points.sort();
}

function meanWeight(devices: readonly Device[]): number {
  const weighted = devices.filter(({ weight }) => weight > 0);
  return weighted.reduce((sum, { weight }) => sum + weight, 0) / weighted.length;
}

// Jump consistent hashing (Lamping and Veach, 2014). It needs no memory and balances well, but
// slots are unweighted and can be added or removed only at the end.
//
// To apply it to a cluster, a new device gets a slot at the end. A removed device's slot goes to
// the device in the last slot, which moves twice the optimal amount. A device that is out keeps its
// slot and is skipped. Replicas are drawn one at a time, retrying when the failure domain is
// already used.

/** Maximum draws per replica, which matters when there are too few failure domains. */
const TRIES_PER_REPLICA = 50;

export const jumpScheme: Scheme = {
  name: "jump",
  description:
    "Jump consistent hashing. Ignores weights; only the last slot can be removed cheaply.",
  ignoresWeights: true,
  createPlacement: (cluster) => new Jump(cluster, []),
};

class Jump implements Placement {
  readonly #replicas: number;
  readonly #slots: readonly number[];
  /** Indexed by slot; undefined for devices with zero weight. */
  readonly #slotDevices: readonly (Device | undefined)[];
  readonly mapBytes = () => DEVICE_BYTES * this.#slots.length;

  constructor({ devices, replicas }: Cluster, oldSlots: readonly number[]) {
    const byId = new Map(devices.map((device) => [device.id, device]));
    this.#replicas = replicas;
    this.#slots = updateSlots(oldSlots, [...byId.keys()]);
    this.#slotDevices = this.#slots.map((id) => {
      const device = byId.get(id);
      return device !== undefined && device.weight > 0 ? device : undefined;
    });
  }

  mapInto(x: number, result: Int32Array, at: number): number {
    if (this.#slots.length === 0) return 0;
    const domains: number[] = [];
    const tries = this.#replicas * TRIES_PER_REPLICA;
    for (let attempt = 0; attempt < tries && domains.length < this.#replicas; attempt++) {
      const device = this.#slotDevices[jump(mixPair(x, attempt), this.#slots.length)];
      if (device === undefined || domains.includes(device.domain)) continue;
      result[at + domains.length] = device.id;
      domains.push(device.domain);
    }
    return domains.length;
  }

  withCluster(cluster: Cluster): Placement {
    return new Jump(cluster, this.#slots);
  }
}

/** Appends new devices, and fills the slots of removed devices from the end. */
export function updateSlots(slots: readonly number[], devices: readonly number[]): number[] {
  const remainingIds = new Set(devices);
  const known = new Set(slots);
  const result = [...slots, ...devices.filter((id) => !known.has(id))];
  for (let slot = result.length - 1; slot >= 0; slot--) {
    if (remainingIds.has(result[slot] as number)) continue;
    const last = result.pop() as number;
    if (slot < result.length) result[slot] = last;
  }
  return result;
}

/**
 * Returns the slot of a key. The paper uses a 64-bit generator, but any generator seeded by the key
 * works, and 32-bit arithmetic is exact and fast in JavaScript.
 */
export function jump(key: number, slotCount: number): number {
  assert(slotCount > 0, "slotCount must be positive");
  let slot = 0;
  for (let step = 0; ; step++) {
    const next = Math.floor((slot + 1) / unitInterval(mixPair(key, step)));
    if (next >= slotCount) return slot;
    slot = next;
  }
}
