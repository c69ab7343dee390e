/** The device arguments of `kelp bootstrap` and `kelp join`. A host that is already set up formats none. */
import {
  checkNewHost,
  type FirstHostOptions,
  type SetupOptions,
} from "../../../agent/host/setup.ts";
import { readJoinedLayout } from "../../../agent/layout/data-directory.ts";
import type { JoinToken } from "../../../cluster/coordination/join-tokens.ts";
import { type ConfirmFlags, requireConfirmation } from "../../args/subcommand.ts";
import { hasDevices, mountHostDisks } from "./devices.ts";

export async function mountFirstDisks(options: FirstHostOptions & ConfirmFlags) {
  if (!hasDevices(options) || readJoinedLayout(options.directory))
    return await mountHostDisks(options, {});
  await checkNewHost(options);
  return await mountHostDisks(options, { confirm: (text) => requireConfirmation(options, text) });
}

export async function mountJoiningDisks(token: JoinToken, options: SetupOptions & ConfirmFlags) {
  if (!hasDevices(options) || token.host || readJoinedLayout(options.directory))
    return await mountHostDisks(options, {});
  await checkNewHost({ ...options, token });
  return await mountHostDisks(options, { confirm: (text) => requireConfirmation(options, text) });
}
