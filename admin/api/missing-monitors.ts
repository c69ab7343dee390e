/** Finds the hosts whose monitors do not respond, for the error that reports a lost quorum. */
import { readJoinedHosts } from "../../cluster/coordination/host-store.ts";
import { coordinatorNetwork } from "../../cluster/coordination/identity.ts";
import { isRunning, isTlsFailure, probeMember } from "../../cluster/coordination/monitor-probe.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { listEnsembleServers } from "../../cluster/zookeeper/client/ensemble-config.ts";
import type { Session } from "../core/context.ts";

const PROBE_TIMEOUT_MS = 3_000;
const PROBE_INTERVAL_MS = 2_000;
/** An older result may describe an earlier outage. */
const MAX_RESULT_AGE_MS = 10_000;

export class MissingMonitors {
  readonly #session: Session;
  /** The names of the joined hosts, by IP address. */
  #hostNames = new Map<string, string>();
  #result = { names: [] as readonly string[], atMs: -Infinity };
  #isProbing = false;

  constructor(session: Session) {
    this.#session = session;
  }

  /**
   * Refreshes the cached names, and only logs a failure. Call it whenever the hosts may have
   * changed, because the names cannot be read once the quorum is lost.
   */
  async readHostNames(): Promise<void> {
    try {
      const hosts = await readJoinedHosts(this.#session.client);
      this.#hostNames = new Map([...hosts].map(([name, { address }]) => [address, name]));
    } catch (error) {
      this.#session.log.warn("cannot read the names of the hosts", { error });
    }
  }

  /**
   * Returns the result of a recent probe, and starts the next one if it is due. Callers are not
   * authenticated, so they share the probes and never wait for one.
   */
  list(): readonly string[] {
    const ageMs = this.#session.client.clock.nowMs() - this.#result.atMs;
    if (ageMs >= PROBE_INTERVAL_MS && !this.#isProbing) void this.#probe();
    return ageMs <= MAX_RESULT_AGE_MS ? this.#result.names : [];
  }

  async #probe(): Promise<void> {
    const { client, coordinator, keyring, machine, log } = this.#session;
    this.#isProbing = true;
    try {
      const network = coordinatorNetwork(machine.network, keyring);
      const probes = listEnsembleServers(client, coordinator).map((address) => {
        const name = this.#hostNames.get(parseAddress(address).host) ?? address;
        return probeMember({ name, address }, PROBE_TIMEOUT_MS, network, client.clock);
      });
      // A monitor that refuses TLS has responded, so it is not missing.
      const names = (await Promise.all(probes))
        .filter((member) => !isRunning(member) && !isTlsFailure(member.problem))
        .map(({ name }) => name);
      this.#result = { names: names.sort(), atMs: client.clock.nowMs() };
    } catch (error) {
      log.warn("cannot probe the monitors", { error });
      this.#result = { names: [], atMs: client.clock.nowMs() };
    } finally {
      this.#isProbing = false;
    }
  }
}
