/** Deliberate bugs, which prove that the campaign detects a missing sync. */
import { constants, promises } from "node:fs";
import { nodeVfs } from "../../../cluster/kv/vfs.ts";

/** The ending of the paths that each control opens without O_DSYNC. */
export const CONTROLS = { journal: "/journal", table: ".ldb" } as const;
export type Control = keyof typeof CONTROLS;

const VARIABLE = "KELP_UNSYNCED_FILES";

/** Applies to this process, and to the daemons that it starts. */
export function selectControl(control: Control | undefined): void {
  process.env[VARIABLE] = control ? CONTROLS[control] : "";
}

const { open } = promises;
promises.open = (path, flags, mode) => {
  const ending = process.env[VARIABLE];
  const isUnsynced = ending && `${path}`.endsWith(ending) && typeof flags === "number";
  return open(path, isUnsynced ? flags & ~constants.O_DSYNC : flags, mode);
};
// `nodeVfs` has already copied the original. A daemon's bundle loads later, and copies the wrapper.
nodeVfs.open = promises.open;
