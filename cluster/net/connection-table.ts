/**
 * Admission control for the connections of a port (see ledger.ts).
 *
 * A new connection is always accepted, because its client is not known yet. It is charged to its
 * address until it authenticates, and displaces only other anonymous connections. An attacker thus
 * cannot disconnect or lock out a user, even from many addresses or from the user's own.
 */
import { type AdmissionObserver, addressPrincipal, Ledger } from "./ledger.ts";

export interface ConnectionTableOptions<Connection> {
  readonly capacity: number;
  /** The part of the capacity that authenticated connections leave for new ones. */
  readonly anonymousReserve?: number;
  readonly observe?: AdmissionObserver | undefined;
  close(connection: Connection, reason: string): void;
  /** Returns Infinity for a connection that is in use, which is the default. */
  idleSinceMs?(connection: Connection): number;
}

export class ConnectionTable<Connection> {
  readonly #options: ConnectionTableOptions<Connection>;
  readonly #anonymous = new Ledger<Connection>();
  readonly #authenticated = new Ledger<Connection>();

  constructor(options: ConnectionTableOptions<Connection>) {
    this.#options = options;
  }

  /**
   * Charges a connection to an address. At the limit, the address with the most anonymous
   * connections loses its oldest.
   */
  add(connection: Connection, host: string | undefined): void {
    this.delete(connection);
    if (this.#anonymous.used + this.#authenticated.used >= this.#options.capacity) {
      const oldest = this.#anonymous.findVictim(() => 0);
      this.#close(oldest, "evicted");
    }
    this.#anonymous.set(connection, addressPrincipal(host), 1);
  }

  /**
   * Charges a connection to an authenticated principal. At the limit, the principal with the most
   * connections loses its idlest. That is the new one, if the others of its principal are in use.
   */
  assign(connection: Connection, principal: string): void {
    const ledger = this.#authenticated;
    const previous = ledger.principalOf(connection) ?? this.#anonymous.principalOf(connection);
    if (previous === undefined || ledger.principalOf(connection) === principal) return;
    this.#anonymous.delete(connection);
    ledger.set(connection, principal, 1);
    const { capacity, anonymousReserve = 0, idleSinceMs = () => Infinity } = this.#options;
    if (ledger.used <= capacity - anonymousReserve) return;
    const victim = ledger.findVictim((each) => -idleSinceMs(each)) ?? connection;
    const isLarger = ledger.usedBy(ledger.principalOf(victim) ?? "") > ledger.usedBy(principal);
    if (isLarger || idleSinceMs(victim) < Infinity) this.#close(victim, "evicted");
    else this.#close(connection, "refused");
  }

  delete(connection: Connection): void {
    this.#anonymous.delete(connection);
    this.#authenticated.delete(connection);
  }

  #close(connection: Connection | undefined, outcome: "refused" | "evicted"): void {
    if (connection === undefined) return;
    this.delete(connection);
    this.#options.observe?.(outcome, "connections");
    this.#options.close(connection, "too many connections");
  }
}
