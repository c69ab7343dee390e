/** A worker's end of the channel to its primary (see workers.ts). Both run the same build. */
import type { Socket } from "node:net";
import type { ServiceOptions } from "../../cluster/coordination/service-daemon.ts";
import type { RatePeers, RateUsage } from "../../cluster/net/rate-limiter.ts";
import type { Metrics } from "../../cluster/runtime/metrics.ts";
import type { S3Server } from "../http/server.ts";
import type { QuotaRequest, QuotaReservation, QuotaVerdict } from "../store/quota-accounts.ts";
import type { Destination } from "./log-writer.ts";

export type Query = "status" | "metrics";

export type PrimaryMessage =
  | { readonly type: Query | "stop" }
  | { readonly type: "connection"; readonly id: number }
  | { readonly type: "verdict"; readonly call: number; readonly verdict: QuotaVerdict }
  | { readonly type: "usage"; readonly usage: RateUsage };

export type WorkerMessage =
  | { readonly type: "status"; readonly isReady: boolean }
  | { readonly type: "metrics"; readonly text: string }
  | { readonly type: "closed"; readonly id: number }
  | ({ readonly type: "reserve"; readonly id: number; readonly call: number } & QuotaRequest)
  | { readonly type: "release"; readonly id: number; readonly isRejected: boolean }
  | { readonly type: "log"; readonly lines: readonly string[] }
  | { readonly type: "usage"; readonly usage: RateUsage };

const send = (message: WorkerMessage) => new Promise((sent) => process.send?.(message, sent));

export class PrimaryLink implements RatePeers {
  #onUsage: ((usage: RateUsage) => void) | undefined;
  /** These calls need no timeout, because a worker exits with its primary. */
  readonly #quotaCalls = new Map<number, (verdict: QuotaVerdict) => void>();
  #nextId = 0;

  /** Only the primary writes the log, so lines cannot interleave and rotation needs no lock. */
  readonly accessLog: Destination = async (bytes) => {
    await send({ type: "log", lines: Buffer.from(bytes).toString().split("\n").slice(0, -1) });
    return bytes.byteLength;
  };

  publish(usage: RateUsage): void {
    void send({ type: "usage", usage });
  }

  subscribe(listener: (usage: RateUsage) => void): void {
    this.#onUsage = listener;
  }

  openReservation(): QuotaReservation {
    const id = this.#nextId++;
    return {
      update: (request) => {
        const call = this.#nextId++;
        void send({ type: "reserve", id, call, ...request });
        return new Promise((resolve) => this.#quotaCalls.set(call, resolve));
      },
      release: (isRejected) => void send({ type: "release", id, isRejected }),
    };
  }

  serve({ shutdown, fail }: ServiceOptions, server: S3Server, metrics: Metrics): void {
    const sendMetrics = async (): Promise<void> => {
      await send({ type: "metrics", text: (await metrics.expose()).text });
    };
    shutdown.register({ name: "final metrics", phase: "drain", close: sendMetrics });
    process.on("message", async (message: PrimaryMessage, socket) => {
      const { type } = message;
      if (type === "status") await send({ type, isReady: server.isReady });
      else if (type === "metrics") await sendMetrics();
      else if (type === "usage") this.#onUsage?.(message.usage);
      else if (type === "verdict") {
        this.#quotaCalls.get(message.call)?.(message.verdict);
        this.#quotaCalls.delete(message.call);
      } else if (type === "connection") {
        await server.adopt(socket as Socket);
        await send({ type: "closed", id: message.id });
      } else await shutdown.close().then(() => process.exit(0), fail);
    });
  }
}
