/**
 * The layers in front of a test cluster's gateway. An S3 request passes the request logs, the faults
 * and Amazon's rules, in that order. They wrap the request listener of the gateway's HTTP server, so
 * unlike a proxy, they add no hop.
 *
 * A layer changes a response by replacing its methods before it calls the next layer, so a response
 * passes the layers in reverse. The status is recorded between Amazon's rules and the faults.
 */
import type { RequestListener, Server } from "node:http";
import type { SwiftGateway } from "../../gateway/swift/gateway.ts";
import { AmazonLayer } from "./amazon.ts";
import { callGateway, type Exchange, openExchange } from "./exchange.ts";
import { FaultInjector } from "./faults.ts";
import type { RequestLog } from "./request-log.ts";

export class Front {
  readonly faults: FaultInjector;
  /** Undefined if the cluster behaves as a real one does. */
  readonly amazon: AmazonLayer | undefined;
  /** Each request is added to all of these. */
  readonly logs = new Set<RequestLog>();

  constructor(server: Server, gateway: SwiftGateway, isAmazon: boolean) {
    this.faults = new FaultInjector(async (exchange, body) => {
      const refusal = this.amazon?.findRefusal(exchange, body);
      return (refusal ?? (await callGateway(gateway, exchange.request, [body]))).status;
    });
    this.amazon = isAmazon ? new AmazonLayer(gateway) : undefined;
    wrapListener(server, (listener) => (message, response) => {
      const exchange = openExchange(message, response);
      if (exchange === undefined) listener(message, response);
      else this.#handle(exchange, () => listener(message, response));
    });
  }

  #handle(exchange: Exchange, serve: () => void): void {
    // The layers fail only if the cluster does, and then the client needs to retry.
    const disconnect = () => exchange.response.destroy();
    const applyRules = (): void => {
      recordStatus(exchange);
      if (this.amazon === undefined) serve();
      else this.amazon.handle(exchange, serve).catch(disconnect);
    };
    for (const log of this.logs) log.add(exchange.record);
    this.faults.handle(exchange, applyRules).catch(disconnect);
  }
}

/** Replaces the server's request listener, which must be its only one. */
export function wrapListener(
  server: Server,
  wrap: (listener: RequestListener) => RequestListener,
): void {
  const [listener] = server.listeners("request") as [RequestListener];
  server.off("request", listener).on("request", wrap(listener));
}

function recordStatus({ response, record }: Exchange): void {
  const writeHead = response.writeHead.bind(response);
  Object.assign(response, {
    writeHead(status: number, headers: string[]) {
      record.status = status;
      return writeHead(status, headers);
    },
  });
}
