import { remoteIoOf } from "../../../admin/core/remote-io.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";

/** What production passes to a repository and its store. */
export const REAL_IO = remoteIoOf({ machine: REAL_MACHINE });
