/** The application on a host of the lock scenarios. */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { randomBetween, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { decode, encode, u32 } from "../../../cluster/wire/codec.ts";
import { NFS } from "../../../fs/nfs/protocol.ts";
import { encodeAttributes } from "../../../fs/nfs4/attributes.ts";
import { SHARE, TO_END } from "../../../fs/state/types.ts";
import type { OpenFile } from "../../fs/nfs4/nfs4-client.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { Descriptor, HeldLock, LockClient } from "./lock-client.ts";
import type { LockOracle } from "./lock-oracle.ts";
import { CLIENT_LEASE_MS, type World } from "./world.ts";

const THINK_MS_MEAN = 400;
const MAX_DESCRIPTORS = 3;
const IDLE_CHANCE = 0.005;
const MAX_IDLE_RENEWALS = 16;
/** The lock offset at which each cell starts. Doubles cannot tell the last two apart. */
const CELL_OFFSETS = [0n, 2n ** 63n, 2n ** 63n + 1n];
/** Each cell guards this many bytes at the start of the file. */
const CELL_SIZE = 4;
const CREATE = { type: "unchecked", attributes: encodeAttributes({ mode: 0o666 }) } as const;

export interface Directory {
  readonly name: string;
  readonly handle: Uint8Array;
}

export interface LockEnvironment {
  readonly world: World;
  readonly oracle: LockOracle;
  readonly roots: readonly Directory[];
  readonly usesShares: boolean;
  /** Called as a write is sent, so that a fault can strike while it runs. */
  readonly onWrite: (client: LockClient) => void;
}

export class LockWorkload {
  readonly #environment: LockEnvironment;
  readonly #world: World;
  readonly #client: LockClient;

  constructor(environment: LockEnvironment, client: LockClient) {
    this.#environment = environment;
    this.#world = environment.world;
    this.#client = client;
  }

  async run(): Promise<void> {
    const { prng, isHealed } = this.#world.simulation;
    do {
      await this.#step();
      await this.#world.sleep(randomExponential(prng, THINK_MS_MEAN));
      await this.#client.renew();
      let renewals = randomChance(prng, IDLE_CHANCE)
        ? randomBetween(prng, 1, MAX_IDLE_RENEWALS)
        : 0;
      for (; renewals > 0 && !isHealed(); renewals--) {
        await this.#world.sleep(CLIENT_LEASE_MS / 2);
        await this.#client.renew();
      }
    } while (!isHealed());
    for (const descriptor of this.#client.descriptors) await this.#close(descriptor);
  }

  /** Once all hosts have finished, no state may be left that refuses an exclusive open. */
  async removeFiles(): Promise<void> {
    const client = this.#client;
    for (const { handle } of this.#environment.roots) {
      for (const { name } of (await client.call(() => client.nfs.list(handle))) ?? []) {
        const probe = async () => {
          await client.nfs.closeFile(await client.nfs.open(handle, name, { deny: SHARE.both }));
          return true;
        };
        while (!(await client.call(probe, ["GRACE"]))) await this.#world.sleep(THINK_MS_MEAN);
        await client.call(() => client.nfs.remove(handle, name), ["NOENT"]);
      }
    }
  }

  #step(): Promise<unknown> {
    const { prng } = this.#world.simulation;
    const { roots, usesShares } = this.#environment;
    const descriptor = [...this.#client.descriptors][randomBetween(prng, 0, MAX_DESCRIPTORS - 1)];
    if (descriptor === undefined) {
      const root = randomPick(prng, roots);
      if (randomChance(prng, 0.15)) return this.#openAndRemove(root);
      if (!usesShares || randomChance(prng, 0.5)) return this.#open(root, "database", SHARE.none);
      return this.#open(root, "document", randomPick(prng, [SHARE.none, SHARE.write]));
    }
    const { lock, token } = descriptor;
    if (randomChance(prng, 0.15)) return this.#close(descriptor);
    if (token !== undefined) return this.#verify(descriptor);
    if (lock === undefined) return this.#lock(descriptor);
    if (randomChance(prng, 0.25)) return this.#unlock(descriptor, lock);
    return lock.hold.isExclusive ? this.#update(descriptor, lock) : this.#verify(descriptor);
  }

  async #open(root: Directory, name: string, deny: number): Promise<Descriptor | undefined> {
    const client = this.#client;
    const sentAt = this.#world.tick();
    const options = { owner: `${sentAt}`, deny };
    const open = () => client.nfs.open(root.handle, name, { create: CREATE, ...options });
    const file = await client.call(open, ["GRACE", "SHARE_DENIED"]);
    if (file === undefined) return undefined;
    // Every open has write access, so one that denies writing is exclusive.
    const claim = { client: client.host, resource: `${root.name}/${name}`, from: 0, until: 1 };
    const share = this.#environment.oracle.grant(
      { isExclusive: deny !== SHARE.none, ...claim },
      sentAt,
    );
    const descriptor = { options, share, file };
    client.descriptors.add(descriptor);
    client.trace("opened", JSON.stringify(share));
    return descriptor;
  }

  async #openAndRemove(root: Directory): Promise<void> {
    const client = this.#client;
    const { handle } = root;
    const token = this.#world.tick();
    const name = `temporary${token}`;
    const descriptor = await this.#open(root, name, SHARE.none);
    if (descriptor === undefined) return;
    await client.callWith(descriptor, () =>
      client.nfs.write(descriptor.file, 0, encode(u32, token)),
    );
    descriptor.token = token;
    // Version 3 calls do not renew the lease, so the host must not wait for this one.
    if (randomChance(this.#world.simulation.prng, 0.5))
      void client.link.call(NFS, "remove", { handle, name });
    else await client.call(() => client.nfs.remove(handle, name), ["NOENT"]);
  }

  async #lock(descriptor: Descriptor): Promise<void> {
    const client = this.#client;
    const { prng } = this.#world.simulation;
    const sentAt = this.#world.tick();
    const from = randomBetween(prng, 0, CELL_OFFSETS.length - 1);
    const until = randomBetween(prng, from + 1, CELL_OFFSETS.length);
    const offset = assertDefined(CELL_OFFSETS[from], "the cell's offset");
    const length = (CELL_OFFSETS[until] ?? offset + TO_END) - offset;
    const lockType = randomPick(prng, ["read", "write", "blockingWrite"] as const);
    const options = { owner: descriptor.options.owner, lockType, offset, length };
    const request = () => client.nfs.lock(descriptor.file, options);
    const file = await client.callWith(descriptor, request, ["DENIED", "GRACE"]);
    if (file === undefined) return;
    const resource = `bytes of ${descriptor.share.resource}`;
    const claim = { client: client.host, resource, from, until, isExclusive: lockType !== "read" };
    descriptor.lock = { options, file, hold: this.#environment.oracle.grant(claim, sentAt) };
    client.trace("locked", JSON.stringify(descriptor.lock.hold));
    this.#world.count("grants");
    await this.#verify(descriptor);
  }

  async #update(descriptor: Descriptor, lock: HeldLock): Promise<void> {
    const client = this.#client;
    const { oracle, onWrite } = this.#environment;
    await this.#verify(descriptor);
    lock.value = this.#world.tick();
    const data = encode(u32, lock.value);
    await client.callWith(descriptor, () => {
      let isServed = false;
      client.onServed = ({ status }) => {
        if (status !== "OK" || isServed) return;
        isServed = true;
        this.#world.count("writes");
        if (oracle.isSuperseded(lock.hold))
          this.#world.simulation.reportViolation(
            `a write of ${client.host} ended after the next grant`,
          );
      };
      onWrite(client);
      return client.nfs.write(lock.file, lock.hold.from * CELL_SIZE, data);
    });
  }

  /** A removed file must keep its contents, and only the holder of a lock may change its cell. */
  async #verify(descriptor: Descriptor): Promise<void> {
    const client = this.#client;
    const { lock, token, share } = descriptor;
    if (lock === undefined && token === undefined) return;
    const offset = (lock?.hold.from ?? 0) * CELL_SIZE;
    const read = () => client.nfs.read((lock ?? descriptor).file, offset, CELL_SIZE);
    const data = await client.callWith(descriptor, read);
    if (data === undefined) return;
    const value = data.length === 0 ? 0 : decode(u32, data);
    const expected = token ?? lock?.value ?? value;
    if (lock !== undefined) lock.value = value;
    if (value !== expected)
      this.#world.simulation.reportViolation(
        `${client.host} read ${value} instead of ${expected} from ${share.resource}`,
      );
  }

  async #unlock(descriptor: Descriptor, lock: HeldLock): Promise<void> {
    await this.#verify(descriptor);
    if (!this.#client.descriptors.has(descriptor)) return;
    descriptor.lock = undefined;
    await this.#release("unlock", lock.file);
  }

  async #close(descriptor: Descriptor): Promise<void> {
    await this.#verify(descriptor);
    if (this.#client.descriptors.delete(descriptor))
      await this.#release("closeFile", descriptor.file);
  }

  /** The client has already forgotten the state, so a recovery releases it too. */
  async #release(method: "unlock" | "closeFile", file: OpenFile): Promise<void> {
    const { nfs } = this.#client;
    const { clientId } = nfs;
    await this.#client.call(async () => nfs.clientId === clientId && (await nfs[method](file)));
  }
}
