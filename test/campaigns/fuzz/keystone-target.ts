/** Fuzzes the readers of Keystone's responses and of its configuration file, in this process. */
import { isClusterError } from "../../../cluster/base/error.ts";
import { forkPrng } from "../../../cluster/base/prng.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { Keystone } from "../../../gateway/swift/keystone.ts";
import { parseKeystoneConfig } from "../../../gateway/swift/keystone-config.ts";
import { ownerOfProject } from "../../../gateway/swift/names.ts";
import { SwiftError } from "../../../gateway/swift/swift-error.ts";
import { UNLIMITED_TICKET } from "../../../gateway/ticket.ts";
import { UserIndex } from "../../../gateway/users/user-directory.ts";
import { CONFIG_TEXT, FakeKeystone, tokenBody } from "../../gateway/swift/fake-keystone.ts";
import { mutateJson } from "./mutate.ts";
import type { Target } from "./runner.ts";

const PROJECT = "a".repeat(32);

async function readResponse(text: string): Promise<void> {
  const { config, fetch, tokens } = new FakeKeystone();
  tokens.set("token", text);
  const keystone = new Keystone({ config, fetch, users: new UserIndex(), clock: realClock });
  (await keystone.verifyToken("token", UNLIMITED_TICKET)).resolve(ownerOfProject(PROJECT));
}

const READERS = [
  { operation: "KeystoneResponse", valid: tokenBody(PROJECT, "u", ["member"]), read: readResponse },
  { operation: "KeystoneConfig", valid: CONFIG_TEXT, read: parseKeystoneConfig },
];

export const keystoneTarget: Target = {
  weight: 1,
  requiredOperations: READERS.map(({ operation }) => operation),
  *session(prng) {
    for (let round = 0; ; round++) {
      for (const { operation, valid, read } of READERS) {
        const text = round === 0 ? valid : mutateJson(forkPrng(prng), valid);
        const send = async () => {
          try {
            await read(text);
            return { status: "accepted", isSuccess: true };
          } catch (error) {
            if (!(error instanceof SwiftError || isClusterError(error, "CONFIG_INVALID")))
              throw error;
            return { status: "rejected", isSuccess: false };
          }
        };
        yield { operation, bytes: Buffer.from(text), send };
      }
    }
  },
};
