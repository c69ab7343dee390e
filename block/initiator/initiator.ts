/**
 * Attaches volumes to this Linux host through open-iscsi and, if multipathd runs, dm-multipath.
 *
 * Sessions and devices belong to the kernel, so they outlive this process. Every method reads the
 * current state from sysfs and can be repeated. Calls for the same target must not overlap.
 */
import { constants, open, readFile } from "node:fs/promises";
import { dirname } from "node:path";
import { sleep } from "../../cluster/base/clock.ts";
import {
  errorWithHint,
  isOperationError,
  OperationError,
} from "../../cluster/base/operation-error.ts";
import { createDirectory, exists, ignoreMissing } from "../../cluster/kv/durable-directory.ts";
import { WORLD_READABLE, writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { type IscsiAccess, parseTargetName } from "../volume/initiators.ts";
import { Devices, disksOf, type Session } from "./devices.ts";
import { describeFailure, NOT_INSTALLED, type Run, runProgram } from "./programs.ts";
import {
  LOGIN_SETTINGS,
  MULTIPATH_CONFIG,
  MULTIPATH_CONFIG_PATH,
  SESSION_SETTINGS,
} from "./settings.ts";

const NAME_PATH = "/etc/iscsi/initiatorname.iscsi";
/** Distributions keep open-iscsi's node records in one of these. */
const NODE_DIRECTORIES = ["/var/lib/iscsi/nodes", "/etc/iscsi/nodes"];
const ISCSIADM_STATUS = { ok: 0, noSession: 2, noRecord: 21, authenticationFailed: 24 };
const SETTLE_TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 100;

export interface InitiatorOptions {
  /** Runs a program in the host's mount and network namespaces. */
  readonly run?: Run;
  /** The host's root directory, such as /proc/1/root in a container. Results do not include it. */
  readonly root?: string;
}

export class Initiator {
  readonly #run: Run;
  readonly #root: string;
  readonly #devices: Devices;

  constructor({ run = runProgram, root = "" }: InitiatorOptions = {}) {
    this.#run = run;
    this.#root = root;
    this.#devices = new Devices(root);
  }

  /** Returns this host's IQN. iSCSI names are case-insensitive. */
  async readName(): Promise<string> {
    await this.#iscsiadm("run iscsiadm", ["--version"]);
    const text = await ignoreMissing(readFile(this.#root + NAME_PATH, "utf8"));
    const name = /^InitiatorName=(\S+)/m.exec(text ?? "")?.[1];
    if (name !== undefined) return name.toLowerCase();
    const hint = "To generate one, run: systemctl start iscsid";
    throw errorWithHint("REJECTED", `${NAME_PATH} has no initiator name`, hint);
  }

  /** Lists the Kelp targets with which this host has a session. */
  async listTargets(): Promise<string[]> {
    const targets = new Set((await this.#devices.readTargets()).values());
    return [...targets].filter((target) => parseTargetName(target) !== undefined);
  }

  /** Returns the sessions of one initiator name by target, for the targets that use multipath. */
  async listMultipathTargets(username: string): Promise<Map<string, Session[]>> {
    const targets = new Map<string, Session[]>();
    for (const [id, target] of await this.#devices.readTargets()) {
      const session = await this.#devices.readSession(id);
      if (session.username === username)
        targets.set(target, [...(targets.get(target) ?? []), session]);
    }
    for (const [target, sessions] of targets) {
      if ((await this.#devices.findMap(sessions)) === undefined) targets.delete(target);
    }
    return targets;
  }

  async findDevice(target: string): Promise<string | undefined> {
    const sessions = await this.#devices.listSessions(target);
    const map = await this.#devices.findMap(sessions);
    if (map !== undefined) return `/dev/mapper/${map.name}`;
    const [disk, ...others] = disksOf(sessions);
    return disk === undefined || others.length > 0 ? undefined : `/dev/${disk}`;
  }

  /** Lists the portals to which this host is logged in. */
  async listPortals(target: string): Promise<string[]> {
    return (await this.#listLiveSessions(target)).map(({ portal }) => portal);
  }

  /** False if the target's servers are down, or have revoked this host's access. */
  async isReachable(target: string): Promise<boolean> {
    return (await this.#listLiveSessions(target)).length > 0;
  }

  /** True if a server refuses the credentials of the sessions. False if the servers are only down. */
  async isRevoked(target: string): Promise<boolean> {
    const sessions = await this.#devices.listSessions(target);
    if (sessions.some(({ isLoggedIn }) => isLoggedIn)) return false;
    for (const { id } of sessions) {
      // iscsid does not report why it cannot reconnect, so attempt a second session.
      const { status } = await this.#run("iscsiadm", ["-m", "session", "-r", id, "-o", "new"]);
      if (status === ISCSIADM_STATUS.authenticationFailed) return true;
      if (status === ISCSIADM_STATUS.ok) break;
    }
    for (const session of await this.#devices.listSessions(target)) {
      if (!sessions.some(({ id }) => id === session.id)) await this.#logOut(session);
    }
    return false;
  }

  /** Returns the volume's device. A failure leaves no session, unless the target already had one. */
  async connect(access: IscsiAccess): Promise<string> {
    const { target, secret } = access;
    checkAccess(access);
    let sessions = await this.#devices.listSessions(target);
    if (sessions.some((session) => session.secret !== secret)) {
      // Access was revoked since. Writes queued on the old device must never land (invariant B17).
      await this.disconnect(target);
      sessions = [];
    }
    try {
      if (await this.#usesMultipath(sessions)) return await this.#connectAll(access, sessions);
      return await this.#connectActive(access, sessions);
    } catch (error) {
      if (sessions.length === 0) await this.disconnect(target).catch(() => {});
      throw error;
    }
  }

  /** Reuses the credentials of a live session, so it cannot revive a revoked device (invariant B17). */
  async addPath(target: string, portal: string): Promise<void> {
    const sessions = await this.#devices.listSessions(target);
    const map = await this.#devices.findMap(sessions);
    const live = sessions.find(({ isLoggedIn }) => isLoggedIn);
    if (map === undefined || live === undefined)
      throw new OperationError("NOT_FOUND", `${target} has no live multipath device on this host`);
    if (sessions.some((session) => session.portal === portal)) return;
    const { username, secret } = live;
    const portals = [portal, ...sessions.map((session) => session.portal)];
    const access = { target, portals, lun: 0, wwid: map.wwid, username, secret };
    checkAccess(access);
    await this.#logIn(access, portal);
    try {
      await this.#findDisk(access, portal);
      await this.#refreshPaths(access);
    } catch (error) {
      // A session outside the map would count as a path, and so would never be retried.
      const current = await this.#devices.listSessions(target);
      const added = current.find((session) => session.portal === portal);
      if (added && !(await this.#devices.findMap([added]))) await this.#logOut(added);
      throw error;
    }
  }

  /** Updates the device's size after the volume has grown, and returns it in bytes. */
  async rescan(target: string): Promise<number> {
    const sessions = await this.#devices.listSessions(target);
    if (disksOf(sessions).length === 0)
      throw new OperationError("NOT_FOUND", `${target} is not connected to this host`);
    const live = sessions.filter(({ isLoggedIn }) => isLoggedIn);
    for (const { id, portal } of live)
      await this.#iscsiadm(`rescan ${portal}`, ["-m", "session", "-r", id, "--rescan"]);
    const [size, ...others] = await Promise.all(
      disksOf(live).map((disk) => this.#devices.readSize(disk)),
    );
    if (size === undefined || others.some((each) => each !== size)) {
      const problem = `cannot read the size of ${target} from its servers`;
      throw errorWithHint("FAILED", problem, "Try again when they are up.");
    }
    const map = await this.#devices.findMap(sessions);
    if (map === undefined) return size;
    // The kernel refuses a map that is larger than any of its paths, even a failed one.
    const hasLivePath = disksOf(live).some((disk) => map.disks.includes(disk));
    for (const session of sessions) {
      const { disk, isLoggedIn } = session;
      if (!hasLivePath || isLoggedIn || disk === undefined) continue;
      if ((await this.#devices.readSize(disk)) < size) await this.#logOut(session);
    }
    return await poll(`multipathd did not resize ${map.name}`, async () => {
      if ((await this.#devices.readSize(map.device)) === size) return size;
      await this.#run("multipathd", ["resize", "map", map.name]);
      return undefined;
    });
  }

  /** Flushes and removes the device, and forgets the target. Throws BUSY if the device is in use. */
  async disconnect(target: string): Promise<void> {
    const sessions = await this.#devices.listSessions(target);
    const map = await this.#devices.findMap(sessions);
    const devices = map === undefined ? disksOf(sessions) : [map.device];
    for (const device of devices) {
      const use = await this.#devices.findUse(device);
      const hint = "Unmount it, and stop the programs that use it.";
      if (use !== undefined) throw errorWithHint("BUSY", `/dev/${device} is ${use}`, hint);
    }
    if (map !== undefined) {
      // Queued I/O, such as that of a udev probe, would keep the map open.
      await this.#stopQueueing(map.name);
      await poll(`multipath did not remove ${map.name}, which may be in use`, async () => {
        await this.#run("multipath", ["-f", map.name]);
        return (await this.#devices.findMap(sessions)) === undefined || undefined;
      }).catch(async (error: unknown) => {
        await this.#run("multipathd", ["restorequeueing", "map", map.name]);
        throw error;
      });
      await this.#run("multipath", ["-w", map.wwid]);
    }
    // The last close wrote back the page cache, and the kernel flushes a disk when it removes it.
    for (const session of sessions) await this.#logOut(session);
    await this.#iscsiadm(`forget ${target}`, ["-m", "node", "-T", target, "-o", "delete"], true);
  }

  /**
   * Fails the I/O that waits for an unreachable target, so that the device can be unmounted and then
   * disconnected. Data that is not yet written is lost.
   */
  async abandon(target: string): Promise<void> {
    const sessions = await this.#devices.listSessions(target);
    const map = await this.#devices.findMap(sessions);
    if (map !== undefined) return await this.#stopQueueing(map.name);
    for (const session of sessions) await this.#logOut(session);
  }

  async #stopQueueing(map: string): Promise<void> {
    // The first command outlasts a reload of the map, and the second works without multipathd.
    await this.#run("multipathd", ["disablequeueing", "map", map]);
    await this.#run("dmsetup", ["message", map, "0", "fail_if_no_path"]);
  }

  async #usesMultipath(sessions: readonly Session[]): Promise<boolean> {
    if ((await this.#devices.findMap(sessions)) !== undefined) return true;
    // A disk that came into use before multipathd started must remain the volume's only device.
    for (const disk of disksOf(sessions)) {
      if ((await this.#devices.findUse(disk)) !== undefined) return false;
    }
    return (await this.#run("multipathd", ["show", "daemon"])).stdout.startsWith("pid ");
  }

  async #connectAll(access: IscsiAccess, sessions: readonly Session[]): Promise<string> {
    const { target, wwid, portals } = access;
    await this.#configureMultipath();
    // multipathd claims a listed WWID at its first path, whatever find_multipaths is set to.
    await this.#run("multipath", ["-a", wwid]);
    const errors: unknown[] = [];
    // The first login determines the active server.
    for (const portal of portals) {
      if (sessions.some((session) => session.portal === portal)) continue;
      await this.#logIn(access, portal).catch((error: unknown) => errors.push(error));
    }
    if (errors.length === portals.length) {
      if (sessions.length === 0) await this.#run("multipath", ["-w", wwid]);
      throw selectLoginError(errors);
    }
    for (const session of await this.#listLiveSessions(target))
      await this.#findDisk(access, session.portal);
    if (sessions.length > 0) await this.#refreshPaths(access);
    const problem = `multipathd did not claim the paths of ${wwid}; check the blacklist in /etc/multipath.conf`;
    return await poll(problem, async () => {
      const map = await this.#devices.findMap(await this.#devices.listSessions(target));
      const disks = disksOf(await this.#listLiveSessions(target));
      if (map === undefined || disks.some((disk) => !map.disks.includes(disk))) return undefined;
      const path = `/dev/mapper/${map.name}`;
      return (await exists(this.#root + path)) ? path : undefined;
    });
  }

  /** Drops the paths to servers that have left, and adds those that multipathd has passed over. */
  async #refreshPaths({ target, portals }: IscsiAccess): Promise<void> {
    const sessions = await this.#devices.listSessions(target);
    const live = sessions.filter(({ isLoggedIn }) => isLoggedIn);
    if (live.length === 0) return;
    for (const session of sessions) {
      if (!session.isLoggedIn && !portals.includes(session.portal)) await this.#logOut(session);
    }
    // A path cannot join a map of a different size.
    await this.rescan(target);
    const map = await this.#devices.findMap(sessions);
    for (const disk of disksOf(live)) {
      if (!map?.disks.includes(disk)) await this.#run("multipathd", ["add", "path", disk]);
    }
  }

  async #configureMultipath(): Promise<void> {
    const path = this.#root + MULTIPATH_CONFIG_PATH;
    const isLoaded = async () =>
      (await this.#run("multipathd", ["show", "config"])).stdout.includes("KELP") || undefined;
    if (await isLoaded()) return;
    if (!(await exists(path))) {
      await createDirectory(dirname(path));
      await writeDurableFile(path, MULTIPATH_CONFIG, { mode: WORLD_READABLE });
    }
    await this.#run("multipathd", ["reconfigure"]);
    await poll(`multipathd did not load ${MULTIPATH_CONFIG_PATH}`, isLoaded);
  }

  async #connectActive(access: IscsiAccess, sessions: readonly Session[]): Promise<string> {
    for (const session of sessions) {
      const { disk, portal, isLoggedIn } = session;
      const isInUse = disk !== undefined && (await this.#devices.findUse(disk)) !== undefined;
      if (isInUse || (disk !== undefined && isLoggedIn && (await this.#isReadable(disk))))
        return `/dev/${await this.#findDisk(access, portal)}`;
      await this.#logOut(session);
    }
    const errors: unknown[] = [];
    for (const portal of access.portals) {
      try {
        await this.#logIn(access, portal);
        const disk = await this.#findDisk(access, portal);
        if (await this.#isReadable(disk)) return `/dev/${disk}`;
        throw new OperationError(
          "FAILED",
          `cannot read the volume through ${portal}, which may be a standby`,
        );
      } catch (error) {
        errors.push(error);
        await this.abandon(access.target);
      }
    }
    throw selectLoginError(errors);
  }

  async #isReadable(disk: string): Promise<boolean> {
    const args = [`if=/dev/${disk}`, "of=/dev/null", "iflag=direct", "count=1"];
    return (await this.#run("dd", args)).status === 0;
  }

  /** Waits for the disk of a session, and checks that it is the volume. */
  async #findDisk({ target, wwid }: IscsiAccess, portal: string): Promise<string> {
    const disk = await poll(`no disk appeared after the login to ${portal}`, async () => {
      const sessions = await this.#devices.listSessions(target);
      const name = sessions.find((session) => session.portal === portal)?.disk;
      return name !== undefined && (await exists(`${this.#root}/dev/${name}`)) ? name : undefined;
    });
    const found = await this.#devices.readWwid(disk);
    if (found === wwid) return disk;
    throw new OperationError(
      "FAILED",
      `the disk at ${portal} has the WWID "${found}" instead of ${wwid}`,
    );
  }

  async #logIn(access: IscsiAccess, portal: string): Promise<void> {
    const node = ["-m", "node", "-T", access.target, "-p", portal];
    const action = `configure the session with ${portal}`;
    // A record that discovery has created has another file name.
    await this.#iscsiadm(action, [...node, "-o", "delete"], true);
    await this.#iscsiadm(action, [...node, "-o", "new"]);
    await this.#appendSettings(access, portal);
    await this.#iscsiadm(`log in to ${portal}`, [...node, "--login"]);
  }

  /**
   * Edits the node record, in which the last value of a setting counts. iscsiadm would take the secret
   * as an argument, which all users can see. It takes an initiator name only through an iface record,
   * which it would then also use to discover other targets.
   */
  async #appendSettings({ target, username, secret }: IscsiAccess, portal: string): Promise<void> {
    const lines = Object.entries({
      ...LOGIN_SETTINGS,
      ...SESSION_SETTINGS,
      "iface.initiatorname": username,
      "node.session.auth.username": username,
      "node.session.auth.password": secret,
    }).map(([name, value]) => `${name} = ${value}\n`);
    const { host, port } = parseAddress(portal);
    for (const directory of NODE_DIRECTORIES) {
      const path = `${this.#root}${directory}/${target}/${host},${port}`;
      const file = await ignoreMissing(open(path, constants.O_WRONLY | constants.O_APPEND));
      if (file !== undefined)
        return await file.writeFile(lines.join("")).finally(() => file.close());
    }
    throw new OperationError(
      "FAILED",
      `cannot find open-iscsi's record of ${target} in ${NODE_DIRECTORIES.join(" or ")}`,
    );
  }

  #logOut({ id, portal }: Session): Promise<void> {
    return this.#iscsiadm(`log out of ${portal}`, ["-m", "session", "-r", id, "--logout"], true);
  }

  async #listLiveSessions(target: string): Promise<Session[]> {
    return (await this.#devices.listSessions(target)).filter(({ isLoggedIn }) => isLoggedIn);
  }

  async #iscsiadm(action: string, args: readonly string[], mayBeAbsent = false): Promise<void> {
    const { ok, noSession, noRecord, authenticationFailed } = ISCSIADM_STATUS;
    const result = await this.#run("iscsiadm", args);
    const { status } = result;
    if (status === ok || (mayBeAbsent && (status === noSession || status === noRecord))) return;
    if (status === NOT_INSTALLED) {
      const hint = "Install it, e.g.: apt install open-iscsi multipath-tools";
      throw errorWithHint("REJECTED", "open-iscsi is not installed on this host", hint);
    }
    const code = status === authenticationFailed ? "DENIED" : "FAILED";
    throw new OperationError(code, `cannot ${action}: ${describeFailure(result)}`);
  }
}

/** These values become file names, arguments and lines of node records. */
function checkAccess({ target, portals, wwid, username, secret }: IscsiAccess): void {
  const names = [target, wwid, username, ...portals];
  const areNamesValid = names.every((name) => /^[\w[][\w.:\]-]{0,254}$/.test(name));
  if (portals.length === 0 || !areNamesValid || !/^[!-~]{1,255}$/.test(secret))
    throw new OperationError(
      "INVALID",
      `invalid iSCSI connection details: ${JSON.stringify(names)}`,
    );
}

/** A refusal explains more than the timeout of a server that is down. */
function selectLoginError(errors: readonly unknown[]): unknown {
  return errors.find((error) => isOperationError(error, "DENIED")) ?? errors[0];
}

/** Waits for the kernel, udev or multipathd. Throws `problem` if `probe` returns no value in time. */
async function poll<T>(problem: string, probe: () => Promise<T | undefined>): Promise<T> {
  const deadlineMs = realClock.nowMs() + SETTLE_TIMEOUT_MS;
  for (;;) {
    const result = await probe();
    if (result !== undefined) return result;
    if (realClock.nowMs() > deadlineMs) throw new OperationError("TIMEOUT", problem);
    await sleep(realClock, POLL_INTERVAL_MS);
  }
}
