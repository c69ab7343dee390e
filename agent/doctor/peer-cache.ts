/**
 * A copy of the host list and the revocation list, with which `kelp doctor` and `kelp host set-address`
 * find and authenticate the agents while there is no quorum. An agent rewrites it at startup.
 */
import { join } from "node:path";
import {
  decodeRevocations,
  encodeRevocations,
  type Revocations,
} from "../../cluster/auth/revocations.ts";
import { AGENT_PORT, type Hosts, MAX_JOINED_HOSTS } from "../../cluster/coordination/host-store.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { readConfinedFile } from "../../cluster/kv/path-owner.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import { bytes, decode, encode, list, record, str } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { tlsDirectory } from "../layout/layout.ts";

const agent = record({ name: str, uuid: str, address: str });
const peersFile = versioned(
  1,
  record({ agents: list(agent, { max: MAX_JOINED_HOSTS }), revocations: bytes }),
);
const peersPath = (directory: string): string => join(tlsDirectory(directory), "peers");

export class PeerCache {
  /** The lists that were last written. They are compared by identity, not by contents. */
  #saved: { readonly hosts: Hosts; readonly revocations: Revocations } | undefined;

  /**
   * Writes the file if either list has changed. After a failure, the next call tries again. Does
   * nothing while a list is unknown, which is always so on a host without the cluster key.
   */
  async update(directory: string, hosts?: Hosts, revocations?: Revocations): Promise<void> {
    if (hosts === undefined || revocations === undefined) return;
    if (hosts === this.#saved?.hosts && revocations === this.#saved.revocations) return;
    const agents = [...hosts].map(([name, host]) => ({
      name,
      // An agent registers with its host's name as its UUID.
      uuid: name,
      address: formatAddress(host.address, AGENT_PORT),
    }));
    const data = encode(peersFile, {
      agents,
      revocations: encodeRevocations([...revocations.values()]),
    });
    await writeDurableFile(peersPath(directory), (file) => file.writeFile(data));
    this.#saved = { hosts, revocations };
  }
}

/** Throws if the file is missing or malformed. */
export async function readPeerCache(directory: string) {
  const { agents, revocations } = decode(peersFile, readConfinedFile(peersPath(directory)));
  return { agents, revocations: decodeRevocations(revocations) };
}
