/** The globals of Node that the daemons use. Import this module first. */
import { Buffer } from "buffer/index.js";

/** A message costs more than most events of the simulator, so one message runs many callbacks. */
const CALLBACKS_PER_MESSAGE = 128;

const immediates: (() => void)[] = [];
const ticks: (() => void)[] = [];
const { port1: receiver, port2: sender } = new MessageChannel();
let isPosted = false;

/**
 * A browser runs the microtasks after each listener of an event. The callbacks of `nextTick` run
 * after those microtasks and before the next immediate. Node does the same for a call from a
 * microtask, which is the daemons' only use (`afterMicrotasks`). Another order gives another run.
 */
function runNextCallback(): void {
  if (ticks.length === 0) immediates.shift()?.();
  else for (let tick = ticks.shift(); tick !== undefined; tick = ticks.shift()) tick();
}

function postIfPending(): void {
  if (isPosted || immediates.length + ticks.length === 0) return;
  isPosted = true;
  sender.postMessage(undefined);
}

for (let count = 0; count < CALLBACKS_PER_MESSAGE; count++)
  receiver.addEventListener("message", () => runNextCallback());
receiver.addEventListener("message", () => {
  isPosted = false;
  postIfPending();
});
receiver.start();

function setImmediate(callback: () => void): void {
  immediates.push(callback);
  postIfPending();
}

function nextTick(callback: () => void): void {
  ticks.push(callback);
  postIfPending();
}

// Node's methods also accept a plain Uint8Array.
const { equals, copy } = Buffer.prototype;
const view = (bytes: Uint8Array) =>
  Buffer.from(bytes.buffer as ArrayBuffer, bytes.byteOffset, bytes.byteLength);
Object.assign(Buffer.prototype, {
  equals(this: Buffer, other: Uint8Array) {
    return equals.call(this, view(other));
  },
  copy(this: Buffer, target: Uint8Array, ...range: number[]) {
    return copy.call(this, view(target), ...range);
  },
});

Object.assign(globalThis, { Buffer, setImmediate, process: { nextTick, env: {} } });
