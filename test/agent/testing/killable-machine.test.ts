import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { KillableMachine } from "../../../agent/testing/killable-machine.ts";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import { type ByteStream, isConnectionRefused } from "../../../cluster/net/stream.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";

const NEVER = new AbortController().signal;
const ANY_PORT = "127.0.0.1:0";

let machine: KillableMachine;
beforeEach(() => {
  machine = new KillableMachine(REAL_MACHINE);
});
afterEach(() => machine.kill());

/** Reads from the stream until it closes. */
function readToEnd(stream: ByteStream): Promise<string> {
  return new Promise((resolve) => {
    let text = "";
    stream.start({
      data: (chunk) => {
        text += decodeUtf8(chunk);
      },
      drain: () => {},
      close: () => resolve(text),
    });
  });
}

test("accepts and opens connections", async () => {
  const { network } = machine;
  const listener = await network.listen(ANY_PORT, (stream) => {
    stream.write([utf8("hello")]);
    stream.end();
  });
  expect(await readToEnd(await network.connect(listener.address, NEVER))).toBe("hello");
  expect(await readToEnd(await REAL_MACHINE.network.connect(listener.address, NEVER))).toBe(
    "hello",
  );
});

test("kill closes connections and listeners", async () => {
  const listener = await machine.network.listen(ANY_PORT, (stream) => void readToEnd(stream));
  const peer = readToEnd(await REAL_MACHINE.network.connect(listener.address, NEVER));
  await machine.kill();
  expect(await peer).toBe("");
  const attempt = REAL_MACHINE.network.connect(listener.address, NEVER);
  expect(await attempt.then(() => false, isConnectionRefused)).toBe(true);
  await expect(machine.network.connect(listener.address, NEVER)).rejects.toThrow("was killed");
});

test("forgets a stream that is destroyed before it is started", async () => {
  const destroy = vi.fn();
  const connect = async () => ({ destroy }) as unknown as ByteStream;
  const network = { ...REAL_MACHINE.network, connect };
  const probing = new KillableMachine({ ...REAL_MACHINE, network });
  (await probing.network.connect(ANY_PORT, NEVER)).destroy();
  await probing.kill();
  expect(destroy).toHaveBeenCalledOnce();
});

test("no timer fires after kill", async () => {
  const { clock } = machine;
  const fired: string[] = [];
  clock.after(1, () => fired.push("before"));
  clock.soon(() => fired.push("soon"));
  await machine.kill();
  clock.after(1, () => fired.push("after"));
  await new Promise<void>((resolve) => {
    REAL_MACHINE.clock.after(10, resolve);
  });
  expect(fired).toEqual([]);
});

test("timers fire unless they are cancelled", async () => {
  const { clock } = machine;
  const cancelled = clock.after(1, () => expect.unreachable());
  cancelled.cancel();
  await new Promise<void>((resolve) => {
    clock.after(5, () => clock.soon(resolve));
  });
});
