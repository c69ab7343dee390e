/**
 * Renews the credentials that a host's daemons cannot renew themselves. A daemon whose credential
 * has expired cannot connect. A server (gateway, block or NFS) that runs as another user can renew
 * only its temporary copy, so the agent renews the original file.
 */
import { messageOf } from "../../cluster/base/error.ts";
import { renewIfDue, renewIfExpired } from "../../cluster/coordination/credential-renewal.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { definitionOf, LAYER, listDaemons } from "../layout/daemons.ts";
import { openKeyring } from "../layout/keyring.ts";
import { credentialPath } from "../layout/layout.ts";
import type { DaemonAgentOptions } from "../supervisor/daemon-agent.ts";
import { renewForAddress } from "./address-startup.ts";

interface RenewalOptions extends DaemonAgentOptions {
  readonly restartDaemon: (name: string) => Promise<unknown>;
}

/**
 * Renews each credential that needs it. A daemon is restarted if its certificate had expired or
 * lacked the host's address. Tries all daemons before it throws for those that failed.
 */
export async function renewDaemons(client: ZooKeeperClient, options: RenewalOptions) {
  const problems: string[] = [];
  for (const { name } of listDaemons(options.layout, options.directory)) {
    if (definitionOf(name).role === undefined) continue;
    await renew(client, name, options).catch((error) =>
      problems.push(`${name}: ${messageOf(error)}`),
    );
  }
  if (problems.length > 0) throw new Error(problems.join("; "));
}

async function renew(client: ZooKeeperClient, name: string, options: RenewalOptions) {
  const { directory, layout, keyring: own, notify, restartDaemon } = options;
  const keyring = await openKeyring(credentialPath(directory, name));
  keyring.revocations = own.revocations;
  if (own.hasClusterKey) {
    const wasExpired = await renewIfExpired({ client, keyring: own }, keyring);
    if (wasExpired) {
      notify(`renewed the expired certificate of ${name}`);
      await restartDaemon(name);
      return;
    }
  }
  if (definitionOf(name).layer !== LAYER.server) return;
  const hasNewAddress = await renewForAddress(
    { machine: REAL_MACHINE, client, keyring },
    layout.address,
  );
  if (hasNewAddress) await restartDaemon(name);
  else await renewIfDue({ machine: REAL_MACHINE, client, keyring });
}
