import type { Mutant } from "../mutant.ts";

export const DEVICE_MUTANTS: readonly Mutant[] = [
  {
    name: "devices/formats-signature",
    invariant: "N30: a device with a signature is never formatted.",
    file: "agent/devices/block-device.ts",
    find: "if (signature !== undefined)",
    replace: 'if (signature?.type === "gpt")',
    killedBy: { test: "test/agent/devices/devices.test.ts", title: "refuses a device with" },
  },
  {
    name: "devices/answer-covers-later-steps",
    invariant: "N30: an answer confirms only the devices that the prompt showed.",
    file: "cli/args/subcommand.ts",
    find: "if (flags.confirmed !== undefined) delete flags.yes;",
    replace: "",
    killedBy: { test: "test/agent/devices/devices.test.ts", title: "an answer at the prompt" },
  },
  {
    name: "devices/rotation-drops-secrets",
    invariant: "N31: the current key opens a disk that missed rotations.",
    file: "cluster/auth/secrets.ts",
    find: ".slice(1 - MAX_KEY_GENERATIONS)",
    replace: ".slice(-1)",
    killedBy: { test: "test/agent/devices/devices.test.ts", title: "all earlier generations" },
  },
  {
    name: "devices/key-for-any-host",
    invariant: "N31: a token opens only its own host's disks.",
    file: "cluster/auth/disk-keys.ts",
    find: 'shared, "", label,',
    replace: 'shared, "", label.replace(seal.host, ""),',
    killedBy: { test: "test/agent/devices/devices.test.ts", title: "does not yield the key" },
  },
  {
    name: "devices/untested-slot",
    invariant: "N31: a new key slot is tested before the old key is given up.",
    file: "agent/devices/luks.ts",
    find: "this.findSeal(key), { slot, ...seal }",
    replace: "seal, seal",
    killedBy: { test: "test/agent/devices/luks.process.test.ts", title: "keeps the old slot" },
  },
  {
    name: "devices/erases-while-degraded",
    invariant: "N32: a disk is erased only while every PG is clean.",
    file: "agent/devices/erase.ts",
    find: "pgStates.every(",
    replace: "pgStates.some(",
    killedBy: { test: "test/agent/devices/devices.test.ts", title: "erasing needs" },
  },
];
