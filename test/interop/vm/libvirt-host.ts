/**
 * A libvirt daemon that passes for a host of its own, without root or systemd.
 *
 * libvirt refuses to migrate between daemons with the same host name or UUID, so each runs in a UTS
 * namespace. A user namespace makes it a session daemon, which keeps all state in its directory, and
 * a PID namespace ends its QEMU processes when it is killed.
 */
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { freePorts } from "../../harness/free-ports.ts";

const LIBVIRTD = "/usr/sbin/libvirtd";
/** libvirt does not accept 127.0.0.1 as the address of a migration's destination. */
const MIGRATION_ADDRESS = "127.0.0.2";

export interface LibvirtHost {
  readonly uri: string;
  /** Where QEMU looks for its NBD client certificate. Empty at first. */
  readonly certificateDirectory: string;
}

/** Runs until the current test ends, with its files in the subdirectory `name` of `parent`. */
export async function startLibvirtHost(parent: string, name: string): Promise<LibvirtHost> {
  const home = join(parent, name);
  const config = join(home, "libvirt");
  const certificateDirectory = join(home, "pki");
  await mkdir(certificateDirectory, { recursive: true });
  const [port = 0] = await freePorts(2);
  await mkdir(config);
  await writeFile(join(config, "libvirtd.conf"), `host_uuid = "${randomUUID()}"\n`);
  await writeFile(
    join(config, "qemu.conf"),
    `stdio_handler = "file"
nbd_tls_x509_cert_dir = "${certificateDirectory}"
migration_host = "${MIGRATION_ADDRESS}"
migration_address = "${MIGRATION_ADDRESS}"
migration_port_min = ${port}
migration_port_max = ${port + 1}
`,
  );
  const run = join(home, "run");
  await mkdir(run);
  const daemon = new Daemon(
    [
      ...["unshare", "--user", "--map-user=nobody", "--map-group=nogroup", "--keep-caps"],
      ...["--uts", "--pid", "--mount-proc", "--kill-child"],
      // The shell stays as process 1, to reap the QEMU processes, which detach from libvirtd.
      ...["sh", "-ec", `hostname ${name}; ${LIBVIRTD} & wait`],
    ],
    { env: { HOME: home, XDG_CONFIG_HOME: home, XDG_CACHE_HOME: run, XDG_RUNTIME_DIR: run } },
  );
  onTestFinished(() => daemon.kill());
  const socket = join(run, "libvirt/libvirt-sock");
  await daemon.until("libvirtd is listening", () => existsSync(socket));
  return { uri: `qemu+unix:///session?socket=${socket}`, certificateDirectory };
}
