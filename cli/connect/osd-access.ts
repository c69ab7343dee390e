/** How a command reaches OSDs, and how it says that none answers. */
import type { Command } from "commander";
import { type ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { ClusterClient } from "../../cluster/client/cluster-client.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { clientRegistry } from "../../cluster/message/osd-op.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { EXIT_CODE } from "../args/exit-code.ts";
import { CommandError } from "../args/failure.ts";
import { parseDuration } from "../args/option.ts";
import { cliMessenger } from "./cli-messenger.ts";
import { type Tree, withTree } from "./coordinator.ts";
import { type MapFlags, newestMap, takesMap } from "./latest-map.ts";

/** An OSD that died is out of the way in half of it; somebody who types does not wait for much longer. */
const TIMEOUT_MS = 30_000;

export interface OsdFlags extends MapFlags {
  readonly timeout?: number;
}

export function takesOsds(command: Command): Command {
  return takesMap(command).option(
    "--timeout <duration>",
    "how long to wait for an OSD's answer (30s)",
    parseDuration,
  );
}

export interface OsdAccess {
  readonly tree: Tree["client"];
  readonly client: ClusterClient;
  /** As it was when the command began. */
  readonly map: OsdMap;
  readonly timeoutMs: number;
}

export async function withOsds<T>(
  flags: OsdFlags,
  body: (access: OsdAccess) => Promise<T>,
): Promise<T> {
  return await withTree(flags, async ({ client: tree, key }) => {
    const map = await newestMap(tree);
    let onFailure: (error: unknown) => void = () => {};
    const failed = new Promise<never>((_, reject) => {
      onFailure = reject;
    });
    const client = new ClusterClient({
      client: tree,
      clock: realClock,
      log: SILENT_LOG,
      attach: (handler) => cliMessenger(key, { registry: clientRegistry, handler }),
      onFailure,
    });
    try {
      const timeoutMs = flags.timeout ?? TIMEOUT_MS;
      return await Promise.race([body({ tree, client, map, timeoutMs }), failed]);
    } catch (error) {
      throw isClusterError(error, "TIMEOUT") ? noAnswer(error) : error;
    } finally {
      await client.close();
    }
  });
}

function noAnswer(error: ClusterError): CommandError {
  const hint = "kelp health --detail says what is wrong with the cluster.";
  return new CommandError(EXIT_CODE.noAnswer, `${error.message}\n  ${hint}`, { cause: error });
}
