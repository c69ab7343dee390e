/** Changes the defaults of Node that do not suit a daemon. Every daemon process calls this first. */
import { protectTlsClients } from "../net/peer-certificate.ts";

export function adjustNodeDefaults(): void {
  protectTlsClients();
  // A small buffer keeps its whole pool alive. The memory limits allow for 8 KiB, not Node's 64.
  Buffer.poolSize = 8 << 10;
}
