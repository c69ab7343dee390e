/** The reweight test for devices: the inverse of Ceph's is_out. */
import { hash2 } from "./hash";
import { at, deviceCount, deviceWeight } from "./map";

/** Reweight of a device that is fully in. */
const WEIGHT_ONE: u32 = 0x10000;

// @ts-ignore: decorator
@inline
export function isDeviceIn(device: i32, x: i32): bool {
  if (device >= deviceCount) return false;
  const weight = <u32>at(deviceWeight, device);
  return weight >= WEIGHT_ONE || (weight != 0 && passesReweight(device, x, weight));
}

function passesReweight(device: i32, x: i32, weight: u32): bool {
  return (hash2(x, device) & 0xffff) < weight;
}
