/**
 * The LUKS2 header of an encrypted disk, changed only through cryptsetup.
 *
 * A seal holds the public values from which the cluster key can compute a disk's key (see
 * cluster/auth/disk-keys.ts). Its recipient is the public key of one generation of the cluster key.
 * To reseal a disk is to give it a new key, for another recipient or host.
 *
 * Kelp alternates between two key slots, and stores each slot's seal in the LUKS token with the
 * same number. The host keeps the disk's key in a file. At every step of a reseal, that file and
 * the cluster key both open a slot (invariant N31).
 */
import { existsSync, readFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { isDeepStrictEqual } from "node:util";
import { createDiskKey, type DiskSeal } from "../../cluster/auth/disk-keys.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { renameDurably, writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { runTool } from "./block-device.ts";

/** The label of a device until its file system exists. Such a device has never held data. */
export const UNFINISHED_LABEL = "kelp-unfinished";
/** Kelp uses the last two key slots, because a passphrase that the owner adds takes the first free slot. */
const SLOTS = ["30", "31"] as const;
const TOKEN_TYPE = "kelp";
/** The keys are random, so a slow derivation would only delay the boot. */
const FAST_PBKDF = ["--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000"];

/** The recipient and the host that a disk's key is sealed to. */
export type SealTarget = Omit<DiskSeal, "ephemeral">;

export class LuksDevice {
  readonly #device: string;
  readonly #files: { readonly key: string; readonly header: string };
  readonly #runTool: typeof runTool;

  constructor(device: string, files: { key: string; header: string }, run = runTool) {
    this.#device = device;
    this.#files = files;
    this.#runTool = run;
  }

  /** Runs `cryptsetup ACTION DEVICE OPTIONS`, and returns its output. Throws if it fails. */
  run(action: string, options: readonly string[] = [], input?: Uint8Array | string): string {
    const command = ["cryptsetup", "--batch-mode", ...action.split(" "), this.#device, ...options];
    return this.#runTool(command, input);
  }

  /** Overwrites the device with a new header that has UNFINISHED_LABEL, and saves its key file. */
  async format(uuid: string, { recipient, host }: SealTarget): Promise<void> {
    const { key, seal } = createDiskKey(recipient, host, REAL_MACHINE);
    const names = [`--uuid=${uuid}`, `--label=${UNFINISHED_LABEL}`, `--key-slot=${SLOTS[0]}`];
    const format = ["--type=luks2", "--luks2-keyslots-size=2m", ...FAST_PBKDF];
    this.run("luksFormat", [...names, ...format, "--key-file=-"], key);
    await this.#commitSlot(SLOTS[0], key, seal);
  }

  /** Returns the seals in the header. They are not authenticated, and may hold any text. */
  listSeals(): (DiskSeal & { readonly slot: string })[] {
    const { tokens } = this.#readMetadata();
    return SLOTS.flatMap((slot) => {
      const { type, keyslots, recipient, ephemeral, host } = tokens[slot] ?? {};
      // `keyslots` is an array, so this requires the token to name exactly this slot.
      if (type !== TOKEN_TYPE || `${keyslots}` !== slot) return [];
      return { slot, recipient: `${recipient}`, ephemeral: `${ephemeral}`, host: `${host}` };
    });
  }

  /**
   * Returns the seal of the slot that the key opens. The default key is the host's key file.
   * Returns undefined if that file is missing, or the key opens no slot that has a seal.
   */
  findSeal(key = this.#readKey()) {
    return key && this.listSeals().find(({ slot }) => this.#opens(slot, key));
  }

  saveKey(key: Uint8Array): Promise<void> {
    return writeDurableFile(this.#files.key, key);
  }

  /**
   * Replaces the disk's key, unless it is already sealed to the last of `recipients` and to the
   * host. Throws unless its current recipient is in that list. Without `newHost`, the disk keeps
   * its host. Also refreshes the host's copy of the header.
   */
  async reseal(recipients: readonly string[], newHost?: string): Promise<SealTarget> {
    const current = this.findSeal();
    if (current === undefined) throw this.#failure(`${this.#files.key} does not open it`);
    if (!recipients.includes(current.recipient))
      throw this.#failure("it belongs to another cluster, or to a newer cluster key");
    const recipient = recipients.at(-1) ?? "";
    const host = newHost ?? current.host;
    const spare = current.slot === SLOTS[0] ? SLOTS[1] : SLOTS[0];
    // An interrupted reseal may have left a key in the other slot.
    this.#removeSlot(spare);
    if (current.recipient !== recipient || current.host !== host) {
      const { key, seal } = createDiskKey(recipient, host, REAL_MACHINE);
      const options = [`--key-file=${this.#files.key}`, `--key-slot=${spare}`, ...FAST_PBKDF];
      this.run("luksAddKey", [...options, "-"], key);
      await this.#commitSlot(spare, key, seal);
      this.#removeSlot(current.slot);
    }
    await this.backUpHeader();
    return { recipient, host };
  }

  async backUpHeader(): Promise<void> {
    const temporary = `${this.#files.header}.new`;
    await rm(temporary, { force: true });
    this.run("luksHeaderBackup", [`--header-backup-file=${temporary}`]);
    this.#runTool(["sync", temporary]);
    await renameDurably(temporary, this.#files.header);
  }

  /** Erases all key slots, including those that the owner has added. */
  eraseSlots(): void {
    this.run("erase");
    if (Object.keys(this.#readMetadata().keyslots).length > 0)
      throw this.#failure("a key slot remains");
  }

  /**
   * Stores the seal, verifies it and the key slot, and only then overwrites the host's key file.
   */
  async #commitSlot(slot: string, key: Uint8Array, seal: DiskSeal): Promise<void> {
    const token = JSON.stringify({ type: TOKEN_TYPE, keyslots: [slot], ...seal });
    this.run("token import", [`--token-id=${slot}`], token);
    if (!isDeepStrictEqual(this.findSeal(key), { slot, ...seal }))
      throw this.#failure("its new key slot does not work");
    await this.saveKey(key);
  }

  /** Removes a slot and its token, if they exist. The host's key file must open another slot. */
  #removeSlot(slot: string): void {
    const { keyslots, tokens } = this.#readMetadata();
    if (slot in keyslots) this.run("luksKillSlot", [slot, `--key-file=${this.#files.key}`]);
    if (slot in tokens) this.run("token remove", [`--token-id=${slot}`]);
  }

  #opens(slot: string, key: Uint8Array): boolean {
    try {
      this.run("open", ["--test-passphrase", `--key-slot=${slot}`, "--key-file=-"], key);
      return true;
    } catch {
      return false;
    }
  }

  #readKey(): Uint8Array | undefined {
    return existsSync(this.#files.key) ? readFileSync(this.#files.key) : undefined;
  }

  #readMetadata(): Record<"keyslots" | "tokens", Record<string, Record<string, unknown>>> {
    return JSON.parse(this.run("luksDump", ["--dump-json-metadata"]));
  }

  #failure(reason: string): OperationError {
    return new OperationError("FAILED", `cannot change the keys of ${this.#device}: ${reason}`);
  }
}
