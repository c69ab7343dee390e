/** Prometheus HTTP service discovery (`http_sd_configs`). */
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { readMetricsTargets } from "../../cluster/coordination/metrics-targets.ts";
import { json } from "../view/json-schema.ts";
import type { RouteContext } from "./routing.ts";

const targetGroups = json.array(
  json.object({
    targets: json.array(json.string({ description: "The host and port that serve /metrics." })),
    // The label is not named "kind", because several metrics have a label of that name.
    labels: json.object({ daemon: json.string(), daemon_kind: json.string(), host: json.string() }),
  }),
);

export function addPrometheusRoutes({ app, context }: RouteContext): void {
  const schema = {
    summary: "List the metrics addresses of all daemons, for Prometheus service discovery",
    security: [{ prometheusToken: [] }],
    response: { 200: targetGroups },
  };
  app.get("/v1/prometheus/targets", { schema, config: { audience: "prometheus" } }, async () => {
    // On an error, Prometheus keeps its previous targets.
    context.requireQuorum();
    const { zookeeper } = context;
    const map = await readLatestMap(zookeeper);
    const targets = await readMetricsTargets(zookeeper, { map, ensemble: zookeeper.ensemble });
    return targets.map(({ address, name, kind, host }) => ({
      targets: [address],
      labels: { daemon: name, daemon_kind: kind, host },
    }));
  });
}
