import { afterEach, beforeEach, expect, test } from "vitest";
import { LentMachine } from "../../../cli/testing/lent-machine.ts";
import { textOf, utf8 } from "../../../cluster/base/bytes.ts";
import { type ByteStream, isRefusal } from "../../../cluster/net/stream.ts";
import { THIS_MACHINE } from "../../../cluster/runtime/machine.ts";

const NEVER = new AbortController().signal;
const ANY_PORT = "127.0.0.1:0";

let machine: LentMachine;
beforeEach(() => {
  machine = new LentMachine();
});
afterEach(() => machine.cutPower());

/** What is heard until the other end closes. */
function heard(stream: ByteStream): Promise<string> {
  return new Promise((resolve) => {
    let text = "";
    stream.start({
      data: (chunk) => {
        text += textOf(chunk);
      },
      drain: () => {},
      close: () => resolve(text),
    });
  });
}

test("a daemon on it reaches others and is reached, as on any", async () => {
  const { network } = machine;
  const listener = await network.listen(ANY_PORT, (stream) => {
    stream.write([utf8("hello")]);
    stream.end();
  });
  expect(await heard(await network.connect(listener.address, NEVER))).toBe("hello");
  expect(await heard(await THIS_MACHINE.network.connect(listener.address, NEVER))).toBe("hello");
});

test("without power its peers lose it, and nobody finds it any more", async () => {
  const listener = await machine.network.listen(ANY_PORT, (stream) => void heard(stream));
  const peer = heard(await THIS_MACHINE.network.connect(listener.address, NEVER));
  await machine.cutPower();
  expect(await peer).toBe("");
  const attempt = THIS_MACHINE.network.connect(listener.address, NEVER);
  expect(await attempt.then(() => false, isRefusal)).toBe(true);
  await expect(machine.network.connect(listener.address, NEVER)).rejects.toThrow("no power");
});

test("without power no timer rings, whenever it was set", async () => {
  const { clock } = machine;
  const rung: string[] = [];
  clock.after(1, () => rung.push("before"));
  clock.soon(() => rung.push("soon"));
  await machine.cutPower();
  clock.after(1, () => rung.push("behind"));
  await new Promise<void>((resolve) => {
    THIS_MACHINE.clock.after(10, resolve);
  });
  expect(rung).toEqual([]);
});

test("with power timers ring, unless they are cancelled", async () => {
  const { clock } = machine;
  const cancelled = clock.after(1, () => expect.unreachable());
  cancelled.cancel();
  await new Promise<void>((resolve) => {
    clock.after(5, () => clock.soon(resolve));
  });
});
