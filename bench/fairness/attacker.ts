/**
 * The abusive client of the fairness benchmark, a child process. It receives one order, reports when
 * all its connections have been opened, and reopens those that the server closes.
 */
import { randomBytes, randomInt } from "node:crypto";
import { once } from "node:events";
import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { parseAddress } from "../../cluster/net/tcp.ts";
import { type AttackOrder, NONCE, type Script } from "./target.ts";

const SOURCE_ADDRESS = "127.0.0.66";
/** 500 connections per second, both at first and if the server closes them all. */
const OPEN_INTERVAL_MS = 2;
const MAX_REOPEN_DELAY_MS = 8_000;
/** A stalled connection reads this much, so that it notices a refusal. */
const MAX_READ_BYTES = 16 << 10;

function open(address: string, script: Script): void {
  const { first, repeat } = script;
  const socket = connect({ ...parseAddress(address), localAddress: SOURCE_ADDRESS, noDelay: true });
  const send = (data: string | Uint8Array) =>
    socket.write(
      typeof data === "string" ? data.replace(NONCE, () => randomBytes(8).toString("hex")) : data,
    );
  send(first);
  socket.on("data", (chunk: Buffer) => {
    if (repeat === undefined) {
      if (socket.bytesRead > MAX_READ_BYTES) socket.pause();
    } else if (typeof repeat !== "string" || chunk.includes("HTTP/1.1 ")) send(repeat);
  });
  socket.on("error", () => {});
  socket.on("close", () => setTimeout(open, randomInt(MAX_REOPEN_DELAY_MS), address, script));
}

process.on("disconnect", () => process.exit());
const [{ address, scripts, count }] = (await once(process, "message")) as [AttackOrder];
const startMs = performance.now();
for (let index = 0; index < count; index++) {
  const aheadMs = startMs + index * OPEN_INTERVAL_MS - performance.now();
  if (aheadMs > 0) await delay(aheadMs);
  open(address, scripts[index % scripts.length] as Script);
}
process.send?.("open");
