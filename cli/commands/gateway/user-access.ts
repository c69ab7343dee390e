/** How a command reaches users, and how it says what is refused. */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { readUserNames } from "../../../gateway/users/read-users.ts";
import { UserError } from "../../../gateway/users/user.ts";
import { UserSeal } from "../../../gateway/users/user-seal.ts";
import { UserStore } from "../../../gateway/users/user-store.ts";
import { unknownName } from "../../args/did-you-mean.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError } from "../../args/failure.ts";
import { withTree } from "../../connect/coordinator.ts";
import type { MapFlags } from "../../connect/latest-map.ts";

/** `name` is whom the command is about, if somebody must be there. */
export async function withUsers(
  flags: MapFlags,
  name: string | undefined,
  body: (users: UserStore) => Promise<void>,
): Promise<void> {
  await withTree(flags, async ({ client, key }) => {
    try {
      await body(new UserStore({ client, seal: new UserSeal(key), randomBytes }));
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
      if (error.code !== "NOT_FOUND" || name === undefined) throw refused(error, error.message);
      const names = await readUserNames({ client });
      throw refused(error, unknownName({ kind: "user" }, name, names));
    }
  });
}

function refused(cause: UserError, message: string): CommandError {
  const exitCode = cause.code === "INVALID" ? EXIT_CODE.usage : EXIT_CODE.refused;
  return new CommandError(exitCode, message, { cause });
}

/** Other users of this machine can read what stands on a command line; "-" is standard input. */
export function secretOperand(text: string): string {
  return text === "-" ? readFileSync(0, "utf8").trim() : text;
}
