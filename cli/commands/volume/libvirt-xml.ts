/** `kelp volume libvirt-xml`: prints the `<disk>` element that attaches a volume to a libvirt domain. */
import { hostname } from "node:os";
import { type Command, InvalidArgumentError } from "@commander-js/extra-typings";
import { DEFAULT_NBD_PORT } from "../../../block/nbd/protocol.ts";
import {
  checkComplete,
  formatSpec,
  parseSpec,
  requireSnapshot,
  type VolumeSpec,
} from "../../../block/volume/record.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import {
  type RegisteredDaemon,
  readRegistrations,
} from "../../../cluster/coordination/registration.ts";
import { isLoopbackHost } from "../../../cluster/net/address.ts";
import { print } from "../../output/output.ts";
import { volumeCommand, withVolumes } from "./session.ts";

/** How long QEMU holds requests while it reconnects. libvirt before 9.2 ignores the setting. */
const RECONNECT_DELAY_SECONDS = 3_600;
/** Accepts no character that XML would need escaped. */
const SERVER_URL = /^nbd(s?):\/\/(?:\[([\da-fA-F:.]+)\]|([\w.-]+))(?::([1-9]\d{0,4}))?\/?$/;

interface NbdAddress {
  readonly host: string;
  readonly port: number;
  readonly tls: boolean;
}

export function registerLibvirtXml(volume: Command): void {
  volumeCommand(volume, "libvirt-xml", "print the disk definition for a libvirt VM")
    .argument("<volume>", "NAME, or NAME@SNAPSHOT for a read-only disk", parseSpec)
    .option(
      "--server <url>",
      "nbd://HOST:PORT, or nbds:// for TLS (default: a running server, preferably on this host)",
      parseServer,
    )
    .option("--target <device>", "name of the virtio disk", parseTarget, "vda")
    .action(async (spec, flags) => {
      const server = await withVolumes(flags, async ({ volumes }, { session }) => {
        const volume = await volumes.catalog.require({ name: spec.name });
        checkComplete(volume);
        if (spec.snapshot !== undefined) requireSnapshot(volume, spec.snapshot);
        if (flags.server !== undefined) return flags.server;
        const daemons = await readRegistrations(session.client, "nbd");
        return chooseServer([...daemons.values()], hostname().split(".")[0] ?? "");
      });
      const xml = formatDisk(spec, server, flags.target);
      await print(flags, { server, xml }, () => [xml]);
    });
}

/** Prefers a server on `localHost`, and never returns the loopback address of another host. */
export function chooseServer(
  daemons: readonly Pick<RegisteredDaemon, "host" | "publicUrl">[],
  localHost: string,
): NbdAddress {
  const listAddresses = (selected: typeof daemons) =>
    selected
      .map(({ publicUrl = "" }) => publicUrl)
      .sort()
      .flatMap((url) => tryParseServer(url) ?? []);
  const server =
    listAddresses(daemons.filter(({ host }) => host === localHost))[0] ??
    listAddresses(daemons).find(({ host }) => !isLoopbackHost(host));
  if (server !== undefined) return server;
  throw errorWithHint(
    "REJECTED",
    "no running block server can be reached from this host",
    "Start one with kelp host set HOST --nbd or kelp nbd run, or name one with --server.",
  );
}

/** The error policy pauses the VM, so the guest sees no I/O error from a lost server or full pool. */
export function formatDisk(spec: VolumeSpec, server: NbdAddress, target: string): string {
  const { host, port, tls } = server;
  return `<disk type='network' device='disk'>
  <driver name='qemu' type='raw' cache='none' discard='unmap'
          error_policy='stop' rerror_policy='stop'/>
  <source protocol='nbd' name='${formatSpec(spec)}' tls='${tls ? "yes" : "no"}'>
    <host name='${host}' port='${port}'/>
    <reconnect delay='${RECONNECT_DELAY_SECONDS}'/>
  </source>
  <target dev='${target}' bus='virtio'/>
${spec.snapshot === undefined ? "" : "  <readonly/>\n"}</disk>
`;
}

function tryParseServer(url: string): NbdAddress | undefined {
  const [, secure, ipv6, host = ipv6, digits = DEFAULT_NBD_PORT] = SERVER_URL.exec(url) ?? [];
  const port = Number(digits);
  return host === undefined || port > 65_535 ? undefined : { host, port, tls: secure === "s" };
}

export function parseServer(url: string): NbdAddress {
  const server = tryParseServer(url);
  if (server !== undefined) return server;
  throw new InvalidArgumentError("Expected nbd://HOST:PORT or nbds://HOST:PORT.");
}

function parseTarget(device: string): string {
  if (/^vd[a-z]{1,3}$/.test(device)) return device;
  throw new InvalidArgumentError("Expected the name of a virtio disk, such as vda or vdb.");
}
