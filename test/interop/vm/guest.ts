/** Runs shell commands in a virtual machine. */
import { randomUUID } from "node:crypto";
import { closeSync, constants, openSync } from "node:fs";
import type { Duplex } from "node:stream";
import { ReadStream } from "node:tty";
import { onTestFinished } from "vitest";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { waitFor } from "../../harness/cluster/wait.ts";

/** The guest is emulated, and other test files compete with it for the CPU. */
export const GUEST_TIMEOUT_MS = 240_000;
const PROBE_INTERVAL_MS = 500;
const OUTPUT_TAIL_LENGTH = 4_000;

export class Guest {
  readonly #terminal: Duplex;
  #output = "";

  /** Opens the serial port of a guest of guest-image.ts, and resolves when the guest has booted. */
  static async connect(terminalPath: string): Promise<Guest> {
    const descriptor = openSync(terminalPath, constants.O_RDWR | constants.O_NOCTTY);
    // The stream opens the terminal again, and closes only its own descriptor.
    onTestFinished(() => closeSync(descriptor));
    return Guest.waitForBoot(new ReadStream(descriptor));
  }

  /** Like `connect`, for a serial port that is already open. */
  static async waitForBoot(terminal: Duplex, timeoutMs = GUEST_TIMEOUT_MS): Promise<Guest> {
    const guest = new Guest(terminal);
    // Input is lost until the guest has set up its serial port. The quotes tell output from echo.
    const isReady = () => {
      guest.#terminal.write("\necho console' 'ready\n");
      return guest.#output.includes("console ready");
    };
    await guest.#until("the guest has booted", isReady, {
      intervalMs: PROBE_INTERVAL_MS,
      timeoutMs,
    });
    return guest;
  }

  /** The guest runs each line of `terminal`, which is closed at the end of the current test. */
  constructor(terminal: Duplex) {
    this.#terminal = terminal;
    terminal.on("data", (chunk) => {
      this.#output += chunk;
    });
    terminal.on("error", (error) => {
      this.#output += `\n${error}\n`;
    });
    onTestFinished(() => void terminal.destroy());
  }

  /** Runs a shell command of one line, and returns its output. Rejects if it fails. */
  async run(command: string, timeoutMs = GUEST_TIMEOUT_MS): Promise<string> {
    const mark = randomUUID();
    this.#terminal.write(`echo -n ${mark}; (${command}) </dev/null; echo ${mark}$?${mark}\n`);
    const [, output = "", status] = await this.#until(
      `the guest has run ${command}`,
      () => {
        const parts = this.#output.split(mark);
        return parts.length === 4 && parts;
      },
      { timeoutMs },
    );
    if (status !== "0") throw new Error(`${command} exited with status ${status}: ${output}`);
    return output.trim();
  }

  #until<T>(
    description: string,
    probe: () => T | false,
    { intervalMs = 10, timeoutMs = GUEST_TIMEOUT_MS },
  ): Promise<T> {
    const details = () => this.#output.slice(-OUTPUT_TAIL_LENGTH);
    return waitFor(description, probe, { timeoutMs, intervalMs, details });
  }
}

/** Boots a guest without KVM or libvirt. `devices` are QEMU options that add at least its disk. */
export async function bootGuest(...devices: string[]): Promise<{ guest: Guest; qemu: Daemon }> {
  const qemu = new Daemon([
    ...["qemu-system-x86_64", "-accel", "tcg", "-m", "256", "-nodefaults", "-no-reboot"],
    ...["-display", "none", "-serial", "pty", ...devices],
  ]);
  onTestFinished(() => qemu.kill());
  const terminal = await qemu.until(
    "QEMU names its terminal",
    () => /(\/dev\/pts\/\d+) /.exec(qemu.outputTail)?.[1],
  );
  return { guest: await Guest.connect(terminal), qemu };
}
