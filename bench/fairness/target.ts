/** What the fairness benchmark needs to know about a port. */
import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import type { LocalKelp } from "../load/local-kelp.ts";

/** In an HTTP script, each request replaces this with random text. */
export const NONCE = "{nonce}";

/** The behaviour of one abusive connection. Strings are HTTP. */
export interface Script {
  readonly first: string | Uint8Array;
  /** Sent after each response. Without it, the connection stops reading. */
  readonly repeat?: string | Uint8Array;
}

export interface AttackOrder {
  readonly address: string;
  /** The connections use these in rotation. */
  readonly scripts: readonly Script[];
  readonly count: number;
}

/** A connection of the well-behaved tenant. */
export interface Tenant {
  /** Rejects on any error. */
  probe(): Promise<unknown>;
  close(): unknown;
}

export interface Target {
  readonly address: string;
  readonly pid: number;
  readonly maxResidentMiB?: number;
  readonly attacks: Readonly<Record<string, readonly Script[]>>;
  connect(): Promise<Tenant>;
}

export type Prepare = (kelp: LocalKelp, info: ConnectionInfo) => Promise<Target>;

/**
 * Gives one connection in 25 a large payload. Both ends share one kernel here, and 2,000 full send
 * buffers would exhaust its memory for TCP.
 */
export function mix(large: Uint8Array | string, small: Uint8Array | string): Script[] {
  return [{ first: large }, ...Array(24).fill({ first: small })];
}
