/** Prevents a daemon in a multi-host cluster from advertising a loopback address. */
import { lookup } from "node:dns/promises";
import { BlockList } from "node:net";
import { parseAddress } from "../../cluster/net/tcp.ts";
import { parseConnectString } from "../../cluster/zookeeper/client/connect-string.ts";
import { EXIT_CODE } from "../args/exit-code.ts";
import { CommandError } from "../args/failure.ts";

const LOOPBACK = new BlockList();
LOOPBACK.addSubnet("127.0.0.0", 8);
LOOPBACK.addAddress("::1", "ipv6");

interface ListenOptions {
  readonly coordinator: string;
  /** The flag that sets `address`, for the error message. */
  readonly flag: string;
  readonly address: string;
}

/** Throws a usage error if the address is on loopback and a coordinator server is not. */
export async function refuseLoopback({ coordinator, flag, address }: ListenOptions): Promise<void> {
  if (!(await isLoopback(address))) return;
  for (const server of parseConnectString(coordinator).servers) {
    if (await isLoopback(server)) continue;
    throw new CommandError(
      EXIT_CODE.usage,
      `${flag} ${address} is a loopback address, but the coordinator is at ${server}; ` +
        `set ${flag} to an address that other hosts can reach. ` +
        "If all daemons and commands run on this host, pass the loopback address to --advertise",
    );
  }
}

/** A name that does not resolve counts as remote. */
async function isLoopback(address: string): Promise<boolean> {
  const found = await lookup(parseAddress(address).host).catch(() => undefined);
  return found !== undefined && LOOPBACK.check(found.address, found.family === 6 ? "ipv6" : "ipv4");
}
