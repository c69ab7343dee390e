/** The iSCSI server: accepts connections, and takes each through its login to a session. */
import type { Socket } from "node:net";
import type { TextSeal } from "../../cluster/auth/text-seal.ts";
import { assert } from "../../cluster/base/assert.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { messageOf } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { LoadSource } from "../../cluster/coordination/load-meter.ts";
import { Budget } from "../../cluster/net/budget.ts";
import { Channel } from "../../cluster/net/channel.ts";
import { ChannelServer } from "../../cluster/net/channel-server.ts";
import {
  type AdmissionObserver,
  addressPrincipal,
  userPrincipal,
} from "../../cluster/net/ledger.ts";
import { listenOn } from "../../cluster/net/tcp.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import { parseTargetName } from "../volume/initiators.ts";
import type { VolumePaths } from "../volume/paths.ts";
import type { VolumeRecord, VolumeRef } from "../volume/record.ts";
import type { Volumes } from "../volume/volumes.ts";
import { Connection } from "./connection.ts";
import { Discovery } from "./discovery.ts";
import { Login } from "./login.ts";
import { portGroupOf } from "./protocol.ts";
import { type Session, TICK_MS } from "./session.ts";
import { Target } from "./target.ts";
import type { CommandObserver } from "./task-set.ts";

const MAX_SESSIONS = 2_048;
/** Further connections, for logins and discovery. */
const LOGIN_RESERVE = 256;
/** Also limits the lifetime of a discovery session. */
export const LOGIN_TIMEOUT_MS = 30_000;
/** Slots for work that can outlast its connection: reading a grant, opening a path, and discovery. */
const LOOKUPS = { resource: "lookups", capacity: 32, share: 1 / 2 };
const LOGINS = { resource: "logins", capacity: 1_024, share: 1 / 2 };
const DISCOVERIES = { resource: "discoveries", capacity: 64, share: 1 / 4 };

export interface IscsiServerOptions extends RandomSource {
  readonly volumes: Volumes;
  /** Decrypts CHAP secrets. */
  readonly seal: TextSeal;
  readonly clock: Clock;
  readonly log: Log;
  /** The request memory of the process, which the NBD server shares. */
  readonly budget: Budget;
  /** Returns the portals of the cluster's servers. */
  readonly listPortals: () => readonly string[];
  /** Returns the address that this server advertises. */
  readonly portalOf: (boundAddress: string) => string;
  /** Called for each response to a SCSI command. */
  readonly observe?: (source: LoadSource) => CommandObserver;
  readonly observeEvent?: (event: "detach" | "loginFailure") => void;
  readonly observeAdmission?: AdmissionObserver | undefined;
}

export class IscsiServer {
  readonly #options: IscsiServerOptions;
  readonly #server: ChannelServer<Channel>;
  /** By volume ID. */
  readonly #targets = new Map<string, Target>();
  readonly #discovery: Discovery;
  readonly #lookups: Budget;
  readonly #logins: Budget;
  readonly #discoveries: Budget;
  #portal = "";
  #paths: VolumePaths | undefined;
  #ticker: Timer | undefined;

  constructor(options: IscsiServerOptions) {
    const { volumes, clock, listPortals, observeAdmission } = options;
    this.#options = options;
    this.#lookups = new Budget(clock, LOOKUPS);
    this.#logins = new Budget(clock, LOGINS);
    this.#discoveries = new Budget(clock, DISCOVERIES);
    this.#discovery = new Discovery(volumes.catalog, clock, () => [
      ...new Set([this.#portal, ...listPortals()]),
    ]);
    this.#server = new ChannelServer({
      clock,
      capacity: MAX_SESSIONS + LOGIN_RESERVE,
      anonymousReserve: LOGIN_RESERVE,
      observe: observeAdmission,
      accept: (socket) => void this.#serve(socket),
    });
  }

  get connectionCount(): number {
    return this.#server.connections.size;
  }

  countPaths(): { active: number; standby: number } {
    const active = [...this.#targets.values()].filter(({ isActive }) => isActive).length;
    return { active, standby: this.#targets.size - active };
  }

  /** Resolves with the bound address. */
  async listen(address: string): Promise<string> {
    const bound = (await listenOn(this.#server.listener, address)).address;
    this.#portal = this.#options.portalOf(bound);
    return bound;
  }

  /**
   * Ends all sessions, waits for their running writes, and closes the paths, so that standbys take
   * over at once. Initiators repeat the commands that were not answered.
   */
  async close(): Promise<void> {
    await this.#server.close((channel, reason) => channel.close(reason));
    await Promise.all([...this.#targets.values()].map(({ closed }) => closed.wait()));
    this.#ticker?.cancel();
  }

  async #serve(socket: Socket): Promise<void> {
    const { clock, log, observeEvent } = this.#options;
    const host = socket.remoteAddress;
    const channel = new Channel(socket);
    const deadline = clock.after(LOGIN_TIMEOUT_MS, () => channel.close("the login timed out"));
    this.#server.add(channel, host);
    channel.signal.addEventListener("abort", () => deadline.cancel());
    const connection = new Connection(channel);
    const anonymous = addressPrincipal(host);
    const login = new Login(connection, {
      portGroup: portGroupOf(this.#portal),
      seal: this.#options.seal,
      randomBytes: this.#options.randomBytes,
      findVolume: (name) => withSlot(this.#lookups, anonymous, channel, () => this.#find(name)),
    });
    try {
      const volume = await login.negotiate();
      const { initiator } = login;
      if (volume === undefined) {
        await login.accept();
        await withSlot(this.#discoveries, anonymous, channel, () =>
          this.#discovery.serve(connection, initiator),
        );
        return channel.close("the initiator logged out");
      }
      this.#server.table.assign(channel, userPrincipal(initiator));
      const session = await withSlot(this.#logins, initiator, channel, () =>
        this.#openSession(connection, initiator, volume),
      );
      await login.accept();
      deadline.cancel();
      session.start();
    } catch (error) {
      const reason = messageOf(error);
      const isRefusal = error !== channel.signal.reason;
      const fields = {
        address: channel.remoteAddress,
        initiator: login.initiator,
        target: login.target,
      };
      log[isRefusal ? "info" : "debug"](`iSCSI login failed: ${reason}`, fields);
      if (isRefusal) observeEvent?.("loginFailure");
      await login.refuse(error);
      channel.close(reason);
    }
  }

  async #find(targetName: string): Promise<VolumeRecord | undefined> {
    const ref = parseTargetName(targetName);
    const volume = ref && (await this.#options.volumes.catalog.find({ name: ref.name }));
    return volume?.id === ref?.id && !volume?.isRemoving ? volume : undefined;
  }

  async #openSession(
    connection: Connection,
    initiator: string,
    volume: VolumeRecord,
  ): Promise<Session> {
    const { clock, log, budget, seal } = this.#options;
    const { signal, remoteAddress: address } = connection.channel;
    const { name, id } = volume;
    const grant = volume.initiators?.get(initiator);
    assert(grant !== undefined, "an authenticated initiator has no grant");
    while (this.#targets.get(id)?.isClosing) {
      await this.#targets.get(id)?.closed.wait(signal);
      signal.throwIfAborted();
    }
    const target = this.#targets.get(id) ?? this.#openTarget({ name, id });
    // One host runs the workloads of many tenants, so each volume has its own share of memory.
    const principal = `${userPrincipal(initiator)} ${name}`;
    const observe = this.#options.observe?.({ protocol: "iscsi", client: initiator, volume: name });
    const options = { clock, log, budget, observe, principal, portal: this.#portal };
    const hasSecret = (stored: string) =>
      stored === grant.secret || seal.open(stored) === seal.open(grant.secret);
    const credentials = { initiator, access: grant.access, hasSecret };
    const session = await target.join(connection, credentials, options);
    log.info(`opened ${name}`, { address, initiator, isActive: target.isActive });
    signal.addEventListener("abort", () =>
      log.info(`closed ${name}: ${signal.reason.message}`, { address, initiator }),
    );
    return session;
  }

  #openTarget(ref: VolumeRef): Target {
    const { volumes, log, observeEvent } = this.#options;
    this.#paths ??= volumes.createPaths(this.#portal);
    const target = new Target(this.#paths, ref, {
      onDetached: (error) => {
        observeEvent?.("detach");
        log.warn(`${error.message}; closing its iSCSI sessions`);
      },
      onClosed: () => this.#targets.delete(ref.id),
    });
    this.#targets.set(ref.id, target);
    this.#scheduleTick();
    return target;
  }

  #scheduleTick(): void {
    this.#ticker ??= this.#options.clock.after(TICK_MS, () => {
      this.#ticker = undefined;
      for (const target of this.#targets.values()) target.tick();
      if (this.#targets.size > 0) this.#scheduleTick();
    });
  }
}

/** Runs `body` while holding one slot. Rejects if the channel closes before a slot is free. */
async function withSlot<T>(
  slots: Budget,
  principal: string,
  channel: Channel,
  body: () => Promise<T>,
): Promise<T> {
  const { signal } = channel;
  const account = {
    principal,
    stalledSinceMs: () => Infinity,
    close: (reason: string) => channel.close(reason),
  };
  const cancel = (): void => slots.close(account);
  signal.throwIfAborted();
  signal.addEventListener("abort", cancel);
  await new Promise<void>((resolve) => slots.wait(account, 1, resolve));
  signal.removeEventListener("abort", cancel);
  try {
    signal.throwIfAborted();
    return await body();
  } finally {
    slots.release(account, 1);
  }
}
