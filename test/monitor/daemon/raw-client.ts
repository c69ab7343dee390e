/** A raw socket client that buffers its input and waits for complete packets. */

import { connect, type Socket } from "node:net";
import { parseAddress } from "../../../cluster/net/address.ts";
import { PacketDecoder } from "../../../cluster/zookeeper/protocol/packets.ts";
import { connectPacket } from "../zookeeper/server-fixture.ts";

export class RawClient {
  readonly socket: Socket;
  text = "";
  isClosed = false;
  readonly #decoder = new PacketDecoder(1 << 26);
  #wake: () => void = () => {};

  constructor(address: string, options: { readonly localAddress?: string } = {}) {
    this.socket = connect({ ...parseAddress(address), allowHalfOpen: true, ...options });
    this.socket.on("data", (chunk: Buffer) => {
      this.text += chunk.toString("latin1");
      this.#decoder.push(chunk);
      this.#wake();
    });
    this.socket.on("error", () => {});
    for (const event of ["end", "close"]) {
      this.socket.on(event, () => {
        this.isClosed = true;
        this.#wake();
      });
    }
  }

  send(packet: Uint8Array): void {
    const size = Buffer.alloc(4);
    size.writeInt32BE(packet.byteLength);
    this.socket.write(Buffer.concat([size, packet]));
  }

  connect(): Promise<Uint8Array> {
    this.send(connectPacket());
    return this.packet();
  }

  /** Resolves with the next packet, or rejects if the connection closes first. */
  async packet(): Promise<Uint8Array> {
    for (;;) {
      const packet = this.#decoder.next();
      if (packet !== undefined) return packet;
      if (this.isClosed) throw new Error("the connection is closed");
      await this.#waitForChange();
    }
  }

  async closed(): Promise<void> {
    while (!this.isClosed) await this.#waitForChange();
  }

  #waitForChange(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}
